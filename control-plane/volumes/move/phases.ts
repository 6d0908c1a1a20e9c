// The changes of a move's phase. Each reads the state anew, so it can be repeated by any leader.

import { updateConfigOf } from "#control-plane/orchestrator/rollout/status.ts";
import { awaitCopies } from "#control-plane/scheduler/awaited-copies.ts";
import { hasAllVolumes, keepsNewCopy, movedVolumesOn } from "#control-plane/scheduler/moving-volumes.ts";
import { neededVolumes } from "#control-plane/scheduler/volumes.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import { type Delay, delayOf, type Hold, holdTasks, withWait } from "#control-plane/volumes/hold.ts";
import { followersOf, obstacleOf, strandedOf, usersOf } from "#control-plane/volumes/users.ts";
import { MovePhase, TaskState, type VolumeMove, type VolumeRecord } from "#proto/gen/types.ts";
import { budgetWaitText } from "#proto/model/budget-wait.ts";
import { isReady } from "#proto/model/node.ts";
import { nodeNameOr } from "#proto/model/object-names.ts";
import { isJob } from "#proto/model/service.ts";
import { isAssigned, isLive, isWorking } from "#proto/model/task.ts";
import { hasSwitched } from "#proto/model/volume-move.ts";

/** A move whose last pass is interrupted again and again must not keep restarting a database. */
const MOST_STOPS = 3;
/** A path may let two nodes connect, and then lose their large packets. */
const MOST_DIRECT_ATTEMPTS = 3;

/** A step of the phase has failed. A passing failure is tried again, while the tasks run on the source. */
export const afterFailure = (move: VolumeMove, reason: string, isPassing: boolean): VolumeMove => {
  // The reason of the cancellation stays.
  if (move.phase === MovePhase.MOVE_CANCELLING) return move;
  if (hasSwitched(move)) return { ...move, message: reason };
  const goesOn = isPassing && move.stops < MOST_STOPS;
  const interruptions = move.interruptions + 1;
  return {
    ...move,
    interruptions,
    spareNodeIds: goesOn ? move.spareNodeIds : [],
    isRelayed: interruptions >= MOST_DIRECT_ATTEMPTS,
    phase: goesOn ? MovePhase.MOVE_COPYING : MovePhase.MOVE_CANCELLING,
    message: reason,
    budgetWait: undefined,
  };
};

/** The destination has no room. When it has removed what it has got, the move tries its spare nodes. */
export const afterRefusal = (tx: ReadTx, move: VolumeMove, reason: string): VolumeMove => ({
  ...move,
  phase: MovePhase.MOVE_CANCELLING,
  message: `${nodeNameOr(tx.get("node", move.toNodeId), move.toNodeId)}: ${reason}`,
});

/** A task may create an empty volume as soon as the copy is given up. Folders that no replica has used may have no lasting identity. */
const isCopyReplaced = (tx: ReadTx, move: VolumeMove): boolean => {
  const identifiedOn = (nodeId: string): VolumeRecord[] =>
    movedVolumesOn(tx, nodeId, move).filter(({ createdAt, owners }) => createdAt > 0 && owners.length > 0);
  const originals = identifiedOn(move.fromNodeId);
  return identifiedOn(move.toNodeId).some((copy) =>
    originals.some(({ name, createdAt }) => name === copy.name && createdAt !== copy.createdAt),
  );
};

export const COPY_IS_MISSING = "the files of the new copy are missing, so the original is kept";

/** What follows if one of the nodes was removed, or a copy that the move relies on. Undefined if nothing was. */
export const afterLoss = (tx: ReadTx, move: VolumeMove): VolumeMove | undefined => {
  const { phase, fromNodeId, toNodeId } = move;
  const fail = (message: string): VolumeMove => ({
    ...move,
    phase: MovePhase.MOVE_FAILED,
    message,
    budgetWait: undefined,
  });
  if (tx.get("node", toNodeId) === undefined)
    return fail(phase === MovePhase.MOVE_CANCELLING ? move.message : "the destination was removed");
  if (hasSwitched(move) && !keepsNewCopy(tx, move)) return fail("the new copy was removed");
  if (hasSwitched(move) && isCopyReplaced(tx, move))
    return fail("another volume has replaced the new copy, so the original is kept");
  const hasSource = tx.get("node", fromNodeId) !== undefined;
  // An adopted copy is complete, and may be the only one that is left.
  if (!hasSwitched(move) && !hasSource && hasAllVolumes(tx, toNodeId, move))
    return fail("the source was removed, and the copy is kept");
  if (phase <= MovePhase.MOVE_STOPPING && !hasSource) return afterFailure(move, "the source was removed", false);
  const hasOriginal = movedVolumesOn(tx, fromNodeId, move).length > 0;
  if (phase === MovePhase.MOVE_STARTING && hasSource && !hasOriginal)
    return fail("the original was removed before the tasks were stable");
  return undefined;
};

