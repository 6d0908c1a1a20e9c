// The updater moves the slots of a service to its current spec, a few at a time. It reads the progress from the tasks
// and service.update_status, so a new leader continues where the old one stopped. It uses the leader's times from the
// log, so a wrong clock on a node can't delay an update.

import { missingCapability } from "#control-plane/scheduler/capabilities.ts";
import { hasImages, lacksNetwork, missingImages } from "#control-plane/scheduler/filters.ts";
import { networksFor } from "#control-plane/scheduler/schedule.ts";
import { getsUserNamespace } from "#control-plane/scheduler/user-namespaces.ts";
import { isOnMesh } from "#control-plane/state/keys.ts";
import {
  FailureAction,
  type Node,
  NodeAvailability,
  RestartCondition,
  type Service,
  type Task,
  TaskState,
  UpdateConfig,
  UpdateOrder,
  UpdateState,
} from "#proto/gen/types.ts";
import { isGone, isLost } from "#proto/model/node.ts";
import { nodeNameOr, objectName } from "#proto/model/object-names.ts";
import { isJob, isRollback } from "#proto/model/service.ts";
import { changedAt, createdAt, isAssigned, isLive, isRunning, observed } from "#proto/model/task.ts";
import { matchesPlacement, platformsText } from "#specs/constraint.ts";
import { withoutLiveSettings } from "#specs/policy/live-settings.ts";
import { isHeld, isHeldReplica } from "./needs-patience.ts";
import type { ImageWait, Pass } from "./pass.ts";
import { previousOnPresentNetworks } from "./present-networks.ts";
import { endedByItself } from "./restart.ts";
import { routeConflicts, withSharedCertificates } from "./route-conflicts.ts";
import { byNumber, isCurrent, isFinal, isOccupied, isOutdated, type Slot, sameSpec, settledSince } from "./slot.ts";
import { leavesNode } from "./takeover.ts";
import { createTask, endTask } from "./write-task.ts";

/** The update settings of services without any: one task at a time, each monitored for 5 s. */
export const DEFAULT_UPDATE: UpdateConfig = UpdateConfig.fromPartial({ parallelism: 1, monitorMs: 5000 });

export const updateConfigOf = ({ spec, updateStatus }: Service): UpdateConfig =>
  (updateStatus && isRollback(updateStatus.state) ? spec?.rollback : spec?.update) ?? DEFAULT_UPDATE;

/** No delay or monitor time is running for the slot, and it does not count as a failure of an update. */
export const isPastTrial = ({ service, ctx }: Pass, slot: Slot): boolean => {
  const { delayMs, monitorMs } = updateConfigOf(service);
  // Moves have the delay of updates, also after a rollback.
  const trialMs = Math.max(delayMs, monitorMs, service.spec?.update?.delayMs ?? 0);
  if (slot.live.some((task) => changedAt(task) + trialMs > ctx.now)) return false;
  const startedAt = isUpdating(service) ? service.updateStatus!.startedAt : ctx.now;
  return !slot.current.some((task) => hasFailed(task, startedAt));
};

export const update = (pass: Pass): void => {
  const { service, ctx } = pass;
  // Updated jobs run again (see `scale`).
  if (isJob(service.spec)) return;
  const slots = [...pass.slots().values()].filter(isOccupied);
  const outdated = slots.filter(isOutdated).sort(byNumber);
  const state = service.updateStatus?.state ?? UpdateState.UPDATE_STATE_UNSPECIFIED;
  const config = updateConfigOf(service);
  for (const slot of slots) {
    if (pass.isFull()) return;
    endDuplicates(pass, slot, config);
  }
  if (service.waitsFor !== "") return;
  if (state === UpdateState.UPDATE_PAUSED || state === UpdateState.UPDATE_ROLLBACK_PAUSED) return;
  const moving = state === UpdateState.UPDATE_UPDATING || state === UpdateState.UPDATE_ROLLBACK_STARTED;
  if (!moving && outdated.length === 0) return;
  let running = service;
  // A node may return with an outdated task after a rollback. Only a user's update clears the status.
  if (state === UpdateState.UPDATE_ROLLBACK_COMPLETED)
    running = setStatus(pass, service, UpdateState.UPDATE_ROLLBACK_STARTED, service.updateStatus!.message);
  else if (!moving) running = setStatus(pass, service, UpdateState.UPDATE_UPDATING, "");
  // These slots may be on trial. The next run sees them, because the status has changed.
  if (pass.omitted.counts.new > 0) return;
  const startedAt = running.updateStatus?.startedAt ?? ctx.now;
  const failed = new Set(slots.filter((slot) => slot.current.some((task) => hasFailed(task, startedAt))));
  const withoutImage = outdated.filter((slot) => imageWaitOf(pass, slot)?.error !== undefined);
  for (const slot of withoutImage) failed.add(slot);
  const imageError = withoutImage[0] && imageWaitOf(pass, withoutImage[0])!.error;
  const reason = haltReason(pass, config, slots, failed, imageError);
  const waits = outdated.map((slot) => agentWaitOf(pass, slot));
  const message = imageError ?? waits.find((wait) => wait !== undefined) ?? "";
  if (reason === undefined && !isRollback(state)) running = setMessage(pass, running, message);
  const possible = outdated.filter((_, i) => waits[i] === undefined);
  if (reason !== undefined) haltOrRollBack(pass, running, config, reason);
  else if (outdated.length > 0) updateSlots(pass, config, slots, possible, failed);
  else if (slots.toSorted(byNumber).every((slot) => failed.has(slot) || isStable(pass, slot, config.monitorMs)))
    complete(pass, running, isRollback(state));
};

