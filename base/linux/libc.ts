// System calls for which Node has no API. The functions throw `SyscallError` with the errno's name. Returned file
// descriptors are close-on-exec, and the caller must close them.
import { openSync } from "node:fs";
import koffi from "koffi";
import { cPath, rawPath } from "#base/node/file-names.ts";

const libc = koffi.load("libc.so.6");
const syscall4 = libc.func("long syscall(long number, long a, long b, long c, long d)");
const syscallOpenat2 = libc.func("long syscall(long number, int dirfd, str path, void *how, long size)");
const cPipe2 = libc.func("int pipe2(void *fds, int flags)");
const cSocket = libc.func("int socket(int domain, int type, int protocol)");
const cSocketpair = libc.func("int socketpair(int domain, int type, int protocol, void *fds)");
const cBind = libc.func("int bind(int fd, void *address, uint length)");
const cListen = libc.func("int listen(int fd, int backlog)");
const cSendto = libc.func("long sendto(int fd, void *data, ulong size, int flags, void *address, uint length)");
const cConnect = libc.func("int connect(int fd, void *address, uint length)");
const cSend = libc.func("long send(int fd, void *data, ulong size, int flags)");
const cRecv = libc.func("long recv(int fd, void *data, ulong size, int flags)");
const cShutdown = libc.func("int shutdown(int fd, int how)");
const cAccept4 = libc.func("int accept4(int fd, void *address, void *length, int flags)");
const cRecvmsg = libc.func("long recvmsg(int fd, void *message, int flags)");
const cIoctl = libc.func("int ioctl(int fd, ulong request, void *argument)");
const cClose = libc.func("int close(int fd)");
const cFcntl = libc.func("int fcntl(int fd, int command, int argument)");
const cFlock = libc.func("int flock(int fd, int operation)");
const cMemfdCreate = libc.func("int memfd_create(str name, uint flags)");
const cPrctl = libc.func("int prctl(int option, ulong a, ulong b, ulong c, ulong d)");
const cRenameat2 = libc.func("int renameat2(int fromFolder, str from, int toFolder, str to, uint flags)");
const cWaitid = libc.func("int waitid(int type, uint id, void *info, int options)");

/** Number → name. Reversed, so that the first name wins where two names share a number. */
const ERRNO_NAMES = new Map(
  Object.entries(koffi.os.errno)
    .reverse()
    .map(([name, value]) => [value, name]),
);

export class SyscallError extends Error {
  /** The name of the errno, such as "ENOENT". */
  readonly code: string;
  /** As in the errors of Node.js, what has failed. */
  readonly syscall: string;
  constructor(call: string, errno: number) {
    const code = ERRNO_NAMES.get(errno) ?? `errno ${errno}`;
    super(`${call}: ${code}`);
    this.name = "SyscallError";
    this.syscall = call;
    this.code = code;
  }
}

const check = (call: string, result: number): number => {
  if (result < 0) throw new SyscallError(call, koffi.errno());
  return result;
};

// The numbers are the same on x86-64 and arm64 (asm/unistd.h).
const SYS_PIDFD_SEND_SIGNAL = 424;
const SYS_PIDFD_OPEN = 434;
const SYS_OPENAT2 = 437;
const SYS_PIDFD_GETFD = 438;

const O_CLOEXEC = 0o2000000;
const O_NONBLOCK = 0o4000;

/** pidfd_open(2). Throws ESRCH when the process does not exist. */
export const pidfdOpen = (pid: number): number => check("pidfd_open", syscall4(SYS_PIDFD_OPEN, pid, 0, 0, 0));

/** Copies a descriptor of another process into this one (pidfd_getfd(2)). */
export const pidfdGetFd = (pidfd: number, fd: number): number =>
  check("pidfd_getfd", syscall4(SYS_PIDFD_GETFD, pidfd, fd, 0, 0));

const F_DUPFD_CLOEXEC = 1030;
const FD_SETSIZE = 1024;

