// The binding of the C library, for calls that Node has no API for. Every call is synchronous and runs on the calling thread,
// because a thread's namespace applies only to itself. Buffers are passed without copying. `ssize_t` is declared as `long`.
import koffi from "koffi";
import { SyscallError, systemError } from "./errno.ts";

const library = koffi.load("libc.so.6");

type CFunction<Args extends unknown[]> = {
  (...args: Args): number;
  /** Runs on another thread, whose errno can't be read. */
  async(...args: [...Args, (error: unknown, result: number) => void]): void;
};

/** Declares a function by its C prototype. Those that several files call are in `libc`. */
export const cFunction = <Args extends unknown[] = unknown[]>(prototype: string): CFunction<Args> =>
  library.func(prototype);

type Text = string | null;

export const libc = {
  socket: cFunction<[number, number, number]>("int socket(int domain, int type, int protocol)"),
  bind: cFunction<[number, Uint8Array, number]>("int bind(int fd, void *address, uint length)"),
  connect: cFunction<[number, Uint8Array, number]>("int connect(int fd, void *address, uint length)"),
  listen: cFunction<[number, number]>("int listen(int fd, int backlog)"),
  setsockopt: cFunction<[number, number, number, Uint8Array, number]>(
    "int setsockopt(int fd, int level, int name, void *value, uint length)",
  ),
  getsockopt: cFunction<[number, number, number, Uint8Array, Uint8Array]>(
    "int getsockopt(int fd, int level, int name, void *value, void *length)",
  ),
  send: cFunction<[number, Uint8Array, number, number]>("long send(int fd, void *bytes, size_t length, int flags)"),
  recv: cFunction<[number, Uint8Array, number, number]>("long recv(int fd, void *bytes, size_t length, int flags)"),
  recvmsg: cFunction<[number, Uint8Array, number]>("long recvmsg(int fd, void *message, int flags)"),
  // fcntl is variadic in C. An int argument is passed in the same way as to an ordinary function.
  fcntl: cFunction<[number, number, number]>("int fcntl(int fd, int command, int argument)"),
  mount: cFunction<[Text, string, Text, number, Text]>(
    "int mount(str source, str target, str type, ulong flags, str data)",
  ),
  umount2: cFunction<[string, number]>("int umount2(str target, int flags)"),
};

/** Read it immediately after a call: any other one may change it. */
export const lastErrno = (): number => koffi.errno();

/** Returns the result of a call. If it is negative, throws a TswarmError for users, which begins with `what`. */
export const call = (what: string, result: number): number => {
  if (result < 0) throw systemError(lastErrno(), what);
  return result;
};

/** The same with a SyscallError, for callers that handle it together with the errors of node:fs. */
export const check = (what: string, result: number): number => {
  if (result < 0) throw new SyscallError(what, lastErrno());
  return result;
};

/** For a pointer in a struct. The caller must keep `bytes` until the call has returned. */
export const addressOf = (bytes: Uint8Array): bigint => BigInt(koffi.address(bytes));