/** Why a slot can't be updated now: its task must end first, and nobody can stop it. */
const agentWaitOf = ({ tx }: Pass, slot: Slot): string | undefined => {
  const task = slot.live.find((each) => isHeld(tx, each) && !isHeldReplica(tx, each));
  return task && `${task.name} waits for the agent of ${nodeNameOr(tx.get("node", task.nodeId), task.nodeId)}`;
};

/** An update or rollback is in progress, or was paused. */
export const isUpdating = ({ updateStatus }: Service): boolean =>
  UNFINISHED.has(updateStatus?.state ?? UpdateState.UPDATE_STATE_UNSPECIFIED);

const UNFINISHED: ReadonlySet<UpdateState> = new Set([
  UpdateState.UPDATE_UPDATING,
  UpdateState.UPDATE_PAUSED,
  UpdateState.UPDATE_ROLLBACK_STARTED,
  UpdateState.UPDATE_ROLLBACK_PAUSED,
]);

/** The reason why an update must stop, or undefined if it can continue. */
const haltReason = (
  pass: Pass,
  config: UpdateConfig,
  slots: readonly Slot[],
  failed: ReadonlySet<Slot>,
  imageError: string | undefined,
): string | undefined => {
  const tolerated = config.failureAction === FailureAction.FAILURE_CONTINUE ? 1 : config.maxFailureRatio;
  const total = slots.length + pass.omitted.size;
  if (failed.size > 0 && failed.size / total > tolerated)
    return imageError ?? `${failed.size} of ${total} tasks failed`;
  // Don't stop a running task if no node could run its replacement.
  const running = slots.filter(isOutdated).flatMap(({ live }) => live.filter(isRunning));
  if (running.some((task) => !isHeld(pass.tx, task))) return noPlacementReason(pass, isLost);
  // These tasks are stopped when their silent node returns, which may then take the replacement.
  return running.some((task) => isHeldReplica(pass.tx, task)) ? noPlacementReason(pass, isGone) : undefined;
};

/**
 * The reason why no node can run the service's new tasks, however long they wait. Undefined if a node may run them, or
 * if no node is active and the service has no constraints.
 */
const noPlacementReason = ({ tx, service }: Pass, isOut: (node: Node) => boolean): string | undefined => {
  const spec = service.spec?.task;
  const { constraints = [], platforms = [] } = spec?.placement ?? {};
  const conditions = platforms.length === 0 ? constraints : [...constraints, `platform ${platformsText(platforms)}`];
  // This runs for each step of an update. Usually one of the first nodes is the answer, however many there are.
  const suitable = () =>
    Iterator.from(tx.all("node")).filter(
      (node) =>
        !isOut(node) && node.spec?.availability === NodeAvailability.ACTIVE && matchesPlacement(node, spec?.placement),
    );
  if (suitable().next().done)
    return conditions.length === 0 ? undefined : `no active node satisfies ${conditions.join(", ")}`;
  const networks = spec === undefined ? [] : networksFor(tx, spec, isOnMesh(service));
  const impossible = networks.filter((network) => suitable().every((node) => lacksNetwork(node, network)));
  if (impossible.length > 0) return `no suitable node supports network ${impossible.map(objectName).join(", ")}`;
  const userNamespace = getsUserNamespace(tx, spec);
  const lack = (node: Node): string =>
    spec === undefined ? "" : missingCapability(node, { spec, networks, userNamespace });
  if (suitable().every((node) => lack(node) !== "")) return `the suitable nodes ${lack(suitable().next().value!)}`;
  // For example, the image of an earlier version was removed before a rollback.
  const missing = spec === undefined ? [] : missingImages(tx.all("node"), spec);
  const lacksImages = missing.length > 0 && !suitable().some((node) => hasImages(node, spec!));
  return lacksImages ? `no suitable node has the image ${missing.join(", ")}` : undefined;
};

