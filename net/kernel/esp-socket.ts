// A UDP socket through which the kernel receives ESP packets (RFC 3948). Reference: linux/udp.h.

import { ownFd, setUpFd } from "#base/linux/descriptors.ts";
import { call } from "#base/linux/glibc.ts";
import * as c from "#base/linux/sockets.ts";
import type { EspPort } from "#net/model/host-state.ts";
import { attachFilter } from "./socket-filter.ts";
import { boundSocket, DROP_ALL, UDP } from "./sockets.ts";

const SOL_UDP = 17;
const UDP_ENCAP = 100;
const UDP_ENCAP_ESPINUDP = 2;

/**
 * Opens the socket in the namespace at `netnsPath` (null: the thread's own). The kernel receives ESP packets until it is
 * closed with `closeFd`.
 */
export const openEspSocket = (netnsPath: string | null, { family, port }: EspPort): number => {
  const what = `receive ESP on UDP port ${port}`;
  const fd = ownFd(boundSocket(netnsPath, family === 4 ? "0.0.0.0" : "::", port, { ...UDP, what }));
  return setUpFd(fd, () => {
    // Nobody reads other datagrams, which would keep waking the keeper. The kernel takes ESP packets before this filter.
    attachFilter(fd, DROP_ALL, what);
    call(what, c.setOption(fd, SOL_UDP, UDP_ENCAP, UDP_ENCAP_ESPINUDP));
  });
};
