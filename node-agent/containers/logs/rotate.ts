// Rotates a container's log. conmon's own --log-size-max would delete the old file, so the agent renames the files and
// makes conmon open a new one. No output is lost, because conmon writes to the renamed file until then.
//
// Somebody may delete, move or replace the file, for example with logrotate or `sed -i`. conmon would write to the old
// one forever, so it must open a new one then too.
import { type Stats, watch } from "node:fs";
import { appendFile, rename, rm, stat } from "node:fs/promises";
import { dirname } from "node:path";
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
  close(): void;
  /** Closes it after the writer has ended, which may have been too early to create the new file. Never rejects. */
  finish(): Promise<void>;
};

/** The minimum time between two checks of the size. A log without new output is not checked. */
const CHECK_MS = 1000;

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

/**
 * Watches a log with inotify and rotates it when it is larger than `maxBytes`, or not the writer's file. Checks it once
 * at the start.
 */
export const startLogRotation = (options: RotateOptions): Rotation => {
  const { path, maxBytes, reopen, isOpen, onError } = options;
  let closed = false;
  let timer: NodeJS.Timeout | undefined;
  let watcher: { close(): void } | undefined;
  /** The inode of the writer's file, if it is known. */
  let inode: number | undefined;
  let checked = Promise.resolve();
  /** A rotation has taken the file away, and no check has seen the new one yet. */
  let awaitsFile = false;

  const check = async () => {
    timer = undefined;
    const file = await statIfExists(path);
    if (closed) return;
    if (file && (file.ino === inode || isOpen(file)) && file.size <= maxBytes) {
      inode = file.ino;
      awaitsFile = false;
      if (!watcher) startWatching();
      return;
    }
    awaitsFile = true;
    if (file) await rotate(options);
    else if (await statIfExists(dirname(path))) await reopen();
    // The watch follows the old file, so start a new one. If the writer has not created the new file yet, the next check
    // may ask again: conmon handles all requests that are waiting at once.
    inode = undefined;
    watcher?.close();
    watcher = undefined;
    if (!closed) startWatching();
  };
  const scheduleCheck = () => {
    timer ??= setTimeout(tryToCheck, CHECK_MS).unref();
  };
  const tryToCheck = () => {
    checked = check().catch((error) => {
      onError(error);
      // If the watch failed, for example because the host has no free inotify instance, only a timer triggers the next
      // check.
      if (!closed && !watcher) scheduleCheck();
    });
  };
  const startWatching = () => {
    watcher = unlessMissing(() => watch(path, { persistent: false }, scheduleCheck).on("error", onError)) ?? watcher;
    // The watch does not report what was written before it began.
    scheduleCheck();
  };
  const close = () => {
    closed = true;
    clearTimeout(timer);
    watcher?.close();
  };
  const finish = async () => {
    close();
    await checked;
    // The mode is that of conmon's files.
    if (awaitsFile) await appendFile(path, "", { mode: 0o640 }).catch(ignoreMissing).catch(onError);
  };
  tryToCheck();
  return { close, finish };
};
