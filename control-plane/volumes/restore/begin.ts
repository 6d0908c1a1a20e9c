// The requests of users: to restore a volume from a snapshot, and to cancel that.

import { fieldError } from "#base/errors.ts";
import { someOf } from "#base/text/some-of.ts";
import { resolveNode } from "#control-plane/operations/references.ts";
import { recordLosses } from "#control-plane/operations/volumes/volume-losses.ts";
import { movesOf } from "#control-plane/scheduler/moving-volumes.ts";
import { restoresOf } from "#control-plane/scheduler/saved-volumes.ts";
import { hasOneCopy } from "#control-plane/scheduler/volumes.ts";
import { volumeOn } from "#control-plane/state/node-volumes.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import {
  allCopies,
  type Copy,
  currentCopies,
  type Owned,
  servicesWith,
  taskFor,
} from "#control-plane/volumes/copies.ts";
import type { RestoreVolumeRequest } from "#proto/gen/control.ts";
import { type BackupSnapshot, type Node, RestorePhase, type Task, VolumeRestore } from "#proto/gen/types.ts";
import { BY_TIME, hasNoBackup, isUnfinished, keptName, seriesOf, seriesText } from "#proto/model/backup.ts";
import { volumesOn } from "#proto/model/data.ts";
import { withLoss } from "#proto/model/lost-data.ts";
import { isReady } from "#proto/model/node.ts";
import { nodeName, objectName } from "#proto/model/object-names.ts";
import { isGlobal } from "#proto/model/service.ts";
import { hasEnded } from "#proto/model/task.ts";
import { isVolumeName } from "#specs/container/mount-text.ts";
import { distinctReplicas, withFollowers } from "./followers.ts";
import { abandoned, failed, refuseUsers } from "./phases.ts";
import { requireNode } from "./placement.ts";
import { bereftOwners, bereftReplicas, isSuccessorFor, refuseSuccessor, UNKNOWN_NODE } from "./successors.ts";

const MOST_NAMED = 8;

/** Throws `not_found`. @param ref an id of restic, or at least its first four digits */
export const snapshotById = (snapshots: readonly BackupSnapshot[], ref: string, remedy: string): BackupSnapshot => {
  const [found, other] = snapshots.filter(({ id }) => ref.length >= 4 && id.startsWith(ref.slice(0, id.length)));
  if (found !== undefined && other === undefined) return found;
  if (found !== undefined) throw fieldError("invalid", "snapshot", `several ids begin with ${ref}`, remedy);
  throw fieldError("not_found", "snapshot", `the repository has no such snapshot: ${JSON.stringify(ref)}`, remedy);
};

/** @param here the copy on the node that the user has named */
const latestOf = (tx: ReadTx, name: string, all: readonly BackupSnapshot[], here: Copy | undefined): BackupSnapshot => {
  const latest = [...new Map(all.map((each) => [each.clusterId + each.series, each])).values()];
  const ofNode = latest.filter(({ series }) => series === here?.series);
  const isOfService = (snapshot: BackupSnapshot): boolean =>
    servicesWith(tx, { volume: name, owners: snapshot.owners }).some((service) =>
      snapshot.owners.some((owner) => owner.service === objectName(service)),
    );
  const [found, other] = [ofNode, latest.filter(isOfService), latest].find(({ length }) => length > 0) ?? [];
  if (found === undefined)
    throw fieldError("not_found", "snapshot", `the repository has none of volume ${name}`, "See `tsctl backup ls`");
  if (other === undefined) return found;
  const choices = latest.map(({ id, series }) => `${id} (${seriesText(series)})`);
  throw fieldError("conflict", "snapshot", `several are the latest: ${someOf(choices, MOST_NAMED)}`, "Give one id");
};

/** Those that were made until `at`. Throws `not_found` if there are only later ones. */
export const snapshotsUntil = (snapshots: readonly BackupSnapshot[], at: number): BackupSnapshot[] => {
  const [oldest] = snapshots;
  if (oldest === undefined || oldest.at <= at) return snapshots.filter((snapshot) => snapshot.at <= at);
  const reason = `the oldest snapshot of ${seriesText(oldest.series)} is of ${new Date(oldest.at).toISOString()}`;
  throw fieldError("not_found", "--at", reason, "Give a later time");
};

