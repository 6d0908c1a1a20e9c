// Copies folders with rsync. Between two nodes, the two programs speak its daemon protocol, which the agents pass on.

import { once } from "node:events";
import { Socket } from "node:net";
import { join } from "node:path";
import type { Writable } from "node:stream";
import { fieldError, TswarmError } from "#base/errors.ts";
import { openPairs, pipe, widePipe } from "#base/linux/descriptors.ts";
import { installCommand } from "#base/linux/installed-programs.ts";
import { asBackgroundJob, captureProgram, cleanMessage, killGroup, readPipe, runProgram } from "#base/linux/program.ts";
import { isInstalled, PROGRAM_ENV, spawnAndClose } from "#base/linux/spawn.ts";
import { writeFileDurably } from "#base/node/files.ts";

/** The connection to the other node's rsync. */
export type Link = {
  /** Writes what arrives to `output`, and ends it. */
  pipeTo(output: Writable): void;
  /** Resolves when more can be sent. `data` is overwritten afterwards. */
  send(data: Buffer): Promise<void>;
  /** Called when nothing more is sent. */
  end?(): void;
  /** Kills the program. */
  readonly signal: AbortSignal;
};

/** A running container could replace a folder by a link to the host's files. The chroot keeps rsync in the volume. */
const DAEMON_CONFIG = `use chroot = yes
uid = 0
gid = 0
numeric ids = yes
munge symlinks = no
reverse lookup = no
log file = /dev/null
[volume]
path = %VOLUME_FOLDER%
read only = yes
`;

/** rsync starts this in the place of ssh. It connects rsync with the descriptors 3 and 4, and like ssh ends with the other side. */
const TRANSPORT = "sh -c 'exec 5<&0 2>&-; cat <&5 >&4 & exec cat <&3'";

/** Times are compared to the nanosecond. */
const EXACT = "--archive --hard-links --acls --xattrs --sparse --numeric-ids --delete --modify-window=-1".split(" ");

const FLAGS = [
  ...EXACT,
  // Keep the part of a large file that an interrupted pass has received.
  ...["--partial", "--timeout=60"],
  // Holes would otherwise be sent as zeros. The transport can't write to a socket that does not block.
  ...["--compress", "--compress-choice=zstd", "--compress-level=1", "--blocking-io"],
];

/** Exit codes of rsync(1). */
const SOME_FILES_FAILED = 23;
const FILES_VANISHED = 24;
const TIMED_OUT = 30;
const DISCONNECTED = [5, 10, 12];
const SIGNALS = [19, 20, 137, 143];

const STOP_MS = 2_000;

type Result = { readonly code: number; readonly errors: string };

const requireRsync = (): void => {
  if (!isInstalled("rsync"))
    throw fieldError(
      "unsupported",
      "rsync",
      "it is not installed on a node",
      `Install it: ${installCommand(["rsync"])}`,
    );
};

/** Why some files are missing, or "". Files that have vanished meanwhile don't count. */
const problemOf = ({ code, errors }: Result): string => {
  if (code === 0 || code === FILES_VANISHED) return "";
  if (code === SOME_FILES_FAILED) return errors;
  throw new TswarmError("internal", errors);
};

const PIECE_BYTES = 1 << 20;

/** All pieces share one buffer. With a new one for each, the agent would spend most of its time on collecting garbage. */
const sendPipe = (fd: number, link: Link): Socket => {
  const buffer = Buffer.allocUnsafe(PIECE_BYTES);
  const callback = (length: number): boolean => {
    link.send(buffer.subarray(0, length)).then(
      () => socket.resume(),
      (error) => socket.destroy(error),
    );
    return false;
  };
  const socket = new Socket({ fd, readable: true, writable: false, onread: { buffer, callback } });
  return socket.on("end", () => link.end?.()).resume();
};

