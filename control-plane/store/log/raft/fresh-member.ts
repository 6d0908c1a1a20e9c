// Creates the folder of a member that starts from a given state: the only member of a cluster after a recovery or
// restore.
import path from "node:path";
import type { Logger } from "#base/log.ts";
import type { DataKeys } from "#control-plane/store/log/raft/keys.ts";
import { nodeDisk } from "#control-plane/store/log/raft/node-disk.ts";
import { encodePeers, type Peer } from "#control-plane/store/log/raft/peers.ts";
import { writeSnapshot } from "#control-plane/store/log/raft/snapshot-file.ts";
import { openWal } from "#control-plane/store/log/raft/wal.ts";
import type { SnapshotMeta } from "#control-plane/store/log/raft-algorithm/types.ts";

/** Size of the first segment of the new log. It holds only a few records; the manager creates larger ones. */
export const SEGMENT_BYTES = 64 << 10;

export type FreshMemberOptions = {
  /** An empty or missing folder. */
  readonly dir: string;
  readonly logger: Logger;
  readonly keys: DataKeys;
  readonly clusterId: string;
  readonly self: Peer;
  /** Index and term of the snapshot. */
  readonly index: number;
  readonly term: number;
  /** Raft ids of all former members. Their messages are ignored. */
  readonly removed: readonly number[];
  /** The state, in the form of `StateMachine.snapshot`. */
  readonly chunks: Iterable<Uint8Array>;
};

/** When this resolves, the folder's contents are on disk. The caller syncs the parent folder. */
export const createMemberFromSnapshot = async (options: FreshMemberOptions): Promise<void> => {
  const { dir, logger, keys, clusterId, self, index, term, removed, chunks } = options;
  const snapDir = path.join(dir, "snap");
  nodeDisk.makeDirectory(dir);
  nodeDisk.makeDirectory(snapDir);
  const conf = { voters: [self.raftId], learners: [], removed: [...removed].sort((a, b) => a - b) };
  const meta: SnapshotMeta = { index, term, conf };
  const peers = encodePeers([self]);
  await writeSnapshot(nodeDisk, snapDir, { clusterId, meta, peers }, chunks, keys);
  const { raftId } = self;
  const { wal } = await openWal(
    { dir: path.join(dir, "wal"), disk: nodeDisk, segmentBytes: SEGMENT_BYTES, logger, keys },
    { raftId, clusterId },
  );
  wal.append([
    { kind: "snapshot", index, term, reset: true },
    { kind: "hard-state", hardState: { term, vote: 0, commit: index } },
    { kind: "peers", data: peers },
  ]);
  await wal.sync();
  await wal.close();
  nodeDisk.syncDirectory(dir);
};
