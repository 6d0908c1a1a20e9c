// Runs restic. Passwords and keys reach it by its environment and by files in memory, so they are never on a disk.

import { closeSync, fchmodSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { uptime } from "node:os";
import { attempt } from "#base/attempt.ts";
import { fieldError, TswarmError } from "#base/errors.ts";
import { sealableFile } from "#base/linux/files.ts";
import { installCommand } from "#base/linux/installed-programs.ts";
import { asBackgroundJob, cleanMessage, followProgram } from "#base/linux/program.ts";
import { isInstalled, PROGRAM_ENV } from "#base/linux/spawn.ts";
import { type Repository, sftpServerOf } from "#base/restic-repository.ts";

/** After SIGINT, restic removes its lock from the repository. */
const GRACE_MS = 10_000;
/** restic is given up if it reads less than this, from files and from the network. Version 0.14 reports no progress of restores. */
const STALL = { ms: 900_000, bytes: 64 << 10 };
/** restic ignores locks of this age. */
const STALE_LOCK_S = 1_800;
/** restic repeats a failed request for minutes. A user who waits for an answer gets an error before. */
const ANSWER_MS = 30_000;
const KEPT_ERROR_LINES = 4;
/** The exit code if a snapshot was created without some files. */
const INCOMPLETE = 3;

type Options = {
  readonly signal: AbortSignal;
  readonly cwd?: string;
  readonly input?: Iterable<Uint8Array>;
};

type Follower = {
  /** Gets the lines of standard output, long ones in pieces. */
  readonly onOutput?: (text: string) => void;
  /** Gets the lines of standard error. Returns true for those that it has dealt with. */
  readonly onError?: (line: string) => boolean;
};

/** Returns its path, which works until `files` is disposed. */
const fileInMemory = (files: DisposableStack, pieces: Iterable<Uint8Array | string>): string => {
  const fd = files.adopt(sealableFile("restic"), closeSync);
  fchmodSync(fd, 0o600);
  for (const piece of pieces) writeFileSync(fd, piece);
  return `/proc/${process.pid}/fd/${fd}`;
};

/** Without keys in the secret, ssh uses the settings of root. */
const sshOptions = ({ url, variables }: Repository, files: DisposableStack): string[] => {
  const server = sftpServerOf(url);
  if (server === undefined) return [];
  if (!isInstalled("ssh"))
    throw fieldError("unsupported", "ssh", "it is not installed", `Install it: ${installCommand(["openssh-client"])}`);
  const { TSWARM_SSH_KEY: key, TSWARM_SSH_HOST_KEY: hostKey } = variables;
  const settings = Object.entries({
    BatchMode: "yes",
    ConnectTimeout: 20,
    ServerAliveInterval: 30,
    User: server.user,
    Port: server.port,
    ...(key && { IdentityFile: fileInMemory(files, [Buffer.from(key, "base64")]), IdentitiesOnly: "yes" }),
    ...(hostKey && { UserKnownHostsFile: fileInMemory(files, [`* ${hostKey}\n`]), UpdateHostKeys: "no" }),
  }).flatMap(([name, value]) => (value ? `-o${name}=${value}` : []));
  return ["--option", `sftp.command=ssh ${settings.join(" ")} ${server.host.replace(/[[\]]/g, "")} -s sftp`];
};

/** Viewers can read the error, so it must have no credential. */
const failure = ({ variables }: Repository, code: number, lines: readonly string[]): TswarmError => {
  const all = lines.join("\n");
  const hidden = Object.entries(variables).filter(
    ([name, { length }]) => /PASS|SECRET|KEY|TOKEN|SAS|PROXY/.test(name) && length >= 8,
  );
  const safe = hidden.reduce((before, [name, value]) => before.replaceAll(value, `$${name}`), all);
  const text = cleanMessage(safe).replace(/(^|; )Fatal: /g, "$1") || `exit code ${code}`;
  // restic has exit codes for its errors only since version 0.17.
  return new TswarmError(all.includes("wrong password") ? "forbidden" : "internal", `restic: ${text}`);
};

const watchProgress = (pid: number, onStall: () => void): NodeJS.Timeout => {
  let before = 0;
  return setInterval(() => {
    const read = Number(/^rchar: (\d+)/.exec(attempt(() => readFileSync(`/proc/${pid}/io`, "utf8")) ?? "")?.[1]);
    if (read - before < STALL.bytes) onStall();
    before = read;
  }, STALL.ms);
};

/** Throws `forbidden` for a wrong password, `unsupported` without restic, the reason of `signal`, and else `internal`. */
const followRestic = async (
  repository: Repository,
  args: readonly string[],
  { signal: outer, cwd = "/", input }: Options,
  { onOutput, onError }: Follower,
): Promise<void> => {
  if (!isInstalled("restic"))
    throw fieldError("unsupported", "restic", "it is not installed", `Install it: ${installCommand(["restic"])}`);
  const stalled = new AbortController();
  const signal = AbortSignal.any([outer, stalled.signal]);
  signal.throwIfAborted();
  using files = new DisposableStack();
  const variables = Object.entries(repository.variables).filter(([name]) => !name.startsWith("TSWARM_"));
  const env = [
    ...PROGRAM_ENV,
    ...["HOME=/root", "RESTIC_PROGRESS_FPS=0.2", `RESTIC_REPOSITORY=${repository.url}`],
    ...variables.map((variable) => variable.join("=")),
  ];
  const command = ["nice", "-n", "19", "restic", "--no-cache", ...sshOptions(repository, files), ...args];
  // From a pipe, restic would save the beginning of the input if this process ended.
  const stdin = input ? openSync(fileInMemory(files, input), "r") : "null";
  let errors: string[] = [];
  const onLine = (line: string, isStderr: boolean): void => {
    if (!isStderr) onOutput?.(line);
    else if (line !== "" && !onError?.(line)) errors = [...errors, line].slice(-KEPT_ERROR_LINES);
  };
  const onStall = (): void => stalled.abort(new TswarmError("internal", "restic: the transfer has stalled"));
  const onStart = (pid: number): void => void files.adopt(watchProgress(pid, onStall), clearInterval);
  const options = { env, signal, cwd, stdin, graceMs: GRACE_MS, onStart } as const;
  const code = await followProgram(asBackgroundJob("INT", command), options, onLine);
  signal.throwIfAborted();
  if (code !== 0 && !(code === INCOMPLETE && onError)) throw failure(repository, code, errors);
};

/** Returns the output without its line breaks. Throws like `followRestic`. */
export const restic = async (repository: Repository, args: readonly string[], options: Options): Promise<string> => {
  const output: string[] = [];
  await followRestic(repository, args, options, { onOutput: (text) => output.push(text) });
  return output.join("");
};

/** Like `restic`, within a time limit. */
export const askRestic = async (repository: Repository, args: readonly string[], limitMs = ANSWER_MS) => {
  const signal = AbortSignal.timeout(limitMs);
  return restic(repository, args, { signal }).catch((error) => {
    if (!signal.aborted) throw error;
    throw new TswarmError("unavailable", `restic: the repository has not answered within ${limitMs / 1_000} s`);
  });
};

/**
 * Throws unless the repository can be opened, and removes the locks of killed processes. restic sends SIGHUP to find out whether
 * one of this host still runs. After a reboot, its pid may be that of another program.
 */
export const openRepository = async (repository: Repository, limitMs?: number): Promise<void> =>
  void (await askRestic(repository, uptime() > STALE_LOCK_S ? ["unlock"] : ["cat", "--no-lock", "config"], limitMs));

type Message = { snapshot_id?: string; item?: string };

const messageIn = (line: string): Message => attempt(() => JSON.parse(line)) ?? {};

type SaveOptions = Options & {
  /** Whether this file was deleted during the backup, so that the snapshot is complete without it. */
  readonly hasVanished?: (path: string) => boolean;
};

/**
 * Runs `restic backup`, and returns the short id of the snapshot. restic would save a snapshot without the files that it can't read,
 * so it is stopped at the first one.
 */
export const saveSnapshot = async (
  repository: Repository,
  args: readonly string[],
  options: SaveOptions,
): Promise<string> => {
  const incomplete = new AbortController();
  let id = "";
  const onOutput = (line: string): void => {
    id = messageIn(line).snapshot_id?.slice(0, 8) ?? id;
  };
  const onError = (line: string): boolean => {
    const { item } = messageIn(line);
    if (item && !options.hasVanished?.(item)) incomplete.abort(failure(repository, INCOMPLETE, [line]));
    return Boolean(item);
  };
  try {
    const signal = AbortSignal.any([options.signal, incomplete.signal]);
    await followRestic(repository, ["backup", "--json", ...args], { ...options, signal }, { onOutput, onError });
  } catch (error) {
    if (id === "" || !incomplete.signal.aborted) throw error;
    const rest = await askRestic(repository, ["forget", id]).then(
      () => "",
      () => `. Snapshot ${id} is incomplete: remove it with restic forget`,
    );
    throw new TswarmError("internal", `${TswarmError.from(error).message}${rest}`);
  }
  if (id === "") throw new TswarmError("internal", "restic has not reported a snapshot");
  return id;
};

/** Takes no lock, so that it also works with a repository that is read-only, or was locked by a host that is lost. */
export const restoreSnapshot = async (
  repository: Repository,
  id: string,
  target: string,
  signal: AbortSignal,
): Promise<void> =>
  void (await restic(repository, ["restore", "--no-lock", "--verify", "--target", target, id], { signal }));
