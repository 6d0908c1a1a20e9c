// System calls through koffi. Every call is synchronous and runs on the calling thread, because a thread's namespace
// applies only to itself.
//
// Read errno immediately after a call: any other koffi call may change it. Buffers are passed without copying.
// `ssize_t` is declared as `long`.
import { isMainThread } from "node:worker_threads";
import koffi from "koffi";
import { systemError } from "#base/linux/errno.ts";

const lib = koffi.load("libc.so.6");

export const libc = {
  socket: lib.func("int socket(int domain, int type, int protocol)") as (d: number, t: number, p: number) => number,
  bind: lib.func("int bind(int fd, const void *address, uint32_t length)") as (
    fd: number,
    a: Uint8Array,
    n: number,
  ) => number,
  connect: lib.func("int connect(int fd, const void *address, uint32_t length)") as (
    fd: number,
    a: Uint8Array,
    n: number,
  ) => number,
  listen: lib.func("int listen(int fd, int backlog)") as (fd: number, backlog: number) => number,
  setsockopt: lib.func("int setsockopt(int fd, int level, int name, const void *value, uint32_t length)") as (
    fd: number,
    level: number,
    name: number,
    value: Uint8Array,
    length: number,
  ) => number,
  getsockopt: lib.func("int getsockopt(int fd, int level, int name, void *value, void *length)") as (
    fd: number,
    level: number,
    name: number,
    value: Uint8Array,
    length: Uint8Array,
  ) => number,
  // fcntl is variadic in C. An int argument is passed in the same way as to an ordinary function.
  fcntl: lib.func("int fcntl(int fd, int command, int argument)") as (
    fd: number,
    command: number,
    argument: number,
  ) => number,
  send: lib.func("long send(int fd, const void *bytes, size_t length, int flags)") as (
    fd: number,
    b: Uint8Array,
    n: number,
    flags: number,
  ) => number,
  recv: lib.func("long recv(int fd, void *bytes, size_t length, int flags)") as (
    fd: number,
    b: Uint8Array,
    n: number,
    flags: number,
  ) => number,
  recvmsg: lib.func("long recvmsg(int fd, void *message, int flags)") as (
    fd: number,
    message: Uint8Array,
    flags: number,
  ) => number,
  open: lib.func("int open(const char *path, int flags, uint32_t mode)") as (
    path: string,
    flags: number,
    mode: number,
  ) => number,
  close: lib.func("int close(int fd)") as (fd: number) => number,
  setns: lib.func("int setns(int fd, int type)") as (fd: number, type: number) => number,
  unshare: lib.func("int unshare(int flags)") as (flags: number) => number,
  mount: lib.func(
    "int mount(const char *source, const char *target, const char *type, ulong flags, const char *data)",
  ) as (source: string | null, target: string, type: string | null, flags: number, data: string | null) => number,
  umount2: lib.func("int umount2(const char *target, int flags)") as (target: string, flags: number) => number,
  // syscall is variadic too. All arguments of bpf(2) are passed in whole registers.
  syscall: lib.func("long syscall(long number, long command, void *attributes, long size)") as (
    number: number,
    command: number,
    attributes: Uint8Array,
    size: number,
  ) => number,
  exitNow: lib.func("void _exit(int status)") as (status: number) => void,
};

export const O_RDONLY = 0;
export const O_CLOEXEC = 0o2000000;
export const CLONE_NEWNET = 0x40000000;
export const MS_BIND = 4096;
export const MNT_DETACH = 2;
export const AF_INET = 2;
export const AF_INET6 = 10;
export const AF_NETLINK = 16;
export const SOCK_STREAM = 1;
export const SOCK_DGRAM = 2;
export const SOCK_RAW = 3;
export const SOCK_CLOEXEC = 0o2000000;
export const SOCK_NONBLOCK = 0o4000;
export const MSG_DONTWAIT = 0x40;
export const MSG_TRUNC = 0x20;
export const SOL_SOCKET = 1;

/**
 * Returns the result of a system call. If it is negative, throws a TswarmError with the errno. `what`: the operation,
 * for the message.
 */
export const call = (what: string, result: number): number => {
  if (result < 0) throw systemError(koffi.errno(), what);
  return result;
};

export const lastErrno = (): number => koffi.errno();

/** Open descriptors that this thread must close. */
const owned = new Set<number>();

/**
 * Registers a descriptor that will be closed by `closeFd` and is never passed to other code. Descriptors belong to the
 * process and outlive a thread. Registered ones are closed when their worker thread ends for whatever reason, so
 * repeated restarts don't use them up.
 */
export const ownFd = (fd: number): number => {
  owned.add(fd);
  return fd;
};

export const openFd = (path: string): number => ownFd(call(`open ${path}`, libc.open(path, O_RDONLY | O_CLOEXEC, 0)));

export const closeFd = (fd: number): void => {
  owned.delete(fd);
  libc.close(fd);
};

if (!isMainThread) process.once("exit", () => owned.forEach(closeFd));

const FD_SETSIZE = 1024;
const F_DUPFD_CLOEXEC = 1030;

/**
 * Moves an open file to a descriptor above the range of select(2); returns `fd` itself when none is free there. Use it
 * for files that each container keeps open: libnftables needs the lower descriptors.
 */
export const highFd = (fd: number): number => {
  const high = libc.fcntl(fd, F_DUPFD_CLOEXEC, FD_SETSIZE);
  if (high < 0) return fd;
  closeFd(fd);
  return high;
};

/** Reads a 4-byte integer option of a socket; undefined when the descriptor is not an open socket. */
export const getOption = (fd: number, level: number, name: number): number | undefined => {
  const value = new Uint8Array(4);
  const length = Uint8Array.of(4, 0, 0, 0);
  if (libc.getsockopt(fd, level, name, value, length) < 0) return undefined;
  return new DataView(value.buffer).getInt32(0, true);
};

const F_GETFD = 1;
export const isOpen = (fd: number): boolean => libc.fcntl(fd, F_GETFD, 0) >= 0;

/** Sets a 4-byte integer option of a socket. Returns the result of setsockopt(2). */
export const setOption = (fd: number, level: number, name: number, value: number): number => {
  const bytes = new Uint8Array(4);
  new DataView(bytes.buffer).setInt32(0, value, true);
  return libc.setsockopt(fd, level, name, bytes, 4);
};
