// Opens a member's folder (`lock`, `wal/`, `snap/`) and builds the state from which the raft core restarts.
import path from "node:path";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import type { Disk } from "#control-plane/store/log/raft/disk.ts";
import type { DataKeys } from "#control-plane/store/log/raft/keys.ts";
import { nodeDisk } from "#control-plane/store/log/raft/node-disk.ts";
import { decodePeers, encodePeer, encodePeers, type Peer } from "#control-plane/store/log/raft/peers.ts";
import { checkSnapshot, listSnapshots } from "#control-plane/store/log/raft/snapshot-file.ts";
import type { SnapshotHeader } from "#control-plane/store/log/raft/snapshot-stream.ts";
import { entryRecords, openWal, type Wal } from "#control-plane/store/log/raft/wal.ts";
import { readWalHeader, type WalContents } from "#control-plane/store/log/raft/wal-read.ts";
import { encodeConfChange } from "#control-plane/store/log/raft-algorithm/conf-change.ts";
import type { Entry, HardState, Restart } from "#control-plane/store/log/raft-algorithm/types.ts";

/**
 * How a new member starts. "bootstrap": with the first members of a new cluster, including this one. "join": with the
 * members that the leader returned to the join request.
 */
export type InitialMembers =
  | { readonly kind: "bootstrap"; readonly members: readonly Peer[] }
  | { readonly kind: "join"; readonly peers: readonly Peer[] };

/** The open files of a member, and the state from which its core restarts. */
export type MemberFiles = {
  readonly raftId: number;
  readonly clusterId: string;
  readonly peers: readonly Peer[];
  readonly restart: Restart;
  readonly snapshot: { readonly file: string; readonly header: SnapshotHeader } | null;
  readonly wal: Wal;
  readonly snapDir: string;
  readonly keys: DataKeys;
  /** Releases the folder for other processes. */
  readonly unlock: () => void;
};

export type OpenMemberOptions = {
  readonly dir: string;
  readonly disk: Disk;
  readonly logger: Logger;
  readonly segmentBytes: number;
  readonly keys: DataKeys;
  /** The ids for a new folder. An existing one must have the same ids. */
  readonly raftId: number;
  readonly clusterId: string;
  readonly initialMembers: InitialMembers | null;
};

/**
 * Locks and opens the folder of a member, or sets up a new one. Throws `conflict` when another process uses the folder
 * or it belongs to another member, `not_found` when it is new and `beginning` is null, and `internal` when data is
 * damaged or missing.
 */
export const openMemberFiles = async (options: OpenMemberOptions): Promise<MemberFiles> => {
  const { dir, disk, logger, keys } = options;
  const snapDir = path.join(dir, "snap");
  disk.makeDirectory(snapDir);
  const unlock = disk.lock(dir);
  try {
    for (const name of disk.list(snapDir)) if (name.endsWith(".tmp")) disk.remove(path.join(snapDir, name));
    const { raftId, clusterId } = options;
    const initial = options.initialMembers;
    const walOptions = { dir: path.join(dir, "wal"), disk, segmentBytes: options.segmentBytes, logger, keys };
    const { wal, contents } = await openWal(walOptions, initial === null ? null : { raftId, clusterId });
    try {
      const { header } = contents;
      const own = { raftId, clusterId, snapDir, keys, unlock };
      if (header !== null && (header.raftId !== raftId || header.clusterId !== clusterId)) {
        const found = `${header.raftId} of cluster ${header.clusterId}`;
        throw new TswarmError("conflict", `${dir} belongs to member ${found}, not ${raftId} of ${clusterId}`);
      }
      // The folder is new, or an earlier start was interrupted while it wrote the first records.
      if (contents.peers === null || (initial?.kind === "bootstrap" && isInterruptedSetup(contents))) {
        if (initial === null) throw new TswarmError("not_found", `the setup of ${dir} was never completed`);
        return { ...(await initialize(wal, options)), ...own, wal };
      }
      const snapshot = await newestSnapshot(disk, snapDir, logger, keys);
      const restart = buildRestart(dir, contents, snapshot?.header ?? null);
      if (snapshot !== null && !logReachesSnapshot(contents, snapshot.header)) {
        await restartLogAfterSnapshot(wal, snapshot.header, restart);
        return { ...own, peers: decodePeers(snapshot.header.peers), restart, snapshot, wal };
      }
      return { ...own, peers: decodePeers(contents.peers), restart, snapshot, wal };
    } catch (error) {
      wal.abandon();
      throw error;
    }
  } catch (error) {
    unlock();
    throw error;
  }
};

/** The member and cluster that the folder belongs to, and whether it is encrypted; null when it holds no log. */
export const readRaftIdentity = (
  dir: string,
): { readonly raftId: number; readonly clusterId: string; readonly encrypted: boolean } | null => {
  const walDir = path.join(dir, "wal");
  nodeDisk.makeDirectory(walDir);
  const header = readWalHeader(nodeDisk, walDir);
  return header === null
    ? null
    : { raftId: header.raftId, clusterId: header.clusterId, encrypted: header.key !== null };
};

