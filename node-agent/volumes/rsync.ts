// Copies folders with rsync. Between two nodes, the two programs speak its daemon protocol, which the agents pass on.

import { Socket } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import { fieldError, TswarmError } from "#base/errors.ts";
import { openPairs, pipe } from "#base/linux/descriptors.ts";
import { asBackgroundJob, captureProgram, cleanMessage, killGroup, readPipe, runProgram } from "#base/linux/program.ts";
import { isInstalled, PROGRAM_ENV, spawnAndClose } from "#base/linux/spawn.ts";
import { writeFileDurably } from "#base/node/files.ts";

/** The connection to the other node's rsync. */
export type Link = {
  readonly input: AsyncIterable<Uint8Array>;
  /** Resolves when more can be sent. */
  send(data: Buffer): Promise<void>;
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
const SIGNALS = [19, 20, 137, 143];

const STOP_MS = 2_000;

type Result = { readonly code: number; readonly errors: string };

const requireRsync = (): void => {
  if (!isInstalled("rsync"))
    throw fieldError("unsupported", "rsync", "it is not installed on a node", "Install it: apt-get install rsync");
};

/** Why some files are missing, or "". Files that have vanished meanwhile don't count. */
const problemOf = ({ code, errors }: Result): string => {
  if (code === 0 || code === FILES_VANISHED) return "";
  if (code === SOME_FILES_FAILED) return errors;
  throw new TswarmError("internal", errors);
};

const runRsync = async (
  args: readonly string[],
  env: readonly string[],
  link: Link,
  isDaemon: boolean,
): Promise<Result> => {
  requireRsync();
  link.signal.throwIfAborted();
  const [input, output, errors] = openPairs(pipe, pipe, pipe);
  const toRsync = new Socket({ fd: input[1], readable: false, writable: true });
  const fromRsync = new Socket({ fd: output[0], readable: true, writable: false });
  const text = readPipe(errors[0]);
  try {
    const fds = isDaemon
      ? [input[0], output[1], errors[1]]
      : (["null", "null", errors[1], input[0], output[1]] as const);
    const child = spawnAndClose(["rsync", ...args], fds, [...PROGRAM_ENV, ...env]);
    // rsync ends when its input does. That keeps a partial file, but it may also hang in a system call.
    const stop = (): void => {
      toRsync.destroy();
      const timer = setTimeout(() => killGroup(child), STOP_MS);
      void child.exit.then(() => clearTimeout(timer));
    };
    link.signal.addEventListener("abort", stop, { once: true });
    // If rsync no longer reads, its exit code says why.
    pipeline(link.input, toRsync).catch(() => {});
    const sending = (async () => {
      for await (const data of fromRsync) await link.send(data);
    })();
    const [code] = await Promise.all([child.exit.finally(() => toRsync.destroy()), sending]);
    link.signal.removeEventListener("abort", stop);
    link.signal.throwIfAborted();
    if (SIGNALS.includes(code) || code === TIMED_OUT)
      throw new TswarmError("unavailable", `rsync was interrupted, with exit code ${code}`);
    return { code, errors: cleanMessage(await text) || `rsync has ended with exit code ${code}` };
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

/** Makes a folder equal to another one of this node. Returns like `receiveFolder`. */
export const copyFolder = async (from: string, to: string, signal: AbortSignal): Promise<string> => {
  requireRsync();
  // With --inplace, rsync would write through hard links that the source no longer has.
  const argv = asBackgroundJob("KILL", ["rsync", ...EXACT, `${from}/`, `${to}/`]);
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
