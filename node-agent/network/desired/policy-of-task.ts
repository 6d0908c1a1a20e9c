import type { View } from "#node-agent/cluster/session/view.ts";
import type { Policy } from "#proto/gen/policy.ts";
import type { Task } from "#proto/gen/types.ts";
import { isStandalone } from "#proto/model/task.ts";
import { workloadIdOf } from "#specs/policy/workload.ts";

/** The tasks of a service follow its present policy. The view may not have the workload of a new standalone container yet. */
export const policyOfTask = ({ workloads }: Partial<Pick<View, "workloads">>, task: Task): Policy | undefined => {
  const workload = workloads?.get(workloadIdOf(task));
  return workload === undefined && isStandalone(task) ? task.spec?.policy : workload?.policy;
};
