// Converts errno values into names, texts and TswarmErrors.

import { constants } from "node:os";
import { getSystemErrorMessage } from "node:util";
import { attempt } from "#base/attempt.ts";
import { type ErrorCode, TswarmError } from "#base/errors.ts";

// Errors that Node's own table lacks, because no system call of libuv returns them.
const NAMES = new Map<number, string>([
  ...Object.entries(constants.errno).map(([name, n]): [number, string] => [n, name]),
  [11, "EAGAIN"],
  [85, "ERESTART"],
  [93, "EPROTONOSUPPORT"],
  [95, "EOPNOTSUPP"],
  [117, "EUCLEAN"],
  [126, "ENOKEY"],
]);

const CODES: Readonly<Record<string, ErrorCode>> = {
  ENOENT: "not_found",
  ENODEV: "not_found",
  ESRCH: "not_found",
  EADDRNOTAVAIL: "not_found",
  EEXIST: "conflict",
  EBUSY: "conflict",
  EADDRINUSE: "conflict",
  ENOTEMPTY: "conflict",
  EINVAL: "invalid",
  ENOTDIR: "invalid",
  ERANGE: "invalid",
  ENAMETOOLONG: "invalid",
  EPERM: "forbidden",
  EACCES: "forbidden",
  EOPNOTSUPP: "unsupported",
  EPROTONOSUPPORT: "unsupported",
  EAFNOSUPPORT: "unsupported",
  ENOSYS: "unsupported",
  EAGAIN: "unavailable",
  EINTR: "unavailable",
  ENOBUFS: "unavailable",
  ENOMEM: "exhausted",
  EMFILE: "exhausted",
  ENFILE: "exhausted",
  ENOSPC: "exhausted",
  ETIMEDOUT: "timeout",
};

export const errnoName = (errno: number): string => NAMES.get(errno) ?? `errno ${errno}`;

const errnoText = (errno: number): string => attempt(() => getSystemErrorMessage(-errno)) ?? errnoName(errno);

/**
 * The error for a failed system call, such as "link add eth0: EEXIST, file already exists (detail)". `what`: the
 * operation. `detail`: the kernel's own message, if any. The cause has the `errno`.
 */
export const systemError = (errno: number, what: string, detail = ""): TswarmError => {
  const name = errnoName(errno);
  const message = `${what}: ${name}, ${errnoText(errno)}${detail === "" ? "" : ` (${detail})`}`;
  return new TswarmError(CODES[name] ?? "internal", message, { cause: { errno, name } });
};

/** The name of the errno that caused a `systemError` ("EEXIST"); undefined for any other error. */
export const errnoOf = (error: unknown): string | undefined => {
  const cause = error instanceof TswarmError ? error.cause : undefined;
  return typeof cause === "object" && cause !== null && "errno" in cause && "name" in cause
    ? String(cause.name)
    : undefined;
};

export class SyscallError extends Error {
  /** The name of the errno, such as "ENOENT". */
  readonly code: string;
  /** As in the errors of Node.js, what has failed. */
  readonly syscall: string;
  constructor(call: string, errno: number) {
    const code = errnoName(errno);
    super(`${call}: ${code}`);
    this.name = "SyscallError";
    this.syscall = call;
    this.code = code;
  }
}
