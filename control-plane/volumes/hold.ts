// The one way in which moves, backups and restores stop the tasks of a volume. They ask the service's budget, and wait while
// it refuses. The caller's record fences the scheduler, so new tasks only start when the work is done.

import { continuedWait } from "#control-plane/orchestrator/budget.ts";
import {
  refusalToStop,
  type Stopped,
  stopForVolume,
  type VolumeWork,
} from "#control-plane/orchestrator/reasons/volume.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import type { BudgetWait, Service, Task } from "#proto/gen/types.ts";
import { objectName } from "#proto/model/object-names.ts";
import { isRollingOut } from "#proto/model/service.ts";
import { isLive, isWorking } from "#proto/model/task.ts";

/** The tasks of services that must stop together, and what for. */
export type Hold = VolumeWork & { readonly tasks: readonly Task[] };

/** Why the tasks can't stop yet. */
export type Delay = {
  readonly wait: BudgetWait;
  /** Only the repair of a broken replica ends it. */
  readonly isLasting: boolean;
  /** When time alone may end it (ms), or Infinity. */
  readonly retryAt: number;
  /** A change of these services or their tasks may end it. */
  readonly serviceIds: readonly string[];
};

const serviceIdsOf = ({ tasks }: Hold): string[] => [...new Set(tasks.map(({ serviceId }) => serviceId))];

/** Lasts until this task serves. */
export const delayUntilServing = (task: Task, change: Hold["code"], now: number): Delay => {
  const wait = { change, service: task.serviceName, replicas: [task.name], since: now, until: 0 };
  return { wait, isLasting: false, retryAt: Infinity, serviceIds: [task.serviceId] };
};

const updateDelay = (tx: ReadTx, now: number, hold: Hold, service: Service): Delay => {
  const serviceIds = serviceIdsOf(hold);
  const awaited = tx.tasksOfService(service.id).find((task) => isLive(task) && !isWorking(task));
  if (awaited !== undefined) return { ...delayUntilServing(awaited, hold.code, now), serviceIds };
  const wait = { change: hold.code, service: objectName(service), replicas: [], since: now, until: 0 };
  return { wait, isLasting: false, retryAt: Infinity, serviceIds };
};

/** Whether work on a volume waits for the service's update. An update with a stranded task waits for the work instead. */
export const awaitsUpdate = (service: Service, stranded: readonly Task[] = []): boolean =>
  isRollingOut(service) && !stranded.some(({ serviceId }) => serviceId === service.id);

/** Undefined if the tasks may stop now. */
export const delayOf = (tx: ReadTx, now: number, hold: Hold): Delay | undefined => {
  const serviceIds = serviceIdsOf(hold);
  const services = serviceIds.flatMap((id) => tx.get("service", id) ?? []);
  const updated = services.find((service) => awaitsUpdate(service, hold.stranded));
  // An update would judge the held replacements as its own. A restore goes on, because the update may need its data.
  if (updated !== undefined && hold.code !== "restore") return updateDelay(tx, now, hold, updated);
  const refusal = refusalToStop(tx, now, hold.tasks, hold);
  if (refusal === undefined) return undefined;
  const { wait, isLasting, retryAt } = refusal;
  return { wait, isLasting, retryAt, serviceIds };
};

/** Must run alone, in the transaction that fences the scheduler. During a delay, it writes nothing and returns undefined. */
export const holdTasks = (tx: Tx, ctx: WriteContext, hold: Hold): readonly Stopped[] | undefined => {
  if (delayOf(tx, ctx.now, hold) !== undefined) return undefined;
  const result = stopForVolume(tx, ctx, hold.tasks, hold);
  return result.refusal === undefined ? result.stopped : undefined;
};

/** The record of a move, backup or restore that says what it waits for now. */
export const withWait = <T extends { readonly budgetWait?: BudgetWait | undefined }>(
  record: T,
  delay: Delay | undefined,
): T => ({
  ...record,
  budgetWait: delay && continuedWait(record.budgetWait, delay.wait),
});
