// Unix sockets for datagrams, packets and file descriptors, which Node's own can't transport (unix(7)).

import { setUpFd } from "./descriptors.ts";
import { SyscallError } from "./errno.ts";
import { cFunction, check, lastErrno, libc } from "./glibc.ts";
import { receiveMessage, SOCK_CLOEXEC, SOCK_DGRAM, SOCK_STREAM, SOL_SOCKET, socket } from "./sockets.ts";

const cSocketpair = cFunction("int socketpair(int domain, int type, int protocol, void *fds)");
export const cSendto = cFunction("long sendto(int fd, void *data, ulong size, int flags, void *address, uint length)");
const cShutdown = cFunction("int shutdown(int fd, int how)");
const cAccept4 = cFunction("int accept4(int fd, void *address, void *length, int flags)");

const AF_UNIX = 1;
const SOCK_SEQPACKET = 5;
const MSG_NOSIGNAL = 0x4000;
const SHUT_WR = 1;
const SHUT_RDWR = 2;
const SCM_RIGHTS = 1;
const MSG_CMSG_CLOEXEC = 0x40000000;

/** Beyond the backlog, a non-blocking connect to a Unix socket fails with EAGAIN instead of waiting. */
const BACKLOG = 4096;

const unixAddress = (path: string): Buffer => {
  const name = Buffer.from(path);
  if (name.length > 107) throw new RangeError(`socket path is longer than 107 bytes: ${path}`);
  const address = Buffer.alloc(110);
  address.writeUInt16LE(AF_UNIX, 0);
  name.copy(address, 2);
  return address;
};

/** Creates a non-blocking Unix socket for datagrams. */
export const unixDatagramSocket = (): number => check("socket", socket(AF_UNIX, SOCK_DGRAM));

/** Sends a datagram to the Unix socket at `path`. Throws EAGAIN if the receiver is busy, and ENOENT if there is none. */
export const sendDatagram = (fd: number, path: string, data: Uint8Array): void => {
  const address = unixAddress(path);
  check(`send to ${path}`, cSendto(fd, data, data.length, 0, address, address.length));
};

/** Creates a non-blocking Unix socket that listens at `path`, which is limited to 107 bytes. */
export const unixListener = (path: string): number => {
  const address = unixAddress(path);
  const fd = check("socket", socket(AF_UNIX, SOCK_STREAM));
  return setUpFd(fd, () => {
    check(`bind ${path}`, libc.bind(fd, address, address.length));
    check("listen", libc.listen(fd, BACKLOG));
  });
};

/** Connects to the Unix socket at `path`, which preserves the limits of packets. The socket is non-blocking. */
export const connectPackets = (path: string): number => {
  const address = unixAddress(path);
  const fd = check("socket", socket(AF_UNIX, SOCK_SEQPACKET));
  return setUpFd(fd, () => check(`connect ${path}`, libc.connect(fd, address, address.length)));
};

/** Sends one packet. Returns false if the receiver must read others first. Throws EPIPE if it has gone. */
export const sendPacket = (fd: number, data: Uint8Array): boolean => {
  if (libc.send(fd, data, data.length, MSG_NOSIGNAL) >= 0) return true;
  const error = new SyscallError("send", lastErrno());
  if (error.code === "EAGAIN") return false;
  throw error;
};

/** Receives one packet. Returns undefined if there is none yet, and an empty one at the end. */
export const receivePacket = (fd: number, buffer: Buffer): Buffer | undefined => {
  const length = libc.recv(fd, buffer, buffer.length, 0);
  if (length >= 0) return buffer.subarray(0, length);
  const error = new SyscallError("recv", lastErrno());
  if (error.code === "EAGAIN") return undefined;
  throw error;
};

/** Ends the outgoing half of a connection. The other one stays open. */
export const endOutput = (fd: number): void => void cShutdown(fd, SHUT_WR);

/** Ends both halves of a connection, so that a reader gets the end. */
export const endConnection = (fd: number): void => void cShutdown(fd, SHUT_RDWR);

/** Creates two connected Unix sockets. */
export const socketPair = (): [number, number] => {
  const fds = Buffer.alloc(8);
  check("socketpair", cSocketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, fds));
  return [fds.readInt32LE(0), fds.readInt32LE(4)];
};

export const acceptConnection = (listener: number): number =>
  check("accept4", cAccept4(listener, null, null, SOCK_CLOEXEC));

/** Waits for one message on a connected Unix socket and returns the file descriptor it carries (unix(7), cmsg(3)). */
export const receiveFd = (fd: number): number => {
  const data = Buffer.alloc(4096);
  const control = Buffer.alloc(24);
  check("recvmsg", receiveMessage(fd, data, control, MSG_CMSG_CLOEXEC));
  if (control.readInt32LE(8) !== SOL_SOCKET || control.readInt32LE(12) !== SCM_RIGHTS)
    throw new Error("recvmsg: the message carries no file descriptor");
  return control.readInt32LE(16);
};