/** Applies `afterLoss`. Replicas that await the new copies return to the originals, if all of those are left. */
export const endAfterLoss = (tx: Tx, move: VolumeMove): VolumeMove => {
  const ended = afterLoss(tx, move);
  if (ended !== undefined && hasSwitched(move) && hasAllVolumes(tx, move.fromNodeId, move))
    redirectSlots(tx, move, move.fromNodeId);
  return ended ?? move;
};

const moveHold = (tx: ReadTx, move: VolumeMove): Hold => {
  const followers = followersOf(tx, move);
  return {
    code: "volume_move",
    volume: move.volumes[0]!,
    tasks: followers.filter(isAssigned),
    stranded: strandedOf(tx, move, followers),
  };
};

/** Undefined if it is the move's turn, or if it will fail anyway. */
export const moveDelay = (tx: ReadTx, now: number, move: VolumeMove): Delay | undefined => {
  const isDoomed = afterLoss(tx, move) !== undefined || obstacleOf(tx, move)?.remedy !== undefined;
  return isDoomed ? undefined : delayOf(tx, now, moveHold(tx, move));
};

/** A delay is no interruption: the move stays in its phase, and only says what it waits for. */
export const delayed = (move: VolumeMove, delay: Delay | undefined): VolumeMove => ({
  ...withWait(move, delay),
  message: delay === undefined ? "" : budgetWaitText(delay.wait),
});

/** Must run alone, so that no other task is assigned to the source meanwhile. The replacements wait for the next phase. */
export const stopTasks = (tx: Tx, ctx: WriteContext, move: VolumeMove): VolumeMove => {
  const delay = moveDelay(tx, ctx.now, move);
  if (delay !== undefined) return delayed(move, delay);
  const obstacle = obstacleOf(tx, move);
  if (obstacle !== undefined) return afterFailure(move, obstacle.reason, obstacle.remedy === undefined);
  const followers = followersOf(tx, move);
  if (holdTasks(tx, ctx, moveHold(tx, move)) === undefined) return move;
  const lasting = followers.filter(({ serviceId }) => !isJob(tx.get("service", serviceId)?.spec));
  const slots = lasting.map(({ serviceId, slot }) => ({ serviceId, slot }));
  return { ...move, phase: MovePhase.MOVE_STOPPING, message: "", budgetWait: undefined, slots, stops: move.stops + 1 };
};

const redirectSlots = (tx: Tx, { slots, volumes }: VolumeMove, nodeId: string): void => {
  for (const [id, moved] of Map.groupBy(slots, ({ serviceId }) => serviceId)) {
    const numbers = new Set(moved.map(({ slot }) => slot));
    const tasks = tx.tasksOfService(id).filter((task) => isLive(task) && numbers.has(task.slot));
    const copies = tasks.flatMap((task) =>
      neededVolumes(tx, task).map((volume) => ({ slot: task.slot, volume, nodeId })),
    );
    awaitCopies(
      tx,
      id,
      copies.filter(({ volume }) => volumes.includes(volume)),
    );
  }
};

/** The one write after which the new copy counts. Must run alone. */
export const switchCopies = (tx: Tx, move: VolumeMove): VolumeMove => {
  const [user] = usersOf(tx, move);
  if (user !== undefined) return afterFailure(move, `${user.name} still uses the volume`, true);
  if (!hasAllVolumes(tx, move.toNodeId, move))
    return afterFailure(move, "the destination has not reported the volume", true);
  const obstacle = obstacleOf(tx, move);
  if (obstacle !== undefined) return afterFailure(move, obstacle.reason, obstacle.remedy === undefined);
  redirectSlots(tx, move, move.toNodeId);
  return { ...move, phase: MovePhase.MOVE_STARTING, message: "" };
};

/** When the tasks on the destination will have run for their monitor time (ms), or which one does not run. */
export const stableAt = (tx: ReadTx, move: VolumeMove): number | { readonly reason: string } => {
  const { slots, toNodeId } = move;
  if (movedVolumesOn(tx, toNodeId, move).some(({ isMissing }) => isMissing)) return { reason: COPY_IS_MISSING };
  let at = 0;
  for (const { serviceId, slot } of slots) {
    const service = tx.get("service", serviceId);
    const tasks = tx
      .tasksOfService(serviceId)
      .filter((task) => task.slot === slot && task.desiredState < TaskState.TASK_SHUTDOWN);
    // Users stop a service that fails on the destination, and may then want the original.
    if (service === undefined || tasks.length === 0)
      return {
        reason:
          "a task was removed before it was stable. Start it again, or remove one copy with tsctl volume rm --force --node",
      };
    for (const task of tasks) {
      if (!isWorking(task) || task.nodeId !== toNodeId) return { reason: `${task.name} does not run there yet` };
      at = Math.max(at, task.runningSince! + updateConfigOf(service).monitorMs);
    }
  }
  return isReady(tx.get("node", toNodeId)) ? at : { reason: "the destination is not ready" };
};