/**
 * Moves an open file to a descriptor of 1024 or higher, and returns the new descriptor. libnftables uses select(2),
 * which can't handle those, so lower descriptors are reserved for it. Returns `fd` itself when there is no free one.
 */
export const highFd = (fd: number): number => {
  const high: number = cFcntl(fd, F_DUPFD_CLOEXEC, FD_SETSIZE);
  if (high < 0) return fd;
  cClose(fd);
  return high;
};

/** Returns another descriptor of the same open file. */
export const duplicateFd = (fd: number): number => check("fcntl", cFcntl(fd, F_DUPFD_CLOEXEC, 0));

/** pidfd_send_signal(2). Throws ESRCH when the process has been reaped. */
export const pidfdSendSignal = (pidfd: number, signal: number): void => {
  check("pidfd_send_signal", syscall4(SYS_PIDFD_SEND_SIGNAL, pidfd, signal, 0, 0));
};

/** open(2) without permission to read the file, only to name it. Node.js does not have this constant. */
export const O_PATH = 0o10000000;

/**
 * Opens `path` as if `dirfd` were "/": neither ".." nor symbolic links lead out of it (openat2(2), RESOLVE_IN_ROOT). The
 * descriptor only names the file (O_PATH), because the path may lead to a device, and opening one has effects on the host: a
 * watchdog restarts it. To read the file, check its type, and open /proc/self/fd/<descriptor>.
 * @param flags further flags of open(2)
 */
export const openInRoot = (dirfd: number, path: string, flags = 0): number => {
  const RESOLVE_NO_MAGICLINKS = 0x02n;
  const RESOLVE_IN_ROOT = 0x10n;
  const how = Buffer.alloc(24);
  how.writeBigUInt64LE(BigInt(O_CLOEXEC | O_PATH | flags), 0);
  how.writeBigUInt64LE(RESOLVE_IN_ROOT | RESOLVE_NO_MAGICLINKS, 16);
  return check(`open ${path}`, syscallOpenat2(SYS_OPENAT2, dirfd, cPath(rawPath(path)), how, how.length));
};

/** Gives two files or folders each other's name in one step (renameat2(2)). */
export const exchangePaths = (first: string, second: string): void => {
  const AT_FDCWD = -100;
  const RENAME_EXCHANGE = 2;
  check(`exchange ${first} and ${second}`, cRenameat2(AT_FDCWD, first, AT_FDCWD, second, RENAME_EXCHANGE));
};

/** pipe2(2). Returns [read end, write end]. */
export const pipe = (): [number, number] => {
  const fds = Buffer.alloc(8);
  check("pipe2", cPipe2(fds, O_CLOEXEC));
  return [fds.readInt32LE(0), fds.readInt32LE(4)];
};

/** Creates an executable file in memory that can be sealed (memfd_create(2)). */
export const sealableFile = (name: string): number => {
  const MFD_CLOEXEC = 1;
  const MFD_ALLOW_SEALING = 2;
  // Kernels before 6.3 don't know this flag: there, all such files are executable.
  const MFD_EXEC = 16;
  const fd = cMemfdCreate(name, MFD_CLOEXEC | MFD_ALLOW_SEALING | MFD_EXEC);
  return fd >= 0 ? fd : check("memfd_create", cMemfdCreate(name, MFD_CLOEXEC | MFD_ALLOW_SEALING));
};

/** Prevents all changes of a file from `sealableFile`, by any process. */
export const sealFile = (fd: number): void => {
  const F_ADD_SEALS = 1033;
  const SEAL_SHRINK_GROW_WRITE = 1 | 2 | 4 | 8;
  check("seal file", cFcntl(fd, F_ADD_SEALS, SEAL_SHRINK_GROW_WRITE));
};

export const closeFd = (fd: number): void => {
  cClose(fd);
};

/**
 * Locks a folder until this process ends (flock(2)). Returns false if another process has locked it. Works on a read-only
 * disk too.
 */
