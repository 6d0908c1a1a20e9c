// Opens sockets in other namespaces, which are then passed to Node by descriptor (`dgram.bind({fd})`,
// `server.listen({fd})`). The caller owns a descriptor until it has passed it to Node.

import { highFd, setUpFd } from "#base/linux/descriptors.ts";
import { call, libc } from "#base/linux/glibc.ts";
import * as c from "#base/linux/sockets.ts";
import { addressBytes } from "#net/codec/address.ts";
import { withNetns } from "./netns.ts";
import { attachFilter, type Instruction } from "./socket-filter.ts";

export const SO_REUSEADDR = 2;
export const SO_RCVBUFFORCE = 33;
const IPPROTO_IPV6 = 41;
const IPV6_V6ONLY = 26;
const PROTOCOLS = { tcp: 0, udp: 0, sctp: 132 } as const;

/** struct sockaddr_in or sockaddr_in6; port and address in network order. */
export const sockaddr = (address: string, port: number): Uint8Array => {
  const ip = addressBytes(address);
  const bytes = new Uint8Array(ip.length === 4 ? 16 : 28);
  const view = new DataView(bytes.buffer);
  view.setUint16(0, ip.length === 4 ? c.AF_INET : c.AF_INET6, true);
  view.setUint16(2, port, false);
  bytes.set(ip, ip.length === 4 ? 4 : 8);
  return bytes;
};

type Kind = {
  readonly protocol: keyof typeof PROTOCOLS;
  /** Ignore connections on the port that are still closing (SO_REUSEADDR). */
  readonly reuse: boolean;
  /** The address "::" accepts both families. */
  readonly bothFamilies: boolean;
  readonly what: string;
};

export const boundSocket = (netnsPath: string | null, address: string, port: number, kind: Kind): number =>
  withNetns(netnsPath, () => {
    const { protocol, reuse, bothFamilies, what } = kind;
    const target = sockaddr(address, port);
    const v6 = target.length === 28;
    const type = protocol === "udp" ? c.SOCK_DGRAM : c.SOCK_STREAM;
    const family = v6 ? c.AF_INET6 : c.AF_INET;
    const fd = call(what, c.socket(family, type, PROTOCOLS[protocol]));
    setUpFd(fd, () => {
      if (reuse) call(what, c.setOption(fd, c.SOL_SOCKET, SO_REUSEADDR, 1));
      if (v6) call(what, c.setOption(fd, IPPROTO_IPV6, IPV6_V6ONLY, bothFamilies && address === "::" ? 0 : 1));
      call(what, libc.bind(fd, target, target.length));
    });
    return highFd(fd);
  });

/**
 * Opens a socket that only reserves a port: it is bound but does not listen. The address "::" reserves the port for
 * both families.
 *
 * A TCP socket listens, but drops every packet. While a firewall's reload has removed our rules, the kernel would otherwise
 * reset the connections to the port. It has SO_REUSEADDR, because connections of a former server may still be closing. With that
 * option, UDP servers would share the port.
 */
export const boundSocketIn = (
  netnsPath: string | null,
  protocol: keyof typeof PROTOCOLS,
  address: string,
  port: number,
): number => {
  const what = `take ${protocol} ${address} port ${port}`;
  const bind = (reuse: boolean) => boundSocket(netnsPath, address, port, { protocol, reuse, bothFamilies: true, what });
  return protocol === "tcp" ? listenSilently(bind(true), what) : bind(false);
};

/** A socket filter: return 0 bytes of each packet. */
export const DROP_ALL: readonly Instruction[] = [[0x06, 0, 0, 0]];

const listenSilently = (fd: number, what: string): number =>
  setUpFd(fd, () => {
    attachFilter(fd, DROP_ALL, what);
    call(what, libc.listen(fd, 0));
  });

export const UDP = { protocol: "udp", reuse: false, bothFamilies: false } as const;
const TCP = { protocol: "tcp", reuse: true, bothFamilies: false } as const;

/**
 * Opens a bound UDP socket. `receiveBytes`: size of the receive buffer, in which a small datagram takes some 800 bytes.
 */