const initialize = async (
  wal: Wal,
  options: OpenMemberOptions,
): Promise<Pick<MemberFiles, "peers" | "restart" | "snapshot">> => {
  const initial = options.initialMembers!;
  const first = initial.kind === "bootstrap" ? [...initial.members].sort((a, b) => a.raftId - b.raftId) : [];
  if (initial.kind === "bootstrap" && !first.some((p) => p.raftId === options.raftId)) {
    throw new TswarmError("invalid", `member ${options.raftId} is not among the first members`);
  }
  // All first members begin with the same committed entries of term 1, which add them. So later members learn them from
  // the log.
  const entries: Entry[] = first.map((peer, i) => ({
    term: 1,
    index: i + 1,
    type: "conf",
    data: encodeConfChange({ kind: "add-voter", id: peer.raftId, context: encodePeer(peer) }),
  }));
  const hardState: HardState | null = first.length > 0 ? { term: 1, vote: 0, commit: entries.length } : null;
  const peers = initial.kind === "bootstrap" ? first : initial.peers;
  wal.append([
    ...entryRecords(entries),
    ...(hardState === null ? [] : [{ kind: "hard-state", hardState } as const]),
    // Written last: if this record is complete, so are the ones before it.
    { kind: "peers", data: encodePeers(peers) },
  ]);
  await wal.sync();
  return { peers, restart: { hardState, snapshot: null, entries }, snapshot: null };
};

const newestSnapshot = async (
  disk: Disk,
  dir: string,
  logger: Logger,
  keys: DataKeys,
): Promise<MemberFiles["snapshot"]> => {
  for (const file of listSnapshots(disk, dir)) {
    try {
      return { file, header: await checkSnapshot(disk, file, keys) };
    } catch (error) {
      if (error instanceof TswarmError && error.code === "unsupported") throw error;
      logger.error("skipped a damaged snapshot", { file, error });
    }
  }
  return null;
};

/**
 * Combines the newest snapshot with the log entries after it. If the log does not contain the snapshot's last entry,
 * the snapshot was received from another member and replaces the log.
 */
const buildRestart = (dir: string, contents: WalContents, header: SnapshotHeader | null): Restart => {
  const { entries, hardState } = contents;
  const base = header?.meta.index ?? 0;
  const first = entries[0]?.index ?? base + 1;
  const needed = Math.max(contents.snapshot?.index ?? 0, first - 1);
  if (base < needed && (entries.at(-1)?.index ?? 0) !== 0 && first > base + 1) {
    throw new TswarmError(
      "internal",
      `${dir}: entries ${base + 1} to ${first - 1} are in no snapshot and not in the log`,
    );
  }
  if (entries.length === 0 && base < needed) {
    throw new TswarmError("internal", `${dir}: the snapshot of index ${needed} is missing or damaged`);
  }
  const atBase = entries[base - first];
  const follows = header === null || first === base + 1 || atBase?.term === header.meta.term;
  return {
    hardState: atLeastSnapshotTerm(header, hardState),
    snapshot: header?.meta ?? null,
    entries: follows ? entries.slice(base + 1 - first) : [],
  };
};

/** Whether the log has the peers of the first batch, but not the entries and hard state that were written with them. */
const isInterruptedSetup = ({ entries, snapshot, hardState }: WalContents): boolean =>
  entries.length === 0 && snapshot === null && hardState === null;

/**
 * Whether the log contains the snapshot's last entry or begins right after it. The log's "snapshot" record is no proof
 * while there are entries: a new segment repeats it before older entries are dropped.
 */
const logReachesSnapshot = ({ entries, snapshot }: WalContents, { meta }: SnapshotHeader): boolean => {
  const first = entries[0]?.index;
  if (first === undefined) return snapshot !== null && snapshot.index >= meta.index;
  return first === meta.index + 1 || entries[meta.index - first]?.term === meta.term;
};

/**
 * Completes the installation of a received snapshot after a crash: the file has its final name, but the log has no
 * record yet that it restarts after this snapshot. Without the record, new entries would follow a gap or outdated
 * entries.
 */
const restartLogAfterSnapshot = async (
  wal: Wal,
  { meta, peers }: SnapshotHeader,
  { hardState }: Restart,
): Promise<void> => {
  wal.append([
    { kind: "snapshot", index: meta.index, term: meta.term, reset: true },
    { kind: "peers", data: peers },
    ...(hardState === null ? [] : [{ kind: "hard-state", hardState } as const]),
  ]);
  await wal.sync();
};

/** Raises the term to that of the snapshot: a crash right after a snapshot was received may leave an older term. */
const atLeastSnapshotTerm = (header: SnapshotHeader | null, hardState: HardState | null): HardState | null =>
  header === null || (hardState !== null && hardState.term >= header.meta.term)
    ? hardState
    : { term: header.meta.term, vote: 0, commit: header.meta.index };
