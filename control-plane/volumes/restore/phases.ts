// The changes of a restore's phase. Each reads the state anew, so it can be repeated by any leader.

import { fieldError, TswarmError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { endLosses } from "#control-plane/operations/volumes/volume-losses.ts";
import { awaitCopies } from "#control-plane/scheduler/awaited-copies.ts";
import { isPresent } from "#control-plane/scheduler/filters.ts";
import { hasVolume } from "#control-plane/state/node-volumes.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import { allCopies, type Copy, servicesWith, taskFor, tasksWith } from "#control-plane/volumes/copies.ts";
import { type Hold, holdTasks } from "#control-plane/volumes/hold.ts";
import { nextFailure } from "#control-plane/volumes/series.ts";
import { tenantsOn, writerObstacle } from "#control-plane/volumes/users.ts";
import { type LostCopy, RestorePhase, type Service, type Task, type VolumeRestore } from "#proto/gen/types.ts";
import { hasNoBackup, isRestoreOver, isUnfinished } from "#proto/model/backup.ts";
import { keepersOf } from "#proto/model/container-volumes.ts";
import { copiesOf, withoutLoss } from "#proto/model/lost-data.ts";
import { isLost, isReady, isSilent, isTakenForDead } from "#proto/model/node.ts";
import { nodeName, objectName } from "#proto/model/object-names.ts";
import { isJob } from "#proto/model/service.ts";
import { isStandalone } from "#proto/model/task.ts";
import { followersElsewhere, followingSlots, withFollowers } from "./followers.ts";
import { chooseNode, priorityOf, requireNode } from "./placement.ts";
import { noteUndoneMigrations } from "./undone-migrations.ts";

/** So that a client that has lost its connection still learns the result. */
const KEEP_MS = 3_600_000;
/** A user's restore fails after this many interruptions. */
const MOST_ATTEMPTS = 3;
/** Tasks wait for the restores that never give up. */
const LONGEST_RETRY_MS = 60_000;

const MAY_HAVE_SWITCHED = ". The node may have switched to the restored files already. See tsctl volume ls";

export const isSwitching = ({ phase }: VolumeRestore): boolean => phase === RestorePhase.RESTORE_SWITCHING;

export const fetchingAgain = (restore: VolumeRestore): VolumeRestore => ({
  ...restore,
  phase: RestorePhase.RESTORE_FETCHING,
});

export const failed = (restore: VolumeRestore, message: string): VolumeRestore => ({
  ...restore,
  phase: RestorePhase.RESTORE_FAILED,
  message,
  budgetWait: undefined,
});

/** Ends a restore without an answer from its node. */
export const abandoned = (restore: VolumeRestore, reason: string): VolumeRestore =>
  failed(restore, isSwitching(restore) ? reason + MAY_HAVE_SWITCHED : reason);

/** The tasks and containers that may write to the copies which are replaced. */
export const usersOfReplaced = (tx: ReadTx, { volume, replacedNodeIds }: VolumeRestore): Task[] =>
  replacedNodeIds.flatMap((id) => tasksWith(tx, volume, id));

const tenantsOfReplaced = (tx: ReadTx, { volume, replacedNodeIds }: VolumeRestore): Task[] =>
  replacedNodeIds.flatMap((fromNodeId) => tenantsOn(tx, { volumes: [volume], fromNodeId }));

/** Throws `conflict` if something uses the volume that can't be stopped and started again. */
export const refuseUsers = (tx: ReadTx, restore: VolumeRestore): void => {
  const { volume, replacedNodeIds } = restore;
  const refuse = (reason: string, remedy: string): never => {
    throw fieldError("conflict", "volume", reason, remedy);
  };
  for (const task of [...usersOfReplaced(tx, restore), ...tenantsOfReplaced(tx, restore)]) {
    const node = tx.get("node", task.nodeId)!;
    if (isSilent(node) && !isTakenForDead(node, task.id))
      refuse(
        `${task.name} may still run with ${volume} on ${nodeName(node)}, whose agent does not answer`,
        `If that host is lost, remove it: tsctl node rm --force ${nodeName(node)}`,
      );
    if (isLost(node)) continue;
    if (isStandalone(task) || isJob(tx.get("service", task.serviceId)?.spec))
      refuse(`${task.name} uses ${volume}`, "Stop it, or wait until it has ended");
  }
  for (const id of replacedNodeIds.filter((each) => !isLost(tx.get("node", each)))) {
    const obstacle = writerObstacle(tx, volume, id);
    if (obstacle !== undefined) refuse(obstacle.reason, obstacle.remedy ?? "Wait until it has ended");
  }
  for (const id of replacedNodeIds.filter((each) => each !== restore.nodeId && restore.nodeId !== "")) {
    const [keeper] = isReady(tx.get("node", id)) ? keepersOf(volume, tx.tasksOfNode(id)) : [];
    if (keeper !== undefined)
      refuse(`container ${keeper.name} has ${volume} on another node`, `Remove it: tsctl rm ${keeper.name}`);
  }
};

export const restoreHold = (tx: ReadTx, restore: VolumeRestore): Hold => ({
  code: "restore",
  volume: restore.volume,
  tasks: [...tenantsOfReplaced(tx, restore), ...followersElsewhere(tx, restore)],
});

/** Must run alone. The replacements of the tasks wait for the switch. Returns `restore` itself if it is not its turn. */
export const stopUsers = (tx: Tx, ctx: WriteContext, restore: VolumeRestore): VolumeRestore => {
  refuseUsers(tx, restore);
  const followed = withFollowers(tx, restore);
  // Its node may have changed during the download.
  if (restore.phase === RestorePhase.RESTORE_FETCHING && !restore.holdsTasks)
    requireNode(tx, followed, tx.get("node", restore.nodeId));
  if (holdTasks(tx, ctx, restoreHold(tx, restore)) === undefined) return restore;
  return { ...followed, phase: RestorePhase.RESTORE_SWITCHING, budgetWait: undefined };
};

/** Without a node whose copy is renamed, or gone. */
export const withoutReplaced = (restore: VolumeRestore, isDone: (nodeId: string) => boolean): VolumeRestore => {
  const replacedNodeIds = restore.replacedNodeIds.filter((id) => !isDone(id));
  const phase = replacedNodeIds.length === 0 ? RestorePhase.RESTORE_DONE : RestorePhase.RESTORE_CLEANING;
  return { ...restore, replacedNodeIds, phase };
};

/** Ends the losses of all replicas that get the restored volume, whether or not they are recorded as its owners. */
const endLossesOf = (tx: Tx, service: Service, restore: VolumeRestore): void => {
  const [name, tenant] = [objectName(service), taskFor(service, restore)];
  const slots = followingSlots(restore, service);
  const isRestored = ({ volume, slot }: LostCopy): boolean =>
    volume === restore.volume && (slot === 0 || slot === tenant.slot || slots.has(slot));
  let { lostData } = service;
  for (const copy of copiesOf(lostData).filter(isRestored)) lostData &&= withoutLoss(lostData, copy);
  if (lostData !== service.lostData) tx.put("service", { ...service, lostData });
  const sharers = [...tx.all("loss")].filter((loss) => loss.service === name && isRestored(loss));
  endLosses(tx, { ...restore, owners: [...restore.owners, ...sharers] });
};

/** The one write after which tasks get the restored volume. */
export const switchToRestored = (tx: Tx, restore: VolumeRestore): VolumeRestore => {
  if (!hasVolume(tx, restore.nodeId, restore.volume))
    throw new TswarmError("unavailable", "the node has not reported the volume");
  const services = servicesWith(tx, restore);
  for (const service of services) endLossesOf(tx, service, restore);
  endLosses(tx, restore);
  noteUndoneMigrations(tx, restore, services);
  const { volume, nodeId } = restore;
  for (const service of services) {
    const copies = [...followingSlots(restore, service)].map((slot) => ({ slot, volume, nodeId }));
    awaitCopies(tx, service.id, copies);
  }
  const done = { ...restore, message: "", failure: undefined, serviceIds: services.map(({ id }) => id) };
  return withoutReplaced(done, (id) => id === restore.nodeId);
};

export const afterFailure = (
  restore: VolumeRestore,
  now: number,
  reason: string,
  isPassing: boolean,
): VolumeRestore => {
  const failure = nextFailure(restore.failure, reason, now);
  const goesOn = restore.isRecovery || !isUnfinished(restore) || (isPassing && failure.attempts < MOST_ATTEMPTS);
  if (!goesOn) return isPassing ? abandoned(restore, reason) : failed(restore, reason);
  return {
    ...restore,
    message: reason,
    budgetWait: undefined,
    failure: { ...failure, retryAt: Math.min(failure.retryAt, now + LONGEST_RETRY_MS) },
  };
};

/** The restore of `cluster restore` begins when it is certain that no node has the volume any more. */
const afterWaiting = (tx: ReadTx, restore: VolumeRestore): VolumeRestore => {
  const { volume, series } = restore;
  const holders = allCopies(tx, [volume]).filter(
    (copy) => copy.series === series && !restore.replacedNodeIds.includes(copy.node.id),
  );
  const returned = holders.find(({ node }) => node.missingSince === undefined)?.node;
  if (returned !== undefined)
    return { ...restore, phase: RestorePhase.RESTORE_DONE, message: `it is still on ${nodeName(returned)}` };
  const waits = (message: string, needsUser: boolean): VolumeRestore => ({ ...restore, message, needsUser });
  const former = holders[0]?.node;
  if (former !== undefined && !former.status?.silence?.hostAnswers)
    return waits(`waiting whether ${nodeName(former)} returns`, false);
  if (former !== undefined) {
    const remedy = `Let it join again, or remove it: tsctl node rm --force ${nodeName(former)}`;
    return waits(`the host of ${nodeName(former)} answers, so it may still have the volume. ${remedy}`, true);
  }
  if (hasNoBackup(restore))
    return waits(`it has no backup. To begin with an empty one: tsctl volume restore --cancel ${volume}`, true);
  if (restore.snapshot === "") {
    const remedy = `Choose one from tsctl backup ls: tsctl volume restore --snapshot ID ${volume}`;
    return waits(`all its snapshots are later than --at. ${remedy}`, true);
  }
  const chosen = chooseNode(tx, restore);
  if ("reason" in chosen) return waits(`${chosen.reason}. ${chosen.remedy}`, [...tx.all("node")].some(isPresent));
  return { ...waits("", false), phase: RestorePhase.RESTORE_FETCHING, nodeId: chosen.id };
};

export const waitingAgain = (restore: VolumeRestore): VolumeRestore => ({
  ...restore,
  phase: RestorePhase.RESTORE_WAITING,
  nodeId: "",
  failure: undefined,
  budgetWait: undefined,
});

const advanced = (tx: ReadTx, restore: VolumeRestore): VolumeRestore => {
  const { phase, nodeId, isRecovery } = restore;
  if (phase === RestorePhase.RESTORE_WAITING) return afterWaiting(tx, restore);
  const node = tx.get("node", nodeId);
  if (isUnfinished(restore)) {
    if (!isLost(node)) return restore;
    // A node that was told to switch may have the volume, and may return with it.
    if (isRecovery) return node && isSwitching(restore) ? restore : waitingAgain(restore);
    return abandoned(restore, "its node was lost");
  }
  // An old copy is better than none.
  const isRestored = ({ node, series }: Copy): boolean =>
    !restore.replacedNodeIds.includes(node.id) && (series === restore.series || restore.owners.length === 0);
  if (!allCopies(tx, [restore.volume]).some(isRestored)) return failed(restore, "the restored volume was removed");
  return withoutReplaced(restore, (id) => tx.get("node", id) === undefined);
};

/** Must run alone. Follows the changes of nodes and services. */
export const updateRestores = (tx: Tx, now: number): void => {
  const all = [...tx.all("restore")];
  for (const { id, meta } of all.filter(isRestoreOver))
    if (now - (meta?.updatedAt ?? now) > KEEP_MS) tx.delete("restore", id);
  const ranked = all
    .filter((restore) => !isRestoreOver(restore))
    .map((restore) => ({ restore, priority: restore.nodeId === "" ? priorityOf(tx, restore) : Number.MAX_VALUE }));
  for (const { restore } of ranked.sort((a, b) => b.priority - a.priority)) {
    const next = advanced(tx, restore);
    if (!sameData(next, restore)) tx.put("restore", next);
  }
};
