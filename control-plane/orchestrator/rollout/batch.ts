// The next batch of an update: which outdated slots should get their new tasks now. The budget may still hold them back.

import { formerSecretsOf } from "#control-plane/scheduler/present-secrets.ts";
import { createRoom, type Obstacle, type Room } from "#control-plane/scheduler/replacement.ts";
import { hasVolumes } from "#control-plane/scheduler/volumes.ts";
import type { Task } from "#proto/gen/types.ts";
import { isRollback, suspectSinceOf } from "#proto/model/service.ts";
import { changedAt, isAssigned, isLive, isRecovering, isRunning, isWorking } from "#proto/model/task.ts";
import { insistsOnStartFirst } from "#specs/update-policy.ts";
import { absenceOf, plannedReplacement } from "../absence.ts";
import type { ClassifiedSlot } from "../classify.ts";
import type { ImageWait, View } from "../pass.ts";
import { isOutdated, type Slot, settledSince } from "../slot.ts";
import { hasFailed } from "./failure.ts";
import { batchSize, DEFAULT_UPDATE, isUpdateReason, updateConfigOf, updateStateOf } from "./status.ts";

/** Other services of a deployment may release what this one needs. A lack of room halts an update only after this time. */
const ROOM_MS = 5_000;

/** A run has no time to write more replacements. Its writes cause another run. */
const MOST_CHECKED = 250;

/** How far an update is. */
export type Progress = {
  readonly startedAt: number;
  /** All replicas, except those that the run omits. */
  readonly replicas: readonly ClassifiedSlot[];
  /** Those that are yet to be updated and can be, by their number. */
  readonly outdated: readonly ClassifiedSlot[];
  /** The numbers of the slots in which the new version has failed. */
  readonly failed: ReadonlySet<number>;
  /** The slots that other changes want to stop. */
  readonly evicted: ReadonlySet<ClassifiedSlot>;
};

export type Batch = Pick<Progress, "failed"> & {
  readonly slots: readonly ClassifiedSlot[];
  /** The next slot, if it must wait for others. */
  readonly waiting?: { readonly slot: ClassifiedSlot; readonly after: readonly ClassifiedSlot[] };
  /** Why the replacement of another slot could not run. */
  readonly obstacle?: Obstacle;
  /** Waiting won't remove the obstacle. */
  readonly isStuck?: boolean;
};

export const EMPTY_BATCH: Batch = { slots: [], failed: new Set() };

/** The task that must not be stopped without a node for its replacement. */
const processIn = ({ live }: Slot): Task | undefined => live.find(isRunning) ?? live.find(isRecovering);

/** The task does not run yet, and an update has stopped a running task to replace it with this one. */
export const isPendingReplacement = (task: Task): boolean => task.replacesRunning && !isRunning(task);

/** The slot's task has no node, for a reason unrelated to this update. */
const waitsForNode = (slot: Slot): boolean =>
  slot.live.length > 0 && slot.live.every((task) => !isAssigned(task) && !task.replacesRunning);

/** The present spec has crashed in the slot. The restart is its next trial, also before it has a node. */
export const isRetried = ({ current }: Slot): boolean =>
  current.some(isLive) && current.some((task) => hasFailed(task, 0));

/** Its replacement has other nodes to choose from than those of other slots, so an obstacle says nothing about these. */
export const isTied = (task: Task): boolean => task.fixedNodeId !== "" || hasVolumes(task);

/** Also of a task that has crashed meanwhile, so that it is restarted with the image that its node has. */
export const imageWaitOf = ({ imageWaits }: View, slot: Slot): ImageWait | undefined =>
  slot.tasks.map(({ id }) => imageWaits?.get(id)).find((wait) => wait !== undefined);

/** Checks whether the slot has matched the spec for `forMs`. If that is only a matter of time, schedules another run. */
export const isStable = ({ ctx, wake }: View, slot: Slot, forMs: number): boolean => {
  const since = settledSince(slot);
  if (since === undefined) return false;
  if (since + forMs <= ctx.now) return true;
  wake(since + forMs);
  return false;
};

/** The old task runs until the new one does, even if that has to wait for room. */
const keepsOld = ({ service }: View, slot: ClassifiedSlot): boolean =>
  slot.held.length > 0 || (insistsOnStartFirst(service, updateConfigOf(service)) && slot.live.some(isWorking));