export const lockFolder = (path: string): boolean => {
  const LOCK_EX = 2;
  const LOCK_NB = 4;
  // The file stays open, because closing it would release the lock.
  const fd = openSync(path, "r");
  if (cFlock(fd, LOCK_EX | LOCK_NB) === 0) return true;
  const errno = koffi.errno();
  closeFd(fd);
  if (errno !== koffi.os.errno.EWOULDBLOCK) throw new SyscallError(`lock ${path}`, errno);
  return false;
};

const AF_UNIX = 1;
const SOCK_STREAM = 1;
const SOCK_DGRAM = 2;
const SOCK_SEQPACKET = 5;
const MSG_NOSIGNAL = 0x4000;
const SHUT_WR = 1;
const SHUT_RDWR = 2;
const SOL_SOCKET = 1;
const SCM_RIGHTS = 1;
const MSG_CMSG_CLOEXEC = 0x40000000;

const unixAddress = (path: string): Buffer => {
  const name = Buffer.from(path);
  if (name.length > 107) throw new RangeError(`socket path is longer than 107 bytes: ${path}`);
  const address = Buffer.alloc(110);
  address.writeUInt16LE(AF_UNIX, 0);
  name.copy(address, 2);
  return address;
};

/** Creates a non-blocking Unix socket for datagrams. */
export const unixDatagramSocket = (): number =>
  check("socket", cSocket(AF_UNIX, SOCK_DGRAM | O_CLOEXEC | O_NONBLOCK, 0));

/** Sends a datagram to the Unix socket at `path`. Throws EAGAIN if the receiver is busy, and ENOENT if there is none. */
export const sendDatagram = (socket: number, path: string, data: Uint8Array): void => {
  const address = unixAddress(path);
  check(`send to ${path}`, cSendto(socket, data, data.length, 0, address, address.length));
};

/** Creates a non-blocking Unix socket that listens at `path`, which is limited to 107 bytes. */
export const unixListener = (path: string): number => {
  const address = unixAddress(path);
  const fd = check("socket", cSocket(AF_UNIX, SOCK_STREAM | O_CLOEXEC | O_NONBLOCK, 0));
  try {
    check(`bind ${path}`, cBind(fd, address, address.length));
    check("listen", cListen(fd, 1));
    return fd;
  } catch (e) {
    closeFd(fd);
    throw e;
  }
};

/** Connects to the Unix socket at `path`, which preserves the limits of packets. The socket is non-blocking. */
export const connectPackets = (path: string): number => {
  const address = unixAddress(path);
  const fd = check("socket", cSocket(AF_UNIX, SOCK_SEQPACKET | O_CLOEXEC | O_NONBLOCK, 0));
  try {
    check(`connect ${path}`, cConnect(fd, address, address.length));
    return fd;
  } catch (e) {
    closeFd(fd);
    throw e;
  }
};

/** Sends one packet. Returns false if the receiver must read others first. Throws EPIPE if it has gone. */
export const sendPacket = (fd: number, data: Uint8Array): boolean => {
  if ((cSend(fd, data, data.length, MSG_NOSIGNAL) as number) >= 0) return true;
  const error = new SyscallError("send", koffi.errno());
  if (error.code === "EAGAIN") return false;
  throw error;
};

/** Receives one packet. Returns undefined if there is none yet, and an empty one at the end. */
export const receivePacket = (fd: number, buffer: Buffer): Buffer | undefined => {
  const length = cRecv(fd, buffer, buffer.length, 0) as number;
  if (length >= 0) return buffer.subarray(0, length);
  const error = new SyscallError("recv", koffi.errno());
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
  check("socketpair", cSocketpair(AF_UNIX, SOCK_STREAM | O_CLOEXEC, 0, fds));
  return [fds.readInt32LE(0), fds.readInt32LE(4)];
};

type FdPair = [number, number];

