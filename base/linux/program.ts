// Runs short-lived programs, and reports their stderr as the error message when they fail.
import { Socket } from "node:net";
import { attempt } from "#base/attempt.ts";
import { TswarmError } from "#base/errors.ts";
import { openPairs, pipe } from "./descriptors.ts";
import { type Child, PROGRAM_ENV, spawnAndClose } from "./spawn.ts";

/** More output is ignored, such as an error for each of a million files that did not fit on the disk. */
const MAX_OUTPUT_BYTES = 8 << 20;
/** Errors are logged and sent to other processes, which limit their size. */
const MAX_MESSAGE_LENGTH = 4_000;

/** Reads a pipe until its last writer closes it. Closes the file descriptor. */
const readBytes = async (fd: number): Promise<Buffer> => {
  const chunks: Buffer[] = [];
  let room = MAX_OUTPUT_BYTES;
  for await (const chunk of new Socket({ fd, readable: true, writable: false })) {
    if (room > 0) chunks.push(chunk);
    room -= chunk.length;
  }
  return Buffer.concat(chunks);
};

/** Like `readBytes`, for text. */
export const readPipe = async (fd: number): Promise<string> => (await readBytes(fd)).toString();

/** Reads the first line of a pipe, without the newline. Empty when the pipe ends first. Closes the file descriptor. */
export const readLine = async (fd: number): Promise<string> => {
  let text = "";
  // Leaving the loop closes the pipe.
  for await (const chunk of new Socket({ fd, readable: true, writable: false })) {
    text += chunk;
    if (text.includes("\n")) break;
  }
  return text.split("\n", 1)[0]!;
};

/** Kills a program with its children. */
export const killGroup = ({ pid }: Child): void => {
  try {
    // `spawn` has made the program the leader of its process group.
    process.kill(-pid, "SIGKILL");
  } catch {
    // It has just ended.
  }
};

/**
 * Returns `result`. After `limitMs`, kills the program with its children and rejects. Does not wait for their end,
 * because they may hang in a system call, for example when the server of a network mount is down.
 */
export const withinLimit = async <T>(
  child: Child,
  failure: string,
  limitMs: number,
  result: Promise<T>,
): Promise<T> => {
  const late = Promise.withResolvers<never>();
  const timer = setTimeout(() => {
    late.reject(new TswarmError("unavailable", `${failure}: no answer within ${limitMs / 1000} s`));
    killGroup(child);
  }, limitMs);
  return Promise.race([result, late.promise]).finally(() => clearTimeout(timer));
};

/**
 * Runs a program. Returns its exit code, and what it has written to stderr and, if `stdout` is set, to stdout. Rejects
 * after `limitMs`.
 */
export const programOutput = async (
  failure: string,
  argv: readonly string[],
  limitMs: number,
  stdout = true,
): Promise<{ readonly code: number; readonly text: string }> => {
  const [readEnd, writeEnd] = pipe();
  const text = readPipe(readEnd);
  const child = spawnAndClose(argv, ["null", stdout ? writeEnd : "null", writeEnd], PROGRAM_ENV);
  const code = await withinLimit(child, failure, limitMs, child.exit);
  return { code, text: await text };
};

/** @param graceMs the program gets SIGINT first, and this much time to end */
const exitOrAbort = (child: Child, signal: AbortSignal | undefined, graceMs = 0): Promise<number> => {
  let timer: NodeJS.Timeout | undefined;
  const kill = (): void => {
    if (graceMs === 0) killGroup(child);
    else {
      timer = setTimeout(() => killGroup(child), graceMs);
      attempt(() => process.kill(child.pid, "SIGINT"));
    }
  };
  signal?.addEventListener("abort", kill, { once: true });
  return child.exit.finally(() => {
    clearTimeout(timer);
    signal?.removeEventListener("abort", kill);
  });
};

/** Has a line for each file to which a background job writes "0", to join a control group. */
export const JOB_GROUP_VARIABLE = "TSWARM_JOB_GROUP";

/** A job also runs if it can't join the group. */
const JOIN_GROUP = 'while [ "$1" != -- ]; do { echo 0 >"$1"; } 2>/dev/null; shift; done; shift; exec "$@"';

/**
 * The command line for a long job beside the containers. It gets `signal` when this process ends, however that happens. If memory
 * runs out, the kernel kills it first.
 */