/** Reserves a node for the slot's new task, or returns why there is none. */
export const reserveFor = (view: View, room: Room, slot: ClassifiedSlot): Obstacle | undefined =>
  room.take(view.service, processIn(slot) ?? slot.live[0] ?? slot.tasks[0]!, { keepsOld: keepsOld(view, slot) });

/** A rotated value may be wrong. A rollback keeps it, although it may be what has made the update fail. */
const bringsUntriedSecret = ({ tx, ctx, service, wake, isRotation }: View): boolean => {
  const secrets = service.spec!.task?.container?.secrets ?? [];
  if (!(isRotation || isRollback(updateStateOf(service))) || secrets.length === 0) return false;
  const tasks = tx.tasksOfService(service.id).filter(isLive);
  const replaced = new Set(tasks.flatMap(({ spec }) => formerSecretsOf(tx, spec)));
  const { monitorMs } = service.spec!.update ?? DEFAULT_UPDATE;
  const isUntried = (id: string): boolean => {
    const users = tasks.filter((task) => isWorking(task) && task.spec!.container!.secrets.some((own) => own.id === id));
    const triedAt = users.reduce((first, task) => Math.min(first, changedAt(task) + monitorMs), Infinity);
    if (users.length > 0 && triedAt > ctx.now) wake(triedAt);
    return triedAt > ctx.now;
  };
  return secrets.some(({ id, name }) => replaced.has(name) && isUntried(id));
};

/**
 * How many running slots may begin now, and the slots in progress. There are two limits:
 * - At most `parallelism` slots are in progress. A slot is done when its new task has run for `delay`.
 * - The new tasks that have run for less than the monitor time may not outnumber those that have run longer, except that one
 *   batch is always allowed.
 *
 * A version that crashes within the monitor time therefore affects only one batch, and a healthy one is rolled out faster and
 * faster: 1, 1, 2, 4, 8 tasks.
 */
const paceOf = (
  view: View,
  { replicas, failed }: Progress,
  down: readonly ClassifiedSlot[],
): { readonly turns: number; readonly inProgress: readonly ClassifiedSlot[] } => {
  const config = updateConfigOf(view.service);
  const current = replicas.filter((slot) => !isOutdated(slot) && !failed.has(slot.number));
  const updated = current.filter((slot) => !waitsForNode(slot));
  const inProgress = [
    ...updated.filter((slot) => !isStable(view, slot, config.delayMs)),
    ...down.filter((slot) => slot.live.some(isPendingReplacement)),
  ];
  const unproven = updated.filter((slot) => !isStable(view, slot, config.monitorMs)).length;
  const proven = view.omitted.counts.current + updated.length - unproven;
  const isUntried = proven === 0 && (suspectSinceOf(view.service) !== undefined || bringsUntriedSecret(view));
  const retried = isUntried ? current.filter(isRetried) : [];
  if (retried.length > 0) return { turns: 0, inProgress: retried };
  const size = isUntried ? 1 : batchSize(config);
  const trials = Math.max(size, proven) - unproven - down.length;
  return { turns: Math.max(0, Math.min(size - inProgress.length, trials)), inProgress };
};

/** Another change is bringing the replica back with a version that has worked. If so, schedules a run for when that has failed. */
const isComingBack = (view: View, slot: ClassifiedSlot): boolean => {
  const reason = plannedReplacement(slot)?.createReason;
  if (reason === undefined || isUpdateReason(reason)) return false;
  const absence = absenceOf(view, slot);
  if (absence?.kind !== "replaced" || absence.brokenAt <= view.ctx.now) return false;
  view.wake(absence.brokenAt);
  return true;
};

type Condition = "down" | "withoutImage" | "unhealthy" | "running";

/** A task that has become unhealthy during the update may be so because of it, and counts as running. */
const conditionOf = (view: View, { startedAt }: Progress, slot: ClassifiedSlot): Condition => {
  const task = processIn(slot);
  if (task === undefined) return isComingBack(view, slot) ? "running" : "down";
  if (imageWaitOf(view, slot)?.error !== undefined) return "withoutImage";
  return isRecovering(task) && (task.status?.health?.failingSince ?? 0) < startedAt ? "unhealthy" : "running";
};

/** The search for nodes, and what has stood in its way. */
type Search = { readonly view: View; readonly room: Room; readonly obstacles: Obstacle[] };

const chooseUnhealthy = ({ view, room, obstacles }: Search, slots: readonly ClassifiedSlot[]): ClassifiedSlot[] =>
  slots.slice(0, MOST_CHECKED).filter((slot) => {
    const found = reserveFor(view, room, slot);
    if (found !== undefined) obstacles.push(found);
    return found === undefined;
  });

