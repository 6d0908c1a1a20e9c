// Starts programs with posix_spawn(3). Node's child_process forks, which copies the page tables and blocks the event
// loop for up to 30 ms. posix_spawn takes 0.1 ms. The child inherits only the given file descriptors, runs in its own
// session without a controlling terminal, and has default signal handling: Node ignores SIGPIPE, and the child
// would inherit that.

import { existsSync, statSync } from "node:fs";
import { constants } from "node:os";
import { isAbsolute } from "node:path";
import { fieldError } from "#base/errors.ts";
import { closeFd } from "./descriptors.ts";
import { SyscallError } from "./errno.ts";
import { cFunction } from "./glibc.ts";
import { watchProcess } from "./pidfd.ts";

const cWaitid = cFunction("int waitid(int type, uint id, void *info, int options)");
const cSpawn = cFunction("int posix_spawn(void *pid, str path, void *actions, void *attributes, str *argv, str *envp)");
const actionsInit = cFunction("int posix_spawn_file_actions_init(void *actions)");
const actionsDestroy = cFunction("int posix_spawn_file_actions_destroy(void *actions)");
const addDup2 = cFunction("int posix_spawn_file_actions_adddup2(void *actions, int fd, int target)");
const addOpen = cFunction("int posix_spawn_file_actions_addopen(void *actions, int fd, str path, int flags, int mode)");
const addChangeDirectory = cFunction("int posix_spawn_file_actions_addchdir_np(void *actions, str path)");
const addCloseFrom = cFunction("int posix_spawn_file_actions_addclosefrom_np(void *actions, int from)");
const attributesInit = cFunction("int posix_spawnattr_init(void *attributes)");
const setFlags = cFunction("int posix_spawnattr_setflags(void *attributes, short flags)");
const setSigDefault = cFunction("int posix_spawnattr_setsigdefault(void *attributes, void *set)");
const sigfillset = cFunction("int sigfillset(void *set)");

const SETSIGDEF = 0x04;
const SETSIGMASK = 0x08;
const SETSID = 0x80;
const O_RDWR = 2;
/** Larger than glibc's posix_spawn_file_actions_t (80 bytes) and posix_spawnattr_t (336 bytes). */
const STRUCT_BYTES = 512;

/** The delay before another attempt to watch a child. */
const RETRY_MS = 1_000;

export type Child = {
  readonly pid: number;
  /** The exit code, or 128 + signal number. Never rejects. */
  readonly exit: Promise<number>;
};

/**
 * Starts `argv[0]`, which is a path or a name for `findProgram`.
 * @param fds the child's file descriptors 0, 1, 2, …; "null" is /dev/null. The caller's descriptors stay open.
 * @throws SyscallError with code ENOENT when the program does not exist
 */
export const spawn = (
  argv: readonly string[],
  fds: readonly (number | "null")[],
  env: readonly string[],
  cwd = "/",
): Child => {
  const file = argv[0]!;
  if (fds.some((fd) => fd !== "null" && fd < fds.length))
    throw new RangeError("a file descriptor would be overwritten");
  if ([...argv, ...env].some((text) => text.includes("\0")))
    throw fieldError("invalid", file, "an argument or a variable contains a zero byte", "Remove it");
  const path = file.includes("/") ? file : findProgram(file);
  if (path === undefined) throw new SyscallError(`start ${file}`, constants.errno.ENOENT);
  const actions = Buffer.alloc(STRUCT_BYTES);
  const attributes = Buffer.alloc(STRUCT_BYTES);
  const signals = Buffer.alloc(128);
  const pid = Buffer.alloc(4);
  actionsInit(actions);
  attributesInit(attributes);
  try {
    for (const [target, fd] of fds.entries())
      if (fd === "null") addOpen(actions, target, "/dev/null", O_RDWR, 0);
      else addDup2(actions, fd, target);
    addCloseFrom(actions, fds.length);
    addChangeDirectory(actions, cwd);
    sigfillset(signals);
    setSigDefault(attributes, signals);
    setFlags(attributes, SETSIGDEF | SETSIGMASK | SETSID);
    const error = cSpawn(pid, path, actions, attributes, [...argv, null], [...env, null]);
    if (error !== 0) throw new SyscallError(`start ${file}`, error);
  } finally {
    actionsDestroy(actions);
  }
  const child = pid.readInt32LE(0);
  return { pid: child, exit: new Promise((resolve) => awaitExit(child, resolve)) };
};

/** Like `spawn`, but closes the caller's copies of `fds`, also if the program can't be started. */
export const spawnAndClose: typeof spawn = (argv, fds, env, cwd) => {
  try {
    return spawn(argv, fds, env, cwd);
  } finally {
    for (const fd of new Set(fds)) if (fd !== "null") closeFd(fd);
  }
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

const awaitExit = (pid: number, ended: (code: number) => void): void => {
  try {
    watchProcess(pid, () => ended(reap(pid) ?? 255));
  } catch {
    // For example EMFILE. The child must be reaped all the same.
    setTimeout(() => awaitExit(pid, ended), RETRY_MS);
  }
};

const USUAL_FOLDERS = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"];
const PATH = [...new Set([...(process.env.PATH ?? "").split(":").filter(isAbsolute), ...USUAL_FOLDERS])];

/** The environment of programs that need no other one. */
export const PROGRAM_ENV: readonly string[] = [`PATH=${PATH.join(":")}`];

const isExecutable = (path: string): boolean => {
  const stats = statSync(path, { throwIfNoEntry: false });
  return stats?.isFile() === true && (stats.mode & 0o111) !== 0;
};

/**
 * Searches PATH, and then the usual folders. Undefined if the program is not installed. A file that is not executable is
 * the last choice, so that its start fails with the true reason.
 */
export const findProgram = (program: string): string | undefined => {
  const paths = PATH.map((folder) => `${folder}/${program}`);
  return paths.find((path) => existsSync(path) && isExecutable(path)) ?? paths.find((path) => existsSync(path));
};

/** For a program that another one starts, whose error would not be ENOENT. */
export const isInstalled = (program: string): boolean => findProgram(program) !== undefined;