export const udpSocketIn = (netnsPath: string | null, address: string, port: number, receiveBytes = 0): number => {
  const what = `open UDP ${address} port ${port}`;
  const fd = boundSocket(netnsPath, address, port, { ...UDP, what });
  // The kernel doubles the value.
  if (receiveBytes > 0) c.setOption(fd, c.SOL_SOCKET, SO_RCVBUFFORCE, Math.ceil(receiveBytes / 2));
  return fd;
};

/** Opens a TCP socket that is bound to `address` and not connected yet. */
export const tcpSocketIn = (netnsPath: string | null, address: string): number =>
  boundSocket(netnsPath, address, 0, { ...TCP, what: `open TCP ${address}` });

/** Opens a listening TCP socket. */
export const tcpListenerIn = (netnsPath: string | null, address: string, port: number, backlog = 128): number => {
  const what = `listen on TCP ${address} port ${port}`;
  const fd = boundSocket(netnsPath, address, port, { ...TCP, what });
  return setUpFd(fd, () => call(what, libc.listen(fd, backlog)));
};

const IPPROTO_RAW = 255;

/** Opens a socket that sends whole IPv4 packets. It occupies no port. */
export const rawSenderIn = (netnsPath: string | null): number =>
  withNetns(netnsPath, () => highFd(call("open a raw socket", c.socket(c.AF_INET, c.SOCK_RAW, IPPROTO_RAW))));

const IPPROTO_IP = 0;
const IP_TRANSPARENT = 19;

/** Lets a socket keep the packets that a filter has assigned to it, also if their source was translated (nf_nat_ipv4_local_in). */
export const makeTransparent = (fd: number): void =>
  void call("set IP_TRANSPARENT", c.setOption(fd, IPPROTO_IP, IP_TRANSPARENT, 1));

const IPPROTO_TCP = 6;
const TCP_LINGER2 = 8;

/** The kernel forgets a closed connection of this listener as soon as the client has acknowledged all data and the FIN. */
export const avoidTimeWait = (listener: number): void =>
  void call("set TCP_LINGER2", c.setOption(listener, IPPROTO_TCP, TCP_LINGER2, -1));

const TCP_INFO = 11;
/** The size of struct tcp_info up to tcpi_notsent_bytes (linux/tcp.h). */
const TCP_INFO_BYTES = 148;

const tcpInfo = (fd: number): DataView | undefined => {
  const info = new Uint8Array(TCP_INFO_BYTES);
  const length = Uint8Array.of(info.length, 0, 0, 0);
  return libc.getsockopt(fd, IPPROTO_TCP, TCP_INFO, info, length) < 0 ? undefined : new DataView(info.buffer);
};

/**
 * The round trip time of a connection in microseconds, as the kernel has measured it. Undefined when the descriptor is
 * no TCP socket.
 */
export const roundTripUs = (fd: number): number | undefined => tcpInfo(fd)?.getUint32(68, true);

const TCP_ESTABLISHED = 1;
const TCP_CLOSE_WAIT = 8;

export type SendState = {
  /** The other kernel has acknowledged everything that was written. */
  readonly isAcknowledged: boolean;
  /**
   * Sent data is not acknowledged, and its last repetition was not answered either. False while the other side has no
   * room for more data, because its kernel still answers then.
   */
  readonly isUnanswered: boolean;
};

/** The repetition of a packet has no answer if none came in this time. */
const ANSWER_MS = 1_000;

/** What became of the data written to a TCP connection. */
export const sendState = (fd: number): SendState => {
  const info = tcpInfo(fd);
  // A reset connection has dropped its unacknowledged data, and reports none.
  const isOpen = info !== undefined && [TCP_ESTABLISHED, TCP_CLOSE_WAIT].includes(info.getUint8(0));
  if (!isOpen) return { isAcknowledged: false, isUnanswered: false };
  const unacknowledged = info.getUint32(24, true);
  const sinceSentMs = info.getUint32(44, true);
  const sinceAnswerMs = info.getUint32(56, true);
  const notSent = info.getUint32(144, true);
  return {
    isAcknowledged: unacknowledged === 0 && notSent === 0,
    isUnanswered: unacknowledged > 0 && sinceSentMs > ANSWER_MS && sinceAnswerMs > sinceSentMs,
  };
};