const chooseRunning = (
  { view, room, obstacles }: Search,
  { evicted }: Progress,
  slots: readonly ClassifiedSlot[],
  most: number,
): ClassifiedSlot[] => {
  const chosen: ClassifiedSlot[] = [];
  for (const slot of slots) {
    if (chosen.length >= most || obstacles.length >= MOST_CHECKED) break;
    const old = processIn(slot) ?? slot.live[0]!;
    // The obstacle of a slot that another change is moving may be that change, so only the other slots can halt the update.
    const isMoving = evicted.has(slot) || processIn(slot) === undefined;
    if (isMoving && obstacles.length > 0) continue;
    const found = reserveFor(view, room, slot);
    // Beside a task that is kept, the new one can wait, unless it would hold up those of other nodes.
    const canWait = keepsOld(view, slot) && found?.kind !== "lasting" && old.fixedNodeId === "";
    if (found === undefined || canWait) chosen.push(slot);
    else obstacles.push(isMoving ? { ...found, kind: "passing" } : found);
    if (obstacles.length > 0 && !isTied(old) && !isMoving) break;
  }
  return chosen;
};

/** The former version of a slot that is down may run again, so the slot keeps it while an added network is full. */
const withAddresses = ({ view, room, obstacles }: Search, slots: readonly ClassifiedSlot[]): ClassifiedSlot[] =>
  slots.filter(({ live, tasks }) => {
    const found = room.takeAddresses(view.service, live[0] ?? tasks[0]!);
    if (found !== undefined) obstacles.push(found);
    return found === undefined;
  });

/** While old tasks serve, a version must not reach those slots that are down and for which it can have no node. */
const chooseDown = ({ view, room }: Search, slots: ClassifiedSlot[], obstacle?: Obstacle): ClassifiedSlot[] => {
  if (obstacle?.kind !== "lasting") return slots;
  return slots.slice(0, MOST_CHECKED).filter((slot) => reserveFor(view, room, slot)?.kind !== "lasting");
};

/** If it is too early to say, schedules another run. */
const isHopeless = ({ ctx, wake }: View, { startedAt }: Progress, { kind }: Obstacle): boolean => {
  if (kind !== "room") return kind === "lasting";
  if (startedAt + ROOM_MS <= ctx.now) return true;
  wake(startedAt + ROOM_MS);
  return false;
};

/**
 * Slots without a running task get their new one at once, because that costs no capacity. So do those that were unhealthy before
 * the update, if there is a node for it: members of a cluster may only recover together. The others need a node and a turn.
 */
export const nextBatch = (view: View, progress: Progress): Batch => {
  const { outdated, failed, evicted } = progress;
  if (outdated.length === 0) return { slots: [], failed };
  const groups = Object.groupBy(outdated, (slot) => conditionOf(view, progress, slot));
  const { down = [], unhealthy = [], running = [] } = groups;
  // Those that a wrong secret has reached already are no loss.
  const since = suspectSinceOf(view.service) ?? Infinity;
  const works = ({ live }: Slot): number =>
    Number(live.some((task) => isWorking(task) && task.meta!.createdAt < since));
  running.sort((a, b) => works(a) - works(b) || Number(evicted.has(b)) - Number(evicted.has(a)));
  const { turns, inProgress } = paceOf(view, progress, down);

  const search: Search = { view, room: createRoom(view.tx), obstacles: [] };
  const recovering = chooseUnhealthy(search, unhealthy);
  // Even without a turn, one running slot shows whether the version can have a node at all.
  const examined = Math.min(Math.max(turns, Math.min(down.length, 1)), MOST_CHECKED);
  const possible = chooseRunning(search, progress, running, examined);
  const addressed = withAddresses(search, down);
  const obstacle = search.obstacles.find(({ kind }) => kind !== "passing") ?? search.obstacles[0];
  const repaired = [...recovering, ...chooseDown(search, addressed, obstacle)];
  const slots = [...repaired, ...possible.slice(0, Math.max(0, turns - recovering.length))];

  const waiting = turns === 0 && running.length > 0 ? { slot: running[0]!, after: inProgress } : undefined;
  if (obstacle === undefined) return { slots, failed, waiting };
  view.awaitRoom();
  const isAtRest = possible.length + repaired.length + inProgress.length === 0;
  return { slots, failed, waiting, obstacle, isStuck: isAtRest && isHopeless(view, progress, obstacle) };
};