const requestedSnapshot = (
  tx: ReadTx,
  { name, snapshot: ref, at = 0 }: RestoreVolumeRequest,
  all: readonly BackupSnapshot[],
  here: Copy | undefined,
): BackupSnapshot => {
  if (ref !== "latest" && ref !== BY_TIME) return snapshotById(all, ref, "See `tsctl backup ls`");
  const named = all.filter(({ volume }) => volume === name);
  const own = named.filter(({ clusterId }) => clusterId === tx.cluster()!.id);
  // Those of other clusters only count if this one has none.
  const candidates = own.length > 0 ? own : named;
  const snapshot = latestOf(tx, name, ref === BY_TIME ? snapshotsUntil(candidates, at) : candidates, here);
  refuseSuccessor(tx, snapshot, all);
  return snapshot;
};

type Place = Pick<Copy, "volume" | "node">;

/** The volumes that tasks with a node are about to create. No fence keeps these tasks back any more. */
const comingCopies = (tx: ReadTx, owned: Owned): Place[] => {
  const { volume, owners } = owned;
  const isOwner = ({ serviceName, slot }: Task): boolean =>
    owners.some((owner) => owner.service === serviceName && owner.slot === slot);
  const tasks = servicesWith(tx, owned)
    .flatMap((service) => tx.tasksOfService(service.id).filter((task) => isOwner(task) || hasOneCopy(service)))
    .filter((task) => !hasEnded(task) && volumesOn(task).includes(volume));
  const nodes = new Set(tasks.flatMap(({ nodeId }) => tx.get("node", nodeId) ?? []));
  return [...nodes].flatMap((node) => (volumeOn(tx, node, volume) ? [] : { volume, node }));
};

/** The fields of a restore that replaces these copies. */
export const replacing = (id: string, copies: readonly Place[]): Pick<VolumeRestore, "replacedNodeIds" | "keptAs"> => ({
  replacedNodeIds: copies.map(({ node }) => node.id),
  keptAs: copies[0] ? keptName(id, copies[0].volume) : "",
});

/** The task of a global service stays on its node, and so does its volume. */
const nodeOfGlobal = (tx: ReadTx, name: string, snapshot: BackupSnapshot): Node => {
  const node = [...tx.all("node")].find((each) => nodeName(each) === snapshot.node);
  if (node !== undefined) return node;
  throw fieldError("conflict", "node", `a global service has ${name} on each node`, "Choose one with --node");
};

/** The copy that the snapshot replaces. That of another replica is never chosen. */
const targetOf = (
  _tx: ReadTx,
  name: string,
  snapshot: BackupSnapshot,
  copies: Copy[],
  node?: Node,
): Copy | undefined => {
  const here = copies.find((copy) => copy.node.id === node?.id);
  const same = copies.find(({ series }) => series === seriesOf(name, snapshot.owners, snapshot.node));
  if (same !== undefined) return same;
  const isSibling = ({ owners }: Copy): boolean =>
    snapshot.owners.some(({ service, slot }) => owners[0]?.service === service && owners[0].slot !== slot);
  const strangers = copies.filter((copy) => !isSibling(copy));
  if (strangers.length <= 1 || node !== undefined)
    return strangers.find((copy) => copy === here || copies.length === 1);
  const nodes = someOf(
    strangers.map((copy) => nodeName(copy.node)),
    MOST_NAMED,
  );
  throw fieldError("conflict", "volume", `${name} is on several nodes: ${nodes}`, "Choose one with --node");
};

