// Runs restic. Passwords and keys reach it by its environment and by files in memory, so they are never on a disk.

import { closeSync, fchmodSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { hostname } from "node:os";
import { attempt } from "#base/attempt.ts";
import { declareCodes } from "#base/coded-text.ts";
import { fieldError, TswarmError } from "#base/errors.ts";
import { sealableFile } from "#base/linux/files.ts";
import { installCommand } from "#base/linux/installed-programs.ts";
import { asBackgroundJob, followProgram } from "#base/linux/program.ts";
import { temporaryCache } from "#base/linux/restic-cache.ts";
import { isInstalled, PROGRAM_ENV } from "#base/linux/spawn.ts";
import { RESTIC_REASONS, ResticMessages } from "#base/restic-messages.ts";
import { type Repository, sftpServerOf } from "#base/restic-repository.ts";
import { sftpOptions } from "#base/restic-sftp.ts";

/** After SIGINT, restic removes its lock from the repository. */
const GRACE_MS = 10_000;
const UNLOCK_MS = 120_000;
/**
 * restic is given up if it reads and writes less than this, with files and the network. Version 0.14 reports no progress of restores.
 * Its own reports count as written.
 */
const STALL = { ms: 900_000, rchar: 64 << 10, wchar: 4 << 20 };
/** The exit code if a snapshot was created without some files. */
const INCOMPLETE = 3;

const { coded } = declareCodes(RESTIC_REASONS);

export type ResticOptions = {
  readonly signal?: AbortSignal | undefined;
  readonly cwd?: string;
  readonly input?: Iterable<Uint8Array>;
  readonly limitMs?: number;
  /** For commands that read no folders. */
  readonly withoutCache?: boolean;
  /** restic repeats a refused request for up to 15 minutes. It is stopped before if it needs the request, or if that begins like this. */
  readonly needs?: "Load" | "Remove";
};

type Follower = {
  /** Gets the lines of standard output, long ones in pieces. Absent: the output never reaches this process. */
  readonly onOutput?: (text: string) => void;
  /** Gets the lines of standard error. Returns true for those that it has dealt with. */
  readonly onError?: (line: string) => boolean;
};

/** A failure that restic has reported. It has exit codes for its errors only since version 0.17. */
export class ResticError extends TswarmError {
  readonly messages: ResticMessages;

  constructor(messages: ResticMessages, fallback = "it has failed") {
    const text = `restic: ${messages.reason || fallback}`;
    const other = messages.showsDamage ? coded("repository_damaged", {}, text) : text;
    const { hasWrongPassword } = messages;
    super(
      hasWrongPassword ? "forbidden" : "internal",
      hasWrongPassword ? coded("repository_password", {}, text) : other,
    );
    this.messages = messages;
  }
}

/** Returns its path, which works until `files` is disposed. */
const fileInMemory = (files: AsyncDisposableStack, pieces: Iterable<Uint8Array | string>): string => {
  const fd = files.adopt(sealableFile("restic"), closeSync);
  fchmodSync(fd, 0o600);
  for (const piece of pieces) writeFileSync(fd, piece);
  return `/proc/${process.pid}/fd/${fd}`;
};

/** Without keys in the secret, ssh uses the settings of root. */
const sshOptions = (repository: Repository, files: AsyncDisposableStack): string[] => {
  if (sftpServerOf(repository.url) && !isInstalled("ssh"))
    throw fieldError("unsupported", "ssh", "it is not installed", `Install it: ${installCommand(["openssh-client"])}`);
  return sftpOptions(repository, (data) => fileInMemory(files, [data]));
};

/** Compares two readings of /proc/PID/io. restic reads nothing while it writes the zeros of a large file. */
export const hasStalled = (before: string, now: string): boolean =>
  (["rchar", "wchar"] as const).every((name) => {
    const bytes = (text: string): number => Number(new RegExp(`${name}: (\\d+)`).exec(text)?.[1]);
    return bytes(now) - (bytes(before) || 0) < STALL[name];
  });

const watchProgress = (pid: number, onStall: () => void): NodeJS.Timeout => {
  let before = "";
  return setInterval(() => {
    const now = attempt(() => readFileSync(`/proc/${pid}/io`, "utf8")) ?? "";
    if (hasStalled(before, now)) onStall();
    before = now;
  }, STALL.ms);
};

/**
 * restic takes a lock for abandoned if it has the name of this host, and its process gets no SIGHUP. But other clusters have hosts
 * of the same name, and after a reboot, the pid is that of another program. So restic sees a name that is unique to this boot.
 */
const withUniqueHostname = (): string[] => {
  const boot = readFileSync("/proc/sys/kernel/random/boot_id", "utf8").slice(0, 8);
  const name = [
    ...(hostname()
      .slice(0, 50)
      .match(/[a-z\d]+/gi) ?? []),
    boot,
  ].join("-");
  return ["unshare", "--uts", "sh", "-c", 'hostname "$0" && exec "$@"', name];
};

const environmentOf = ({ url, variables }: Repository): string[] => [
  ...PROGRAM_ENV,
  ...["HOME=/root", "RESTIC_PROGRESS_FPS=0.2", `RESTIC_REPOSITORY=${url}`],
  ...Object.entries(variables).flatMap(([name, value]) => (name.startsWith("TSWARM_") ? [] : `${name}=${value}`)),
];

/**
 * Returns the warnings of a run that has succeeded. Throws a ResticError, `unsupported` without restic, `unavailable` after `limitMs`,
 * `internal` after a stall, or the reason of `signal`. Commands without --no-lock need root.
 */
export const followRestic = async (
  repository: Repository,
  args: readonly string[],
  { signal: outer, cwd = "/", input, limitMs, withoutCache, needs }: ResticOptions,
  { onOutput, onError }: Follower = {},
): Promise<ResticMessages> => {
  if (!isInstalled("restic"))
    throw fieldError("unsupported", "restic", "it is not installed", `Install it: ${installCommand(["restic"])}`);
  await using held = new AsyncDisposableStack();
  const cache = withoutCache ? undefined : await temporaryCache(held);
  const givenUp = new AbortController();
  const signal = outer ? AbortSignal.any([outer, givenUp.signal]) : givenUp.signal;
  signal.throwIfAborted();
  const command = [
    ...(args.includes("--no-lock") ? [] : withUniqueHostname()),
    ...(onOutput ? [] : ["sh", "-c", 'exec "$@" >/dev/null', "sh"]),
    ...["nice", "-n", "19", "restic", cache ? `--cache-dir=${cache}` : "--no-cache"],
    ...sshOptions(repository, held),
    ...args,
  ];
  // From a pipe, restic would save the beginning of the input if this process ended.
  const stdin = input ? openSync(fileInMemory(held, input), "r") : "null";
  const messages = new ResticMessages(repository.variables);
  const isNeeded = (request: string): boolean => ["Stat", "List", "Save", needs].includes(request.split("(", 1)[0]);
  const onLine = (line: string, isStderr: boolean): void => {
    if (!isStderr) onOutput?.(line);
    else if (!onError?.(line) && isNeeded(messages.add(line) ?? "")) givenUp.abort(new ResticError(messages));
  };
  const giveUp = (code: "internal" | "unavailable", problem: string): void =>
    givenUp.abort(new TswarmError(code, ["restic", problem, messages.reason].filter(Boolean).join(": ")));
  const onStart = (pid: number): void => {
    held.use(watchProgress(pid, () => giveUp("internal", "the transfer has stalled")));
    if (limitMs === undefined) return;
    held.use(
      setTimeout(() => giveUp("unavailable", `the repository has not answered within ${limitMs / 1_000} s`), limitMs),
    );
  };
  const options = { env: environmentOf(repository), signal, cwd, stdin, graceMs: GRACE_MS, onStart } as const;
  const code = await followProgram(asBackgroundJob("INT", command), options, onLine);
  // restic leaves its lock if it is killed, or interrupted within 200 ms of taking it.
  // The caller may be shutting down, so it does not wait. A lock that stays is removed by a later backup.
  if (outer?.aborted && !args.includes("--no-lock"))
    followRestic(repository, ["unlock"], { limitMs: UNLOCK_MS, withoutCache: true }).catch(() => {});
  signal.throwIfAborted();
  if (code !== 0 && !(code === INCOMPLETE && onError)) throw new ResticError(messages, `exit code ${code}`);
  return messages;
};
