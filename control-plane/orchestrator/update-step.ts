// One step of an update: which outdated slots get their new tasks now.

import { createRoom, type Obstacle } from "#control-plane/scheduler/replacement.ts";
import { hasVolumes } from "#control-plane/scheduler/volumes.ts";
import { type Task, TaskState, type UpdateConfig, UpdateOrder } from "#proto/gen/types.ts";
import { isAssigned, isLive, isRecovering, isRunning, isWorking } from "#proto/model/task.ts";
import { isHeld } from "./needs-patience.ts";
import type { ImageWait, Pass } from "./pass.ts";
import { isFinal, isOutdated, type Slot, settledSince } from "./slot.ts";
import { createTask, endTask } from "./write-task.ts";

/** Other services of a deployment may release what this one needs. A lack of room halts an update only after this time. */
const ROOM_MS = 5_000;

/** A run has no time to write more replacements. Its writes cause another run. */
const MOST_CHECKED = 250;

type Step = {
  /** The slots that get new tasks now. */
  readonly next: readonly Slot[];
  /** Why another slot does not. */
  readonly obstacle?: Obstacle;
  /** Waiting won't remove the obstacle. */
  readonly isStuck: boolean;
};

/**
 * Chooses outdated slots. Those without a running task get their new one immediately, because that costs no
 * capacity. So do those that were waiting for their health before the update, if there is a node for it: members of a cluster
 * may only recover together. The other slots need a node too, and have two limits:
 * - At most `parallelism` slots are updated at the same time. An update of a slot ends when its new task has run for
 *   `delay`.
 * - The new tasks that have run for less than the monitor time may not outnumber those that have run longer, except
 *   that one batch is always allowed.
 *
 * A version that crashes within the monitor time therefore affects only one batch, and a healthy one is rolled out
 * faster and faster: 1, 1, 2, 4, 8 tasks.
 */
export const nextStep = (
  pass: Pass,
  config: UpdateConfig,
  slots: readonly Slot[],
  outdated: readonly Slot[],
  failed: ReadonlySet<Slot>,
  startedAt: number,
): Step => {
  const { tx, ctx, service } = pass;
  if (outdated.length === 0) return { next: [], isStuck: false };
  const updated = slots.filter((slot) => !isOutdated(slot) && !failed.has(slot) && !waitsForNode(slot));
  const down = outdated.filter((slot) => processIn(slot) === undefined);
  const starting = updated.filter((slot) => !isStable(pass, slot, config.delayMs)).length;
  const unproven = updated.filter((slot) => !isStable(pass, slot, config.monitorMs)).length;
  const proven = pass.omitted.counts.current + updated.length - unproven;
  const busy = starting + down.filter((slot) => slot.live.some(isPendingReplacement)).length;
  const onTrial = unproven + down.length;
  const batch = config.parallelism === 0 ? Number.POSITIVE_INFINITY : config.parallelism;
  const free = Math.max(0, Math.min(batch - busy, Math.max(batch, proven) - onTrial));
  const alive = outdated.filter((slot) => processIn(slot) && imageWaitOf(pass, slot)?.error === undefined);
  const wasUnhealthy = (slot: Slot): boolean =>
    !slot.live.some(isRunning) && (processIn(slot)!.status!.health!.failingSince ?? 0) < startedAt;
  const up = alive.filter((slot) => !wasUnhealthy(slot)).sort((a, b) => Number(hasWorking(a)) - Number(hasWorking(b)));
  const room = createRoom(tx);
  const next: Slot[] = [];
  const obstacles: Obstacle[] = [];
  const unhealthy = alive
    .filter(wasUnhealthy)
    .slice(0, MOST_CHECKED)
    .filter((slot) => {
      const found = room.take(service, processIn(slot)!);
      if (found !== undefined) obstacles.push(found);
      return found === undefined;
    });
  const most = Math.min(Math.max(free, Math.min(down.length, 1)), MOST_CHECKED);
  for (const slot of up) {
    if (next.length >= most || obstacles.length >= MOST_CHECKED) break;
    const old = processIn(slot)!;
    const keepsOld = keptIn(pass, config, slot) !== undefined;
    const found = room.take(service, old, { keepsOld });
    // Beside a task that is kept, the new one can wait, unless it would hold up those of other nodes.
    if (found === undefined || (keepsOld && found.kind !== "lasting" && old.fixedNodeId === "")) next.push(slot);
    else obstacles.push(found);
    if (obstacles.length > 0 && !isTied(old)) break;
  }
  const obstacle = obstacles.find(({ kind }) => kind !== "passing") ?? obstacles[0];
  // While old tasks serve, a version must not reach those slots that are down and for which it can have no node.
  const canRun = (slot: Slot): boolean => room.take(service, slot.live[0] ?? slot.tasks[0]!)?.kind !== "lasting";
  const restored = [
    ...unhealthy,
    ...(obstacle?.kind === "lasting" ? down.slice(0, MOST_CHECKED).filter(canRun) : down),
  ];
  const step = {
    next: [...restored, ...next.slice(0, Math.max(0, free - unhealthy.length))],
    obstacle,
    isStuck: false,
  };
  if (obstacle === undefined) return step;
  pass.awaitRoom();
  if (obstacle.kind === "passing" || next.length + restored.length + busy > 0) return step;
  if (obstacle.kind === "lasting" || startedAt + ROOM_MS <= ctx.now) return { ...step, isStuck: true };
  pass.wake(startedAt + ROOM_MS);
  return step;
};