/** Calls several of the functions above. If one of them fails, for example with EMFILE, closes what the others opened. */
export const openPairs = <T extends readonly (() => FdPair)[]>(...openers: T): { [K in keyof T]: FdPair } => {
  const pairs: FdPair[] = [];
  try {
    for (const open of openers) pairs.push(open());
  } catch (error) {
    for (const fd of pairs.flat()) closeFd(fd);
    throw error;
  }
  return pairs as { [K in keyof T]: FdPair };
};

export const acceptConnection = (listener: number): number =>
  check("accept4", cAccept4(listener, null, null, O_CLOEXEC));

/** Waits for one message on a connected Unix socket and returns the file descriptor it carries (unix(7), cmsg(3)). */
export const receiveFd = (socket: number): number => {
  const data = Buffer.alloc(4096);
  const control = Buffer.alloc(24);
  const iov = Buffer.alloc(16);
  iov.writeBigUInt64LE(BigInt(koffi.address(data)), 0);
  iov.writeBigUInt64LE(BigInt(data.length), 8);
  // struct msghdr: name, namelen, iov, iovlen, control, controllen, flags
  const message = Buffer.alloc(56);
  message.writeBigUInt64LE(BigInt(koffi.address(iov)), 16);
  message.writeBigUInt64LE(1n, 24);
  message.writeBigUInt64LE(BigInt(koffi.address(control)), 32);
  message.writeBigUInt64LE(BigInt(control.length), 40);
  check("recvmsg", cRecvmsg(socket, message, MSG_CMSG_CLOEXEC));
  const carries = Number(message.readBigUInt64LE(40)) >= 20;
  if (!carries || control.readInt32LE(8) !== SOL_SOCKET || control.readInt32LE(12) !== SCM_RIGHTS)
    throw new Error("recvmsg: the message carries no file descriptor");
  return control.readInt32LE(16);
};

/** Sets a terminal's size: TIOCSWINSZ (asm-generic/ioctls.h). */
export const setWindowSize = (fd: number, columns: number, rows: number): void => {
  const size = Buffer.alloc(8);
  size.writeUInt16LE(rows, 0);
  size.writeUInt16LE(columns, 2);
  check("ioctl TIOCSWINSZ", cIoctl(fd, 0x5414, size));
};

/** Returns how many bytes are waiting in a pipe or terminal: FIONREAD (asm-generic/ioctls.h). */
export const readableBytes = (fd: number): number => {
  const count = Buffer.alloc(4);
  check("ioctl FIONREAD", cIoctl(fd, 0x541b, count));
  return count.readInt32LE(0);
};

/** Returns the memory of what was sent on a Unix socket and not read yet, in bytes: SIOCOUTQ (linux/sockios.h). */
export const unreadBytes = (fd: number): number => {
  const count = Buffer.alloc(4);
  check("ioctl SIOCOUTQ", cIoctl(fd, 0x5411, count));
  return count.readInt32LE(0);
};

/**
 * Reaps a child that has ended (waitid(2)). Returns its exit code or 128 + signal number. Undefined when the process
 * has not ended or is not a child of this process.
 */
export const reap = (pid: number): number | undefined => {
  const P_PID = 1;
  const WNOHANG = 1;
  const WEXITED = 4;
  const CLD_EXITED = 1;
  const info = Buffer.alloc(128);
  if (cWaitid(P_PID, pid, info, WNOHANG | WEXITED) < 0) return undefined;
  // Offsets in a 64-bit siginfo_t: signo 0, code 8, status 24. signo is 0 when the child has not ended.
  if (info.readInt32LE(0) === 0) return undefined;
  const status = info.readInt32LE(24);
  return info.readInt32LE(8) === CLD_EXITED ? status : 128 + status;
};

/**
 * Keeps the kernel from writing core dumps of this process, because it knows the node's private key and may know the unlock
 * key. Programs that it starts are not affected (PR_SET_DUMPABLE in prctl(2)).
 */
export const forbidCoreDumps = (): void => {
  const PR_SET_DUMPABLE = 4;
  check("prctl", cPrctl(PR_SET_DUMPABLE, 0, 0, 0, 0));
};
