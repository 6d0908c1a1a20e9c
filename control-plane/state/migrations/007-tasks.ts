// Gives tasks the fields that releases before 0.3.0 have not written, and takes the arguments of commands out of their errors.
import { sameData } from "#base/same-data.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type ServiceTraits, type Task, TaskState } from "#proto/gen/types.ts";
import { withCodes } from "#proto/model/earlier-shapes.ts";
import { withoutArguments } from "#proto/model/hide-arguments.ts";
import { isJob } from "#proto/model/service.ts";
import { changedAt, isStandalone } from "#proto/model/task.ts";
import type { Migration } from "./migration.ts";

const traitsOf = (tx: ReadTx, { serviceId }: Task): ServiceTraits => {
  const spec = tx.get("service", serviceId)?.spec;
  return { isJob: isJob(spec), dependsOn: spec?.dependsOn.map(({ service }) => service) ?? [] };
};

export const tasks: Migration<"task"> = {
  name: "tasks",
  table: "task",
  rewrite(tx, task) {
    const next = { ...task };
    if (!isStandalone(task)) next.serviceTraits ??= traitsOf(tx, task);
    if (task.status?.state === TaskState.TASK_RUNNING) next.runningSince ??= changedAt(task);
    if (task.status !== undefined) next.status = withoutArguments(withCodes(task.status), task.spec);
    if (!sameData(next, task)) tx.put("task", next);
  },
};
