// Rotates a container's log. conmon's own --log-size-max would delete the old file, and does not notice a rotation. So the agent renames the files and
// makes conmon open a new one. No output is lost, because conmon writes to the renamed file until then.
//
// Somebody may delete, move or replace the file, for example with logrotate or `sed -i`. conmon would write to the old
// one forever, so it must open a new one then too.
import { type FSWatcher, type Stats, statSync, watch } from "node:fs";
import { appendFile, rename, rm, stat } from "node:fs/promises";
import { dirname } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { createLatch } from "#base/latch.ts";
import { unlessMissing } from "#base/node/files.ts";

export type RotateOptions = {
  readonly path: string;
  readonly maxBytes: number;
  /** The maximum number of files, including the current one. */
  readonly files: number;
  /** Makes the writer create `path`, which replaces an existing file. The folder must exist. */
  readonly reopen: () => Promise<void>;
  /** Whether the writer has this file open. */
  readonly isOpen: (file: Stats) => boolean;
  readonly onError: (error: unknown) => void;
};
export type Rotation = {
  /** How much the log has grown, up to the last check. */
  writtenBytes(): number;
  close(): void;
  /** Closes it after the writer has ended, which may have been too early to create the new file. Never rejects. */
  finish(): Promise<void>;
};

/** The range of the time between two checks of the size. A log without new output is not checked. */
const PAUSE_MS = { least: 10, most: 1_000 } as const;
/** conmon writes no faster than this. */
const MAX_BYTES_PER_MS = 1e6;

export const ignoreMissing = (error: NodeJS.ErrnoException): undefined => {
  if (error.code !== "ENOENT") throw error;
};

const statIfExists = (path: string): Promise<Stats | undefined> => stat(path).catch(ignoreMissing);
const renameIfExists = (from: string, to: string): Promise<void> => rename(from, to).catch(ignoreMissing);

/**
 * Renames path to path.1, path.1 to path.2 and so on, which replaces the oldest file. Then makes the writer reopen
 * `path`.
 */
export const rotate = async ({
  path,
  files,
  reopen,
}: Pick<RotateOptions, "path" | "files" | "reopen">): Promise<void> => {
  for (let n = files - 1; n > 1; n--) await renameIfExists(`${path}.${n - 1}`, `${path}.${n}`);
  await renameIfExists(path, `${path}.1`);
  await reopen();
  // The writer needs the old file until it has opened the new one.
  if (files === 1) await rm(`${path}.1`, { force: true });
};

/** A fast writer makes files larger than their limit. Then fewer of them are kept, but always the newest. */
const removeSurplus = async ({ path, files, maxBytes }: RotateOptions): Promise<void> => {
  let bytes = 0;
  for (let n = 1; n < files; n++) {
    const isSurplus = bytes >= (files - 1) * maxBytes;
    bytes += (await statIfExists(`${path}.${n}`))?.size ?? 0;
    if (isSurplus && bytes > files * maxBytes) await rm(`${path}.${n}`, { force: true });
  }
};

/** How long the next check can wait: until the file is full at its present rate, or the log has twice its limit at any rate. */
export const pauseMs = (
  { maxBytes, files }: Pick<RotateOptions, "maxBytes" | "files">,
  size: number,
  bytesPerMs: number,
): number => {
  const room = Math.max(0, maxBytes - size);
  const safeMs = Math.min((room + 1) / bytesPerMs, (room + files * maxBytes) / MAX_BYTES_PER_MS);
  return Math.min(Math.max(safeMs, PAUSE_MS.least), PAUSE_MS.most);
};

/**
 * Watches a log with inotify and rotates it when it is larger than `maxBytes`, or not the writer's file. Checks it once
 * at the start.
 */
export const startLogRotation = (options: RotateOptions): Rotation => {
  const { path, maxBytes, reopen, isOpen, onError } = options;
  const closed = createLatch();
  /** The writer's file at the last check, if it is known. */
  let known: { readonly inode: number; readonly size: number; readonly at: number } | undefined;
  let writtenBytes = 0;
  let bytesPerMs = 0;
  /** When the writer was asked for a new file, if no check has seen that yet. */
  let askedAt: number | undefined;

  /** Returns whether the writer has the file at the path. */
  const check = async (): Promise<boolean> => {
    // Synchronous, because a trip to the thread pool would be most of the cost of a check.
    const file = statSync(path, { throwIfNoEntry: false });
    const now = performance.now();
    // The writer may have closed its new file already, if it is about to end.
    if (file && (file.ino === known?.inode || askedAt !== undefined || isOpen(file))) {
      // What an earlier agent has left is no growth.
      const before = known ?? { size: askedAt === undefined ? file.size : 0, at: askedAt ?? 0 };
      const grown = Math.max(0, file.size - before.size);
      writtenBytes += grown;
      bytesPerMs = grown / (now - before.at);
      known = { inode: file.ino, size: file.size, at: now };
      askedAt = undefined;
      if (file.size <= maxBytes) return true;
    }
    // A second request, right after conmon has followed the first, would replace the new file.
    if (!file && askedAt !== undefined && now - askedAt < PAUSE_MS.most) return false;
    known = undefined;
    askedAt = now;
    if (file) await rotate(options).then(() => removeSurplus(options));
    else if (await statIfExists(dirname(path))) await reopen();
    return false;
  };

  /** Returns the pause before the next check. A log that grows is not watched, because it can have thousands of events a second. */
  const checkAndAwaitChange = async (): Promise<number> => {
    const changed = Promise.withResolvers<void>();
    let watcher: FSWatcher | undefined;
    const onChange = (): void => {
      watcher?.close();
      changed.resolve();
    };
    try {
      // Without a watch, for example if the host has no free inotify instance, the log is still checked.
      if (bytesPerMs === 0)
        watcher = unlessMissing(() => watch(path, { persistent: false }, onChange).on("error", onChange));
    } catch (error) {
      onError(error);
      return (await check()) ? PAUSE_MS.most : PAUSE_MS.least;
    }
    try {
      if (!(await check())) return Math.max(PAUSE_MS.least, performance.now() - (askedAt ?? 0));
      if (watcher) await closed.untilOpen(changed.promise);
      return pauseMs(options, known!.size, bytesPerMs);
    } finally {
      watcher?.close();
    }
  };

  const run = async (): Promise<void> => {
    while (!closed.isOpen()) {
      const ms = await checkAndAwaitChange().catch((error) => {
        onError(error);
        return PAUSE_MS.most;
      });
      // The checks of all logs share few turns of the event loop.
      const end = Math.round((performance.now() + Math.min(ms, PAUSE_MS.most)) / PAUSE_MS.least) * PAUSE_MS.least;
      await closed.untilOpen(sleep(Math.max(1, Math.ceil(end - performance.now())), undefined, { ref: false }));
    }
  };
  const ended = run();
  const finish = async (): Promise<void> => {
    closed.open();
    await ended;
    // The mode is that of conmon's files.
    if (askedAt !== undefined) await appendFile(path, "", { mode: 0o640 }).catch(ignoreMissing).catch(onError);
  };
  return { writtenBytes: () => writtenBytes, close: closed.open, finish };
};
