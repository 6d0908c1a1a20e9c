// `cluster restore --repository`: what happens to the volumes and nodes of the restored state.

import { fieldError } from "#base/errors.ts";
import { someOf } from "#base/text/some-of.ts";
import { removeNode } from "#control-plane/operations/nodes/nodes.ts";
import { isPresent } from "#control-plane/scheduler/filters.ts";
import type { Tx, WriteContext } from "#control-plane/state/types.ts";
import { allCopies, currentCopies, servicesWith } from "#control-plane/volumes/copies.ts";
import { type BackupSnapshot, RestorePhase, VolumeRestore } from "#proto/gen/types.ts";
import { BY_TIME, isUnfinished, STATE_SERIES } from "#proto/model/backup.ts";
import { isLost, isManager } from "#proto/model/node.ts";
import { isGlobal } from "#proto/model/service.ts";
import { replacing, snapshotById, snapshotsUntil } from "./begin.ts";
import { snapshotsOfData, volumeSnapshot } from "./choose-snapshot.ts";
import { replicasOn } from "./followers.ts";
import { waitingAgain } from "./phases.ts";
import { isOfOtherSuccessor } from "./successors.ts";

const MOST_NAMED = 8;
/** Also for a node that was down at the time of the backup. */
const RETURN_MS = 30_000;

/** The snapshot with the state to restore. @param ref an id, `BY_TIME` for the latest until `until`, or empty for the latest */
export const stateSnapshot = (all: readonly BackupSnapshot[], ref: string, until = 0): BackupSnapshot => {
  const states = all.filter(({ series }) => series === STATE_SERIES);
  if (states.length === 0)
    throw fieldError(
      "not_found",
      "repository",
      "it has no backup of a cluster's state",
      "Create a new cluster with this repository, and use `tsctl volume restore --snapshot` for each volume",
    );
  const text = ({ id, at, node }: BackupSnapshot): string => `${id} (${node}, ${new Date(at).toISOString()})`;
  if (ref !== "" && ref !== "latest" && ref !== BY_TIME)
    return snapshotById(states, ref, `Choose one of these: ${someOf(states.toReversed().map(text), MOST_NAMED)}`);
  const candidates = ref === BY_TIME ? snapshotsUntil(states, until) : states;
  const latest = [...new Map(candidates.map((snapshot) => [snapshot.clusterId, snapshot])).values()];
  if (new Set(states.map(({ clusterId }) => clusterId)).size === 1) return latest[0]!;
  const reason = `it has the states of several clusters: ${someOf(latest.map(text), MOST_NAMED)}`;
  throw fieldError("conflict", "repository", reason, "Choose one with --snapshot");
};

/** For a state that may be older than what the nodes have done. Restores go on only if tasks must wait for them, or avoid a copy. */
export const restartRestores = (tx: Tx): void => {
  for (const restore of [...tx.all("restore")])
    if (restore.isRecovery && isUnfinished(restore)) tx.put("restore", waitingAgain(restore));
    else if (restore.phase !== RestorePhase.RESTORE_CLEANING) tx.delete("restore", restore.id);
};

/**
 * Plans a restore for each volume that has a snapshot. Volumes of services that have none get one too, so that their tasks don't
 * begin empty unasked. Must be called before the new manager is registered.
 */
export const planRecovery = (tx: Tx, ctx: WriteContext, snapshots: readonly BackupSnapshot[], at?: number): void => {
  const own = snapshots.filter(
    (snapshot) => snapshot.clusterId === tx.cluster()!.id && !isOfOtherSuccessor(tx, snapshot),
  );
  const byVolume = Map.groupBy(own, ({ volume }) => volume);
  const earlier = [...tx.all("restore")].filter(isUnfinished);
  const needed = new Map([...earlier, ...currentCopies(tx, () => true)].map((each) => [each.series, each]));
  for (const { id } of earlier) tx.delete("restore", id);
  for (const [series, each] of needed) {
    const createdAt = "record" in each ? each.record.createdAt : 0;
    const saved = snapshotsOfData(byVolume.get(each.volume) ?? [], series, createdAt, (other) => needed.has(other));
    const snapshot = volumeSnapshot(saved, at, tx.get("backup", series));
    if (snapshot === undefined && servicesWith(tx, each).every(({ spec }) => isGlobal(spec))) continue;
    const id = ctx.newId();
    const currentId = "node" in each ? each.node.id : "";
    const old = allCopies(tx, [each.volume]).filter((copy) => copy.series === series && copy.node.id !== currentId);
    const restore = VolumeRestore.fromPartial({
      ...{ id, volume: each.volume, series, owners: [...each.owners], ...replacing(id, old) },
      ...{ snapshot: snapshot?.id ?? "", bytes: snapshot?.bytes ?? 0, holdsTasks: true, isRecovery: true },
      followers: "followers" in each ? each.followers : replicasOn(tx, each, [currentId]),
      snapshotAt: (snapshot ?? saved[0])?.at,
      phase: RestorePhase.RESTORE_WAITING,
    });
    tx.put("restore", restore);
  }
  for (const node of [...tx.all("node")]) tx.put("node", { ...node, missingSince: ctx.now });
};

/**
 * Otherwise their tasks would wait for them: the leader does not believe that most of its hosts are lost. Returns when the next
 * one may be removed (ms).
 */
export const removeLostNodes = (tx: Tx, ctx: WriteContext): number => {
  let next = Number.POSITIVE_INFINITY;
  const nodes = [...tx.all("node")];
  const taken = new Set(nodes.filter(isPresent).map(({ status }) => status?.addr));
  for (const node of nodes) {
    // If a new node has its address, that one answers.
    const answers = node.status?.silence?.hostAnswers && !taken.has(node.status.addr);
    if (node.missingSince === undefined || !isLost(node) || answers || isManager(node)) continue;
    const at = node.missingSince + RETURN_MS;
    if (at <= ctx.now) removeNode(tx, ctx, { ref: node.id, force: true, members: [] });
    else next = Math.min(next, at);
  }
  return next;
};