/**
 * Leaves one task per slot. Outdated tasks stop as soon as a current one exists or, with start-first, runs. Of several
 * current tasks only one stays, preferably one that runs. Tasks that move to other nodes are left to `drain`, and replicas on
 * silent nodes to `replaceHeld`.
 */
const endDuplicates = (pass: Pass, slot: Slot, config: UpdateConfig): void => {
  const { tx } = pass;
  // Most slots have no duplicates.
  if (slot.live.length < 2) {
    for (const task of slot.live) if (isCurrent(pass, task)) adoptSpec(pass, task);
    return;
  }
  const current = slot.live.filter((task) => isCurrent(pass, task));
  const old = slot.live.filter((task) => !current.includes(task) && !isHeldReplica(tx, task));
  const ready = config.order !== UpdateOrder.START_FIRST || current.some(isRunning);
  if (current.length > 0 && ready) for (const task of old) endTask(tx, task, TaskState.TASK_SHUTDOWN);
  const [, ...duplicates] = current
    .filter((task) => !leavesNode(pass, task) && !isHeldReplica(tx, task))
    .sort((a, b) => Number(isRunning(b)) - Number(isRunning(a)) || createdAt(a) - createdAt(b));
  for (const task of duplicates) endTask(tx, task, TaskState.TASK_SHUTDOWN);
  for (const task of current) if (!duplicates.includes(task)) adoptSpec(pass, task);
};

/** A task that keeps running after a change of its service gets the new constraints and versions of files. */
const adoptSpec = ({ tx, service }: Pass, task: Task): void => {
  const { spec, specVersion } = service;
  if (task.specVersion === specVersion || sameSpec(task.spec, spec?.task)) return;
  tx.put("task", { ...task, spec: withoutLiveSettings(spec?.task), specVersion });
};

/**
 * The task was created by this update and ended by itself. A completed task failed only if its policy restarts it. The
 * restart of a node says nothing about the new version.
 */
const hasFailed = (task: Task, startedAt: number): boolean => {
  if (!endedByItself(task) || task.status?.nodeRestarted || createdAt(task) < startedAt) return false;
  if (observed(task) !== TaskState.TASK_COMPLETE) return true;
  const condition = task.spec?.restart?.condition ?? RestartCondition.RESTART_ANY;
  return condition !== RestartCondition.RESTART_NONE && condition !== RestartCondition.RESTART_ON_FAILURE;
};

/**
 * Creates new tasks for outdated slots. Slots without a running task get theirs immediately, because that costs no
 * capacity. The other slots have two limits:
 * - At most `parallelism` slots are updated at the same time. An update of a slot ends when its new task has run for
 *   `delay`.
 * - The new tasks that have run for less than the monitor time may not outnumber those that have run longer, except
 *   that one batch is always allowed.
 *
 * A version that crashes within the monitor time therefore affects only one batch, and a healthy one is rolled out
 * faster and faster: 1, 1, 2, 4, 8 tasks.
 */
const updateSlots = (
  pass: Pass,
  config: UpdateConfig,
  slots: readonly Slot[],
  outdated: readonly Slot[],
  failed: ReadonlySet<Slot>,
): void => {
  const { tx, ctx, service } = pass;
  const updated = slots.filter((slot) => !isOutdated(slot) && !failed.has(slot) && !waitsForNode(slot));
  const down = outdated.filter((slot) => !hasRunning(slot));
  const starting = updated.filter((slot) => !isStable(pass, slot, config.delayMs)).length;
  const unproven = updated.filter((slot) => !isStable(pass, slot, config.monitorMs)).length;
  const proven = pass.omitted.counts.current + updated.length - unproven;
  const busy = starting + down.filter((slot) => slot.live.some(isPendingReplacement)).length;
  const onTrial = unproven + down.length;
  const batch = config.parallelism === 0 ? Number.POSITIVE_INFINITY : config.parallelism;
  const free = Math.max(0, Math.min(batch - busy, Math.max(batch, proven) - onTrial));
  const up = outdated.filter((slot) => hasRunning(slot) && imageWaitOf(pass, slot)?.error === undefined);
  for (const slot of [...down, ...up.slice(0, free)]) {
    if (pass.isFull()) return;
    if (imageWaitOf(pass, slot) !== undefined) continue;
    const kept = slot.live.find(config.order === UpdateOrder.START_FIRST ? isRunning : (task) => isHeld(tx, task));
    const replaced = slot.tasks.filter((task) => isFinal(task) || (isLive(task) && task !== kept));
    for (const task of replaced) endTask(tx, task, TaskState.TASK_SHUTDOWN);
    const replacesRunning = replaced.some((task) => isLive(task) && (isRunning(task) || isPendingReplacement(task)));
    createTask(tx, ctx, service, slot.number, { replacesRunning, fixedNodeId: slot.tasks[0]!.fixedNodeId });
  }
};