/** Its replacement has other nodes to choose from than those of other slots, so an obstacle says nothing about these. */
export const isTied = (task: Task): boolean => task.fixedNodeId !== "" || hasVolumes(task);

/** The old task that runs until the new one does. */
const keptIn = ({ tx }: Pass, { order }: UpdateConfig, slot: Slot): Task | undefined =>
  (order === UpdateOrder.START_FIRST ? slot.live.find(isWorking) : undefined) ??
  slot.live.find((task) => isHeld(tx, task));

export const replaceTasks = (pass: Pass, config: UpdateConfig, slots: readonly Slot[]): void => {
  const { tx, ctx, service } = pass;
  for (const slot of slots) {
    if (pass.isFull()) return;
    if (imageWaitOf(pass, slot) !== undefined) continue;
    const kept = keptIn(pass, config, slot);
    const replaced = slot.tasks.filter((task) => isFinal(task) || (isLive(task) && task !== kept));
    for (const task of replaced) endTask(tx, task, TaskState.TASK_SHUTDOWN);
    const replacesRunning = replaced.some(
      (task) => isLive(task) && (isRunning(task) || isRecovering(task) || isPendingReplacement(task)),
    );
    createTask(tx, ctx, service, slot.number, { replacesRunning, fixedNodeId: slot.tasks[0]!.fixedNodeId });
  }
};

/** Also of a task that has crashed meanwhile, so that it is restarted with the image that its node has. */
export const imageWaitOf = ({ imageWaits }: Pass, slot: Slot): ImageWait | undefined =>
  slot.tasks.map(({ id }) => imageWaits?.get(id)).find((wait) => wait !== undefined);

const hasWorking = (slot: Slot): boolean => slot.live.some(isWorking);

/** The task that must not be stopped without a node for its replacement. */
const processIn = ({ live }: Slot): Task | undefined => live.find(isRunning) ?? live.find(isRecovering);

/** The task does not run yet, and an update has stopped a running task to replace it with this one. */
const isPendingReplacement = (task: Task): boolean => task.replacesRunning && !isRunning(task);

/** The slot's task has no node, for a reason unrelated to this update. The other slots don't wait for it. */
const waitsForNode = (slot: Slot): boolean =>
  slot.live.length > 0 && slot.live.every((task) => !isAssigned(task) && !task.replacesRunning);

/**
 * Checks whether the slot has matched the spec for `forMs`. If that is only a matter of time, schedules another run.
 */
export const isStable = ({ ctx, wake }: Pass, slot: Slot, forMs: number): boolean => {
  const since = settledSince(slot);
  if (since === undefined) return false;
  if (since + forMs <= ctx.now) return true;
  wake(since + forMs);
  return false;
};