const runRsync = async (
  args: readonly string[],
  env: readonly string[],
  link: Link,
  isDaemon: boolean,
): Promise<Result> => {
  requireRsync();
  link.signal.throwIfAborted();
  const [input, output, stderr] = openPairs(widePipe, widePipe, pipe);
  const toRsync = new Socket({ fd: input[1], readable: false, writable: true });
  // If rsync no longer reads, its exit code says why.
  toRsync.on("error", () => {});
  const fromRsync = sendPipe(output[0], link);
  const sending = once(fromRsync, "close");
  const text = readPipe(stderr[0]);
  try {
    const fds = isDaemon
      ? [input[0], output[1], stderr[1]]
      : (["null", "null", stderr[1], input[0], output[1]] as const);
    const child = spawnAndClose(["rsync", ...args], fds, [...PROGRAM_ENV, ...env]);
    // rsync ends when its input does. That keeps a partial file, but it may also hang in a system call.
    const stop = (): void => {
      toRsync.destroy();
      const timer = setTimeout(() => killGroup(child), STOP_MS);
      void child.exit.then(() => clearTimeout(timer));
    };
    link.signal.addEventListener("abort", stop, { once: true });
    link.pipeTo(toRsync);
    const [code] = await Promise.all([child.exit.finally(() => toRsync.destroy()), sending]);
    link.signal.removeEventListener("abort", stop);
    link.signal.throwIfAborted();
    const errors = cleanMessage(await text) || `rsync has ended with exit code ${code}`;
    // The daemon's refusals have the exit code of a connection that ends before its greeting.
    const isCutOff = !isDaemon && DISCONNECTED.includes(code) && !errors.includes("@ERROR");
    if (isCutOff || SIGNALS.includes(code) || code === TIMED_OUT)
      throw new TswarmError("unavailable", `rsync was interrupted: ${errors}`);
    return { code, errors };
  } finally {
    toRsync.destroy();
    fromRsync.destroy();
  }
};

/** The receiver reports what goes wrong on this side too. */
export const sendFolder = async (folder: string, runDir: string, link: Link): Promise<void> => {
  const config = join(runDir, "rsyncd.conf");
  writeFileDurably(config, DAEMON_CONFIG);
  await runRsync(["--server", "--daemon", `--config=${config}`, "."], [`VOLUME_FOLDER=${folder}`], link, true);
};

/**
 * Returns why some files are missing, or "". Files that have vanished meanwhile don't count.
 * @param kept a file at the top of the folder that is neither copied nor deleted
 */
export const receiveFolder = async (folder: string, kept: string, link: Link): Promise<string> => {
  const args = [...FLAGS, `--exclude=/${kept}`, `--rsh=${TRANSPORT}`, "source::volume/", `${folder}/`];
  return problemOf(await runRsync(args, [], link, false));
};

/** Makes a folder equal to another one of this node. Returns like `receiveFolder`. @param linked its files are linked if they are the same */
export const copyFolder = async (from: string, to: string, signal: AbortSignal, linked?: string): Promise<string> => {
  requireRsync();
  // With --inplace, rsync would write through hard links that the source no longer has.
  const argv = asBackgroundJob("KILL", [
    "rsync",
    ...EXACT,
    ...(linked ? [`--link-dest=${linked}`] : []),
    `${from}/`,
    `${to}/`,
  ]);
  const { code, stderr } = await captureProgram(argv, { signal });
  signal.throwIfAborted();
  return problemOf({ code, errors: cleanMessage(stderr) || `rsync has ended with exit code ${code}` });
};

/** The times of files come from a coarse clock, and some filesystems round them. */
const MARGIN_MS = 2_000;
const FIND_LIMIT_MS = 3_600_000;

/**
 * rsync skips files whose size and time are the same. But a file can change after it was read and keep its time: within one
 * tick of the clock, or through a mapped page that is dirty already. So the files of a copy that have changed since its last pass
 * began (ms) are marked, and the next pass reads them again.
 * @param how "delete" frees their space, for a pass that copies them whole anyway
 */
export const distrustChangedFiles = (
  copy: string,
  since: number | undefined,
  how: "mark" | "delete",
): Promise<void> => {
  const recent = since === undefined ? [] : ["-newermt", `@${Math.floor((since - MARGIN_MS) / 1_000)}`];
  const action = how === "delete" ? ["-delete"] : ["-exec", "touch", "--no-dereference", "--date=@1", "{}", "+"];
  return runProgram("failed to examine the copy", ["find", copy, "-type", "f", ...recent, ...action], FIND_LIMIT_MS);
};