/** Also of a task that has crashed meanwhile, so that it is restarted with the image that its node has. */
const imageWaitOf = ({ imageWaits }: Pass, slot: Slot): ImageWait | undefined =>
  slot.tasks.map(({ id }) => imageWaits?.get(id)).find((wait) => wait !== undefined);

const hasRunning = (slot: Slot): boolean => slot.live.some(isRunning);

/** The task does not run yet, and an update has stopped a running task to replace it with this one. */
const isPendingReplacement = (task: Task): boolean => task.replacesRunning && !isRunning(task);

/** The slot's task has no node, for a reason unrelated to this update. The other slots don't wait for it. */
const waitsForNode = (slot: Slot): boolean =>
  slot.live.length > 0 && slot.live.every((task) => !isAssigned(task) && !task.replacesRunning);

/**
 * Checks whether the slot has matched the spec for `forMs`. If that is only a matter of time, schedules another run.
 */
const isStable = ({ ctx, wake }: Pass, slot: Slot, forMs: number): boolean => {
  const since = settledSince(slot);
  if (since === undefined) return false;
  if (since + forMs <= ctx.now) return true;
  wake(since + forMs);
  return false;
};

/** Rolls back to the previous spec if the failure action says so, its networks exist and its routes are free. Otherwise pauses. */
const haltOrRollBack = (pass: Pass, service: Service, config: UpdateConfig, reason: string): void => {
  if (isRollback(service.updateStatus?.state ?? UpdateState.UPDATE_STATE_UNSPECIFIED))
    return void setStatus(pass, service, UpdateState.UPDATE_ROLLBACK_PAUSED, reason);
  const previous = previousOnPresentNetworks(pass.tx, service);
  if (config.failureAction !== FailureAction.FAILURE_ROLLBACK || previous === undefined)
    return void setStatus(pass, service, UpdateState.UPDATE_PAUSED, reason);
  const own = new Set([service.id]);
  const spec = withSharedCertificates(pass.tx, previous, own);
  const [conflict] = routeConflicts(pass.tx, spec, own);
  if (conflict !== undefined)
    return void setStatus(pass, service, UpdateState.UPDATE_PAUSED, `${reason}; no rollback: ${conflict.reason}`);
  const back: Service = { ...service, spec, previousSpec: undefined, specVersion: service.specVersion + 1 };
  setStatus(pass, back, UpdateState.UPDATE_ROLLBACK_STARTED, reason);
};

/** Keeps the message, so that users can see the reason of a completed rollback. */
const complete = (pass: Pass, service: Service, rollback: boolean): void => {
  const state = rollback ? UpdateState.UPDATE_ROLLBACK_COMPLETED : UpdateState.UPDATE_COMPLETED;
  setStatus(pass, service, state, service.updateStatus?.message ?? "");
};

/** Says why an update that tolerates failures does not end. */
const setMessage = ({ tx }: Pass, service: Service, message: string): Service => {
  if (service.updateStatus!.message === message) return service;
  const written: Service = { ...service, updateStatus: { ...service.updateStatus!, message } };
  tx.put("service", written);
  return written;
};

const setStatus = ({ tx, ctx }: Pass, service: Service, state: UpdateState, message: string): Service => {
  const begins = state === UpdateState.UPDATE_UPDATING || state === UpdateState.UPDATE_ROLLBACK_STARTED;
  const startedAt = begins ? ctx.now : (service.updateStatus?.startedAt ?? ctx.now);
  const completedAt = begins ? 0 : ctx.now;
  const written: Service = { ...service, updateStatus: { state, startedAt, completedAt, message } };
  tx.put("service", written);
  return written;
};