/** Must run alone. A later restore of a volume replaces an unfinished one. Throws TswarmError: not_found, invalid, conflict. */
export const beginRestore = (
  tx: Tx,
  ctx: WriteContext,
  request: RestoreVolumeRequest,
  snapshots: readonly BackupSnapshot[],
): VolumeRestore => {
  const { name } = request;
  if (!isVolumeName(name))
    throw fieldError("invalid", "volume", "it is not the name of a volume", "See `tsctl backup ls`");
  if (movesOf(tx, new Set([name])).length > 0)
    throw fieldError("conflict", "volume", `${name} is being moved`, "Wait until that has ended, or cancel it");
  const named = request.node === "" ? undefined : resolveNode(tx, request.node);
  const copies = currentCopies(tx, [name]);
  const here = copies.find((copy) => copy.node.id === named?.id);
  const snapshot = requestedSnapshot(tx, request, snapshots, here);
  if (snapshot.volume === "")
    throw fieldError(
      "invalid",
      "snapshot",
      "it has the state of a cluster",
      "Choose one of a volume from `tsctl backup ls`",
    );
  if (snapshot.volume !== name && copies.length > 0 && !request.force)
    throw fieldError(
      "conflict",
      "snapshot",
      `it is one of volume ${snapshot.volume}`,
      `To replace ${name} by it, add --force`,
    );
  const isOfGlobal = servicesWith(tx, { volume: name, owners: [] }).some(({ spec }) => isGlobal(spec));
  const node = named ?? (isOfGlobal ? nodeOfGlobal(tx, name, snapshot) : undefined);
  const target = isOfGlobal
    ? copies.find((copy) => copy.node.id === node!.id)
    : targetOf(tx, name, snapshot, copies, node);
  const bereft = snapshot.volume === name ? bereftOwners(tx, snapshot) : [];
  const known = [...(target?.owners.length ? target : snapshot).owners, ...bereft];
  const owners = distinctReplicas(known).map((owner) => ({ ...owner, volume: name }));
  const series = target?.series ?? seriesOf(name, owners, isOfGlobal ? nodeName(node!) : snapshot.node);
  const earlier = restoresOf(tx, new Set([name])).filter((other) => other.series === series && isUnfinished(other));
  const isSame = (other: VolumeRestore): boolean =>
    other.snapshot === snapshot.id && other.nodeId !== "" && other.nodeId === (node?.id ?? other.nodeId);
  const same = earlier.find(isSame);
  if (same !== undefined) return same;
  for (const other of earlier) tx.put("restore", failed(other, "another restore has replaced it"));
  const lacking = snapshot.volume === name ? bereftReplicas(tx, snapshot) : [];
  const replaced = [
    ...allCopies(tx, [name]).filter((copy) => copy.series === series || isSuccessorFor(tx, lacking, copy)),
    ...comingCopies(tx, { volume: name, owners: [...owners, ...lacking] }),
  ];
  const id = ctx.newId();
  const restore = VolumeRestore.fromPartial({
    ...{ id, volume: name, series, owners, snapshot: snapshot.id, bytes: snapshot.bytes, ...replacing(id, replaced) },
    snapshotAt: snapshot.at,
    followers: [...lacking, ...earlier.flatMap(({ followers }) => followers)],
    phase: RestorePhase.RESTORE_FETCHING,
    holdsTasks: !isReady(target?.node),
    // If this one fails, the tasks must go on waiting.
    isRecovery: earlier.some(({ isRecovery }) => isRecovery),
  });
  refuseUsers(tx, restore);
  const followed = withFollowers(tx, restore);
  const placed = { ...followed, nodeId: requireNode(tx, followed, node).id };
  tx.put("restore", placed);
  return placed;
};

/** The tasks of a cancelled recovery begin empty. Unless there was nothing to restore, that counts as a loss of data. */
const noteLoss = (tx: Tx, { now }: WriteContext, restore: VolumeRestore): void => {
  if (!restore.isRecovery || hasNoBackup(restore)) return;
  for (const service of servicesWith(tx, restore)) {
    const copy = { volume: restore.volume, slot: taskFor(service, restore).slot };
    const bereft = { ...service, lostData: withLoss(service.lostData, { node: UNKNOWN_NODE, at: now }, [copy]) };
    tx.put("service", bereft);
    recordLosses(tx, bereft, new Map([[restore.volume, restore.snapshot]]));
  }
};

/** Replicas that have a snapshot keep waiting for it while another one that has none is given up. */
export const cancelRestores = (
  tx: Tx,
  ctx: WriteContext,
  { name, snapshot, force }: Pick<RestoreVolumeRequest, "name" | "snapshot" | "force">,
): VolumeRestore[] => {
  const all = restoresOf(tx, new Set([name])).filter(
    (restore) => isUnfinished(restore) && restore.snapshot.startsWith(snapshot.slice(0, 8)),
  );
  if (all.length === 0) throw fieldError("not_found", "volume", `${name} is not being restored`, "See `tsctl status`");
  const unsaved = all.filter(hasNoBackup);
  if (unsaved.length === 0 && all.some(({ isRecovery }) => isRecovery) && !force)
    throw fieldError(
      "conflict",
      "volume",
      `${name} has a snapshot, and its tasks would begin empty`,
      "To do that, add --force",
    );
  return (unsaved.length > 0 ? unsaved : all).map((restore) => {
    const cancelled = abandoned(restore, "it was cancelled");
    tx.put("restore", cancelled);
    noteLoss(tx, ctx, restore);
    return cancelled;
  });
};
