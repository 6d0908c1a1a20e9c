// Recovers a manager whose quorum is permanently lost: it continues from its own log as the only manager.

import { join } from "node:path";
import { fieldError, TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import { writeFileDurably } from "#base/node/files.ts";
import {
  finishFolderSwap,
  installFolder,
  liveFolder,
  unfinishedFolder,
} from "#control-plane/manager/recovery/folder-swap.ts";
import { applyWithoutLog, becomeOnlyManager, INDEX_GAP } from "#control-plane/manager/recovery/only-manager.ts";
import { replay } from "#control-plane/manager/recovery/replay.ts";
import type { WriteContext } from "#control-plane/state/types.ts";
import { hasMemberFile } from "#control-plane/store/log/etcd/member-file.ts";
import { createMemberFromSnapshot, SEGMENT_BYTES } from "#control-plane/store/log/raft/fresh-member.ts";
import { hasKeyFile } from "#control-plane/store/log/raft/key-file.ts";
import type { DataKeys } from "#control-plane/store/log/raft/keys.ts";
import { openMemberFiles, readRaftIdentity } from "#control-plane/store/log/raft/member-files.ts";
import { nodeDisk } from "#control-plane/store/log/raft/node-disk.ts";
import { noLogToRecover } from "#proto/model/datastore.ts";
import { nodeName } from "#proto/model/object-names.ts";

/**
 * The recovered member gets a new raft id, so that it ignores messages of former members, which are addressed to the
 * old id. They may have added members that this log does not know. The gap leaves enough ids for those.
 */
export const RAFT_ID_GAP = 1_000;

export type RecoverOptions = {
  readonly dataDir: string;
  readonly clusterId: string;
  readonly nodeId: string;
  /** The address (host:port) of this node's manager. */
  readonly advertise: string;
  /** Opens the data keys of a log folder. */
  readonly keysOf: (dir: string) => DataKeys;
  readonly context: WriteContext;
  readonly logger: Logger;
};

export type Recovered = {
  /** Names of the former managers. */
  readonly without: readonly string[];
  /** Path of the folder with the old log. */
  readonly kept: string;
  /** Index of the last entry that was recovered. */
  readonly index: number;
};

/** Copies the key file, so that the same keys unlock the new log. */
const copyKeys = (from: string, to: string): void => {
  nodeDisk.makeDirectory(to);
  if (hasKeyFile(nodeDisk, from)) writeFileDurably(join(to, "keys"), nodeDisk.read(join(from, "keys")));
};

export const folderTimestamp = (now: number): string => new Date(now).toISOString().replace(/[-:.]/g, "");

/**
 * Replaces the manager's log by one with the same state in which it is the only member. The manager must be stopped.
 * Throws `not_found` when there is no log, and `conflict` when another process uses it or it does not contain the
 * cluster yet.
 */
export const recoverLog = async (options: RecoverOptions): Promise<Recovered> => {
  const { dataDir, clusterId, nodeId, advertise, keysOf, context, logger } = options;
  finishFolderSwap(dataDir);
  const dir = liveFolder(dataDir);
  if (hasMemberFile(dir)) throw noLogToRecover();
  const identity = readRaftIdentity(dir);
  if (identity === null)
    throw new TswarmError("not_found", `there is no log in ${dir}: this node was never part of the quorum`);
  const keys = keysOf(dir);
  const files = await openMemberFiles({
    dir,
    disk: nodeDisk,
    logger,
    segmentBytes: SEGMENT_BYTES,
    keys,
    clusterId,
    initialMembers: null,
    raftId: identity.raftId,
  });
  try {
    await files.wal.close();
    const { state, index, term, raftIds } = await replay(nodeDisk, files);
    if (state.cluster() === undefined)
      throw fieldError(
        "conflict",
        "cluster",
        "this manager's log does not contain it yet",
        "Recover on another manager",
      );
    const others = applyWithoutLog(state, index + INDEX_GAP, context, (tx) => becomeOnlyManager(tx, nodeId));
    const fresh = unfinishedFolder(dataDir);
    copyKeys(dir, fresh);
    await createMemberFromSnapshot({
      dir: fresh,
      logger,
      keys,
      clusterId,
      self: { raftId: Math.max(...raftIds) + RAFT_ID_GAP, nodeId, addr: advertise },
      index: index + INDEX_GAP,
      term: term + 1,
      removed: [...raftIds],
      chunks: state.snapshot(),
    });
    const kept = `raft.before-recover-${folderTimestamp(context.now)}`;
    files.unlock();
    installFolder(dataDir, kept);
    const without = others.map((n) => nodeName(n));
    return { without, kept: join(dataDir, kept), index };
  } catch (error) {
    files.unlock();
    throw error;
  }
};
