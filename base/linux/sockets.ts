// What sockets of all families share.
import { addressOf, libc } from "./glibc.ts";

export const AF_INET = 2;
export const AF_INET6 = 10;
export const AF_NETLINK = 16;
export const SOCK_STREAM = 1;
export const SOCK_DGRAM = 2;
export const SOCK_RAW = 3;
export const SOCK_CLOEXEC = 0o2000000;
const SOCK_NONBLOCK = 0o4000;
export const MSG_DONTWAIT = 0x40;
export const MSG_TRUNC = 0x20;
export const SOL_SOCKET = 1;

/** Returns the result of socket(2), for a socket that is non-blocking and close-on-exec. */
export const socket = (family: number, type: number, protocol = 0): number =>
  libc.socket(family, type | SOCK_CLOEXEC | SOCK_NONBLOCK, protocol);

/** Reads a 4-byte integer option of a socket; undefined when the descriptor is not an open socket. */
export const getOption = (fd: number, level: number, name: number): number | undefined => {
  const value = new Uint8Array(4);
  const length = Uint8Array.of(4, 0, 0, 0);
  if (libc.getsockopt(fd, level, name, value, length) < 0) return undefined;
  return new DataView(value.buffer).getInt32(0, true);
};

/** Sets a 4-byte integer option of a socket. Returns the result of setsockopt(2). */
export const setOption = (fd: number, level: number, name: number, value: number): number => {
  const bytes = new Uint8Array(4);
  new DataView(bytes.buffer).setInt32(0, value, true);
  return libc.setsockopt(fd, level, name, bytes, 4);
};

const iov = Buffer.alloc(16);
/** struct msghdr: name, namelen, iov, iovlen, control, controllen, flags */
const header = Buffer.alloc(56);

/** Returns the result of recvmsg(2). `control` gets the control messages, and zeros after them (cmsg(3)). */
export const receiveMessage = (fd: number, data: Buffer, control: Buffer, flags: number): number => {
  control.fill(0);
  iov.writeBigUInt64LE(addressOf(data), 0);
  iov.writeBigUInt64LE(BigInt(data.length), 8);
  header.writeBigUInt64LE(addressOf(iov), 16);
  header.writeBigUInt64LE(1n, 24);
  header.writeBigUInt64LE(addressOf(control), 32);
  header.writeBigUInt64LE(BigInt(control.length), 40);
  return libc.recvmsg(fd, header, flags);
};
