// A UDP socket through which the kernel receives ESP packets (RFC 3948). Reference: linux/udp.h.

import { closeFd, ownFd } from "#base/linux/descriptors.ts";
import { call, libc } from "#base/linux/glibc.ts";
import * as c from "#base/linux/sockets.ts";
import { familyNumber } from "#net/codec/address.ts";
import type { EspPort } from "#net/model/host-state.ts";
import { withNetns } from "./netns.ts";

const SOL_UDP = 17;
const UDP_ENCAP = 100;
const UDP_ENCAP_ESPINUDP = 2;
const IPPROTO_IPV6 = 41;
const IPV6_V6ONLY = 26;

/**
 * Opens the socket in the namespace at `netnsPath` (null: the thread's own). The kernel receives ESP packets until it is
 * closed with `closeFd`.
 */
export const openEspSocket = (netnsPath: string | null, { family, port }: EspPort): number => {
  const domain = familyNumber(family === 4 ? "inet" : "inet6");
  const what = `receive ESP on UDP port ${port}`;
  const fd = withNetns(netnsPath, () =>
    ownFd(call(what, libc.socket(domain, c.SOCK_DGRAM | c.SOCK_CLOEXEC | c.SOCK_NONBLOCK, 0))),
  );
  try {
    // struct sockaddr_in or sockaddr_in6, with any address
    const address = new DataView(new ArrayBuffer(family === 4 ? 16 : 28));
    address.setUint16(0, domain, true);
    address.setUint16(2, port);
    if (family === 6) call(what, c.setOption(fd, IPPROTO_IPV6, IPV6_V6ONLY, 1));
    call(what, libc.bind(fd, new Uint8Array(address.buffer), address.byteLength));
    call(what, c.setOption(fd, SOL_UDP, UDP_ENCAP, UDP_ENCAP_ESPINUDP));
    return fd;
  } catch (error) {
    closeFd(fd);
    throw error;
  }
};
