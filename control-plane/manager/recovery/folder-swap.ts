// Replaces the log's folder. A crash at any point leaves either the old log or the new one, complete.
//
//   raft        the live log
//   raft.part   the new log while it is being written
//   raft.next   the complete new log, which becomes `raft`
//
// Node has no call that exchanges two folders atomically, so there is a moment without `raft`. After a crash at that
// moment, `raft.next` becomes `raft`. If both exist, the old log was not replaced yet and stays in use.

import { existsSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { syncFolder } from "#base/node/files.ts";

export const liveFolder = (dataDir: string): string => join(dataDir, "raft");
export const unfinishedFolder = (dataDir: string): string => join(dataDir, "raft.part");
const nextFolder = (dataDir: string): string => join(dataDir, "raft.next");

const rename = (dataDir: string, from: string, to: string): void => {
  renameSync(from, to);
  syncFolder(dataDir);
};

/** Completes or undoes a replacement that was interrupted by a crash. Must be called before the log is opened. */
export const finishFolderSwap = (dataDir: string): void => {
  const next = nextFolder(dataDir);
  if (existsSync(next) && !existsSync(liveFolder(dataDir))) rename(dataDir, next, liveFolder(dataDir));
  for (const left of [next, unfinishedFolder(dataDir)]) rmSync(left, { recursive: true, force: true });
};

/** Makes the unfinished folder, which must be synced, the live log. Renames the old log, if there is one, to `kept`. */
export const installFolder = (dataDir: string, kept: string): void => {
  const live = liveFolder(dataDir);
  rename(dataDir, unfinishedFolder(dataDir), nextFolder(dataDir));
  if (existsSync(live)) rename(dataDir, live, join(dataDir, kept));
  rename(dataDir, nextFolder(dataDir), live);
};
