// The first phase of an update: the new version runs in additional slots, while all replicas keep the former one. This file
// only keeps its tasks. The verdict on its traffic comes from control-plane/controllers/traffic (docs/design/traffic.md).

import { sameData } from "#base/same-data.ts";
import {
  isCanarySlot,
  isFinal,
  isOccupied,
  isOutdated,
  type ServiceInState,
  type Slot,
} from "#control-plane/orchestrator/slot.ts";
import type { Tx } from "#control-plane/state/types.ts";
import { CanaryStatus } from "#proto/gen/traffic.ts";
import { type Service, type Task, type TaskReason, TaskState } from "#proto/gen/types.ts";
import { hasCanary, isCanaryDue, isObserved } from "#proto/model/canary.ts";
import { objectName } from "#proto/model/object-names.ts";
import { isUpdateSuspended } from "#proto/model/revision.ts";
import { isAssigned, isLive, isRunning, isWorking } from "#proto/model/task.ts";
import { PROGRAM_ENDED, withoutTaskPrefix } from "#proto/model/task-error.ts";
import { formatDuration } from "#specs/quantities.ts";
import type { Pass, View } from "../pass.ts";
import { create, type SlotPlan, stop } from "../steps.ts";
import { haltOrRollBack, hasFailed } from "./failure.ts";
import { needsRestart } from "./rotation.ts";
import { withApproved, withUnpromoted } from "./unpromoted.ts";

const BEGUN: TaskReason = { code: "canary", text: "a canary began to try the new version" };
const OVER: TaskReason = { code: "canary", text: "the canary was no longer needed" };

const messageOf = (service: Service, canary: CanaryStatus | undefined): string => {
  if (canary === undefined || canary.promotedAt > 0) return "";
  if (service.spec!.replicas === 0) return "the canary waits until the service is scaled up";
  if (canary.observedSince === 0) return "the tasks of the canary are starting";
  const { sharePercent, forMs, promote } = service.spec!.canary!;
  const share = `the canary gets ${sharePercent}% of the traffic`;
  const command = `tsctl service promote ${objectName(service)}`;
  if (canary.undecided !== "") return `${share}, and has no verdict: ${canary.undecided}. To go on anyway: ${command}`;
  return promote === "manual" ? `${share}, and waits for: ${command}` : `${share} for ${formatDuration(forMs)}`;
};

/** Writes the status of the canary, if that is a change. Undefined removes it. */
export const setCanary = (tx: Tx, service: Service, change: Partial<CanaryStatus> | undefined): Service => {
  const before = service.updateStatus!;
  const canary = change && CanaryStatus.fromPartial({ ...before.canary, ...change });
  const updateStatus = { ...before, canary, message: messageOf(service, canary) };
  if (sameData(updateStatus, before)) return service;
  const record = canary?.promotedAt === 0 ? withUnpromoted : withApproved;
  const written = record(tx, { ...service, updateStatus });
  tx.put("service", written);
  return written;
};

const replicasOf = ({ slots }: Pass): Slot[] => [...slots().values()].filter(isOccupied);

/** A repair must not wait for a comparison with a version that is down. */
const needsCanary = (pass: Pass): boolean => {
  const { service } = pass;
  if (!isCanaryDue(service) || service.spec!.replicas === 0) return false;
  const replicas = replicasOf(pass);
  return replicas.every(isOutdated) && replicas.some(({ live }) => live.some(isRunning));
};

/** A rotation replaces the tasks of a canary at once. */
const isOfPresentCanary = (target: ServiceInState, task: Task): boolean =>
  task.isCanary === true && task.specVersion === target.service.specVersion && !needsRestart(target, task);

const failureOf = ({ tx, service, tasks }: Pass): string | undefined => {
  const own = tasks().filter((task) => isOfPresentCanary({ tx, service }, task));
  const failed = own.find((task) => hasFailed(task, service.updateStatus!.startedAt) || isFinal(task));
  return failed && `the canary ${failed.name} has failed: ${withoutTaskPrefix(failed.status?.error) || PROGRAM_ENDED}`;
};

/** Creates the missing tasks, and returns whether all of them run. None gets more traffic than a replica had before. */
const keepTasks = (pass: Pass, service: Service): boolean => {
  const { tx, omitted, isFull } = pass;
  const { replicas, canary } = service.spec!;
  const wanted = Math.max(1, Math.ceil((replicas * canary!.sharePercent) / 100));
  const slots = pass.slots();
  const own = [...slots.values()].filter(({ live }) => live.some((task) => isOfPresentCanary({ tx, service }, task)));
  for (let number = replicas + 1, count = own.length; count < wanted && !isFull(); number++) {
    const slot = slots.get(number);
    if (omitted.has(number) || (slot !== undefined && (isOccupied(slot) || isCanarySlot(slot)))) continue;
    pass.apply(number, [create(BEGUN, { isCanary: true })]);
    count++;
  }
  return own.filter(({ live }) => live.some((task) => isWorking(task))).length >= wanted;
};

/** Begins the canary of an update, keeps its tasks, and rolls the update back if one fails. Returns the service as it is then. */
export const runCanary = (pass: Pass): Service => {
  const { tx, ctx } = pass;
  const service = needsCanary(pass) ? setCanary(tx, pass.service, {}) : pass.service;
  if (service.updateStatus?.canary?.promotedAt !== 0) return service;
  if (isUpdateSuspended(service)) return setCanary(tx, service, {});
  const replicas = replicasOf(pass);
  const hasFormer = (replicas.length === 0 && service.spec!.replicas > 0) || replicas.some(isOutdated);
  if (!hasCanary(service) || !hasFormer) return setCanary(tx, service, undefined);
  const failure = failureOf(pass);
  if (failure !== undefined) return haltOrRollBack(pass, service, failure);
  const areRunning = service.waitsFor === "" && keepTasks(pass, service);
  return setCanary(tx, service, areRunning && !isObserved(service) ? { observedSince: ctx.now } : {});
};

/** After a promotion the additional tasks serve until the end of the update, unless a replica needs their room. */
export function* endCanary({ tx, tasks, service: { id } }: View): Iterable<SlotPlan> {
  const additional = tasks().filter((task) => task.isCanary && task.desiredState < TaskState.TASK_SHUTDOWN);
  if (additional.length === 0) return;
  const service = tx.get("service", id)!;
  const lacksRoom = (task: Task): boolean => isLive(task) && !isAssigned(task) && Boolean(task.status?.error);
  const isPromoted = Boolean(service.updateStatus?.canary?.promotedAt);
  const areNeeded = (hasCanary(service) && !isUpdateSuspended(service)) || (isPromoted && !tasks().some(lacksRoom));
  for (const task of additional)
    if (!areNeeded || !isOfPresentCanary({ tx, service }, task)) yield [task.slot, [stop(task, OVER)]];
}