export const asBackgroundJob = (signal: "INT" | "KILL", argv: readonly string[]): string[] => [
  ...["setpriv", "--pdeathsig", signal, "choom", "-n", "1000", "--"],
  ...["sh", "-c", JOIN_GROUP, "sh", ...(process.env[JOB_GROUP_VARIABLE]?.match(/.+/g) ?? []), "--"],
  ...argv,
];

export type CaptureOptions = {
  readonly env?: readonly string[];
  /** Written to stdin. */
  readonly input?: string;
  /** Kills the program with its children. */
  readonly signal?: AbortSignal;
};

type FollowOptions = Omit<CaptureOptions, "input"> & {
  /** A file descriptor, which is closed. */
  readonly stdin?: number | "null";
  readonly cwd?: string;
  /** See `exitOrAbort`. */
  readonly graceMs?: number;
  readonly onStart?: (pid: number) => void;
};

/** Runs a program that may take long, and returns its exit code and both outputs. */
export const captureProgram = async (
  argv: readonly string[],
  { env = PROGRAM_ENV, input = "", signal }: CaptureOptions,
): Promise<{ readonly code: number; readonly stdout: Buffer; readonly stderr: string }> => {
  signal?.throwIfAborted();
  const [stdin, stdout, stderr] = openPairs(pipe, pipe, pipe);
  // Not written at once: a pipe holds only 64 KiB. Errors mean that the program does not read it.
  new Socket({ fd: stdin[1], readable: false, writable: true }).on("error", () => {}).end(input);
  const outputs = Promise.all([readBytes(stdout[0]), readPipe(stderr[0])]);
  const child = spawnAndClose(argv, [stdin[0], stdout[1], stderr[1]], env);
  const code = await exitOrAbort(child, signal);
  const [out, errors] = await outputs;
  return { code, stdout: out, stderr: errors };
};

/** Longer lines are split, because they could fill the memory. */
const MAX_LINE_LENGTH = 64 << 10;

/** Calls back with each line of a pipe, without the newline. Closes the file descriptor. */
const followLines = async (fd: number, onLine: (line: string) => void | Promise<void>): Promise<void> => {
  const decoder = new TextDecoder();
  let rest = "";
  for await (const chunk of new Socket({ fd, readable: true, writable: false })) {
    const lines = (rest + decoder.decode(chunk, { stream: true })).split("\n");
    rest = lines.pop()!;
    for (const line of lines) await onLine(line);
    if (rest.length < MAX_LINE_LENGTH) continue;
    await onLine(rest);
    rest = "";
  }
  if (rest !== "") await onLine(rest);
};

/**
 * Runs a program that may take long, and calls back with each line that it writes. Reads no more until `onLine` has resolved.
 * Returns its exit code.
 */
export const followProgram = async (
  argv: readonly string[],
  { env = PROGRAM_ENV, signal, stdin = "null", cwd, graceMs, onStart }: FollowOptions,
  onLine: (line: string, isStderr: boolean) => void | Promise<void>,
): Promise<number> => {
  signal?.throwIfAborted();
  const [stdout, stderr] = openPairs(pipe, pipe);
  const outputs = Promise.all([
    followLines(stdout[0], (line) => onLine(line, false)),
    followLines(stderr[0], (line) => onLine(line, true)),
  ]);
  // Errors are handled below. This only prevents an unhandled rejection until then.
  outputs.catch(() => {});
  const child = spawnAndClose(argv, [stdin, stdout[1], stderr[1]], env, cwd);
  onStart?.(child.pid);
  const code = await exitOrAbort(child, signal, graceMs);
  await outputs;
  return code;
};

/**
 * Runs a program. If its exit code is not 0, rejects with the message "`failure`: stderr". Also rejects after
 * `limitMs`.
 */
export const runProgram = async (failure: string, argv: readonly string[], limitMs: number): Promise<void> => {
  const { code, text } = await programOutput(failure, argv, limitMs, false);
  if (code !== 0) throw new TswarmError("internal", `${failure}: ${cleanMessage(text) || `exit code ${code}`}`);
};

/** Removes the timestamps of log lines, joins the lines, and shortens the result. */
export const cleanMessage = (text: string): string =>
  text
    .slice(0, MAX_MESSAGE_LENGTH)
    .split("\n")
    .map((line) => line.replace(/^\d{4}-\d\d-\d\dT\S+ /, ""))
    .filter((line) => line !== "")
    .join("; ");
