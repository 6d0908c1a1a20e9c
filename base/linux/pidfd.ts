// Uses pidfds to wait for the end of a process on Node's event loop, and to send signals that can't reach a later
// process with the same pid.
import { readFileSync } from "node:fs";
import { fieldError } from "#base/errors.ts";
import { unlessMissing } from "#base/node/files.ts";
import { parseSignal } from "#base/signal.ts";
import { closeFd, highFd } from "./descriptors.ts";
import { SyscallError } from "./errno.ts";
import { cFunction, check } from "./glibc.ts";
import { watchFd } from "./poll.ts";

const syscall4 = cFunction("long syscall(long number, long a, long b, long c, long d)");

// The numbers are the same on x86-64 and arm64 (asm/unistd.h).
const SYS_PIDFD_SEND_SIGNAL = 424;
const SYS_PIDFD_OPEN = 434;
const SYS_PIDFD_GETFD = 438;

/** pidfd_open(2). Throws ESRCH when the process does not exist. */
export const pidfdOpen = (pid: number): number => check("pidfd_open", syscall4(SYS_PIDFD_OPEN, pid, 0, 0, 0));

/** Copies a descriptor of another process into this one (pidfd_getfd(2)). */
export const pidfdGetFd = (pidfd: number, fd: number): number =>
  check("pidfd_getfd", syscall4(SYS_PIDFD_GETFD, pidfd, fd, 0, 0));

/** pidfd_send_signal(2). Throws ESRCH when the process has been reaped. */
const pidfdSendSignal = (pidfd: number, signal: number): void => {
  check("pidfd_send_signal", syscall4(SYS_PIDFD_SEND_SIGNAL, pidfd, signal, 0, 0));
};

export type ProcessWatch = { close(): void };

/**
 * Calls `ended` once, when the process has ended or if it does not exist, and never before this function returns. The
 * process needn't be a child of this one. Throws when it can't be watched, for example with EMFILE.
 */
export const watchProcess = (pid: number, ended: () => void): ProcessWatch => {
  let pidfd: number;
  try {
    pidfd = highFd(pidfdOpen(pid));
  } catch (error) {
    // After any other error, such as EMFILE, the process may still be running.
    if (!(error instanceof SyscallError && error.code === "ESRCH")) throw error;
    const callback = setImmediate(ended);
    return { close: () => clearImmediate(callback) };
  }
  let open = true;
  const close = () => {
    if (!open) return;
    open = false;
    unwatch();
    closeFd(pidfd);
  };
  const unwatch = watchFd(pidfd, "readable", () => {
    close();
    ended();
  });
  return { close };
};

/**
 * Identifies a process even after its pid has been reused. `startTicks` is its start time in clock ticks since boot.
 */
export type ProcessId = { readonly pid: number; readonly startTicks: number };

type ProcessStat = {
  readonly startTicks: number;
  readonly group: number;
  readonly session: number;
  readonly flags: number;
  /** Stopped by a signal or by a debugger. */
  readonly isStopped: boolean;
};

/**
 * Returns the start time, process group, session, flags and state of a process: fields 22, 5, 6, 9 and 3 of /proc/pid/stat (proc(5)).
 * Undefined when the process has ended. Throws when the file can't be read for another reason, such as EMFILE.
 */
export const processStat = (pid: number): ProcessStat | undefined => {
  const stat = unlessMissing(() => readFileSync(`/proc/${pid}/stat`, "latin1"), ["ENOENT", "ESRCH"]);
  if (stat === undefined) return undefined;
  // The process name is in parentheses, and may itself contain blanks and parentheses.
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  // The state is that of the first thread. Others may still run after it has ended (pthread_exit).
  const threads = Number(fields[17]);
  if (fields[0] === "X" || (fields[0] === "Z" && threads <= 1)) return undefined;
  return {
    startTicks: Number(fields[19]),
    group: Number(fields[2]),
    session: Number(fields[3]),
    flags: Number(fields[6]),
    isStopped: fields[0] === "T" || fields[0] === "t",
  };
};

/** The start time of a process, see `ProcessId`. Undefined when it has ended. */
export const startTicks = (pid: number): number | undefined => processStat(pid)?.startTicks;

/** A process that has ended gets an id that no other one has. */
export const processId = (pid: number): ProcessId => ({ pid, startTicks: startTicks(pid) ?? -1 });

export const isAlive = (process: ProcessId): boolean => startTicks(process.pid) === process.startTicks;

/** linux/sched.h */
const PF_FORKNOEXEC = 0x40;

/** Whether the process is alive, and still runs the program from which it was forked. */
export const isBeforeExec = (process: ProcessId): boolean => {
  const stat = processStat(process.pid);
  return stat?.startTicks === process.startTicks && (stat.flags & PF_FORKNOEXEC) !== 0;
};

export const SIGKILL = 9;

/** Sends a signal. Returns false when the process has ended. */
export const sendSignal = (process: ProcessId, signal: number): boolean => {
  let pidfd: number | undefined;
  try {
    pidfd = pidfdOpen(process.pid);
    if (!isAlive(process)) return false;
    pidfdSendSignal(pidfd, signal);
    return true;
  } catch (e) {
    if (e instanceof SyscallError && e.code === "ESRCH") return false;
    throw e;
  } finally {
    if (pidfd !== undefined) closeFd(pidfd);
  }
};

/**
 * Sends a signal to the process group of `member`, as Ctrl-C in a terminal does. Returns false when the process has
 * ended.
 */
export const signalGroup = (member: ProcessId, signal: number): boolean => {
  const stat = processStat(member.pid);
  if (stat?.startTicks !== member.startTicks) return false;
  try {
    return process.kill(-stat.group, signal);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ESRCH") return false;
    throw error;
  }
};

/** Returns the number of a signal such as "SIGTERM", "term" or "15". Throws `invalid` when there is no such signal. */
export const signalNumber = (signal: string): number => {
  const number = parseSignal(signal);
  if (number !== undefined) return number;
  throw fieldError(
    "invalid",
    "signal",
    `"${signal}" is not a signal`,
    "Use a name of signal(7) such as SIGTERM, or its number",
  );
};
