// Compose files often have a script without a restart policy, such as one that seeds a database. The default policy would repeat it
// every few seconds. So a new service without a stated policy has completed if a task succeeds before any was stable.

import { sameData } from "#base/same-data.ts";
import { type Service, type ServiceSpec, type Task, type TaskReason, TaskState } from "#proto/gen/types.ts";
import { isGlobal } from "#proto/model/service.ts";
import { observed } from "#proto/model/task.ts";
import type { View } from "../pass.ts";
import { updateConfigOf } from "./status.ts";

export const ONE_SHOT: TaskReason = {
  code: "completed",
  text: "it has succeeded at once, and no restart policy is stated",
};

export const isOneShot = ({ stopReason }: Task): boolean => stopReason?.code === ONE_SHOT.code;

/** `Service.mayComplete` for a spec as the user has sent it. Replicas, ports and health checks show a server. */
export const mayCompleteWith = ({ task, ports, routes, replicas, serviceMode }: ServiceSpec): true | undefined => {
  const isServer =
    replicas > 1 || isGlobal({ serviceMode }) || ports.length + routes.length > 0 || task?.container?.health;
  return (!task?.restart?.condition && !isServer) || undefined;
};

/** The same after an update. Only a deployment tells a stated policy from the stored default. */
export const mayCompleteAfter = (service: Service, given: ServiceSpec, isDeployment: boolean): true | undefined => {
  const isUnchanged = !isDeployment && sameData(given.task?.restart, service.spec!.task!.restart);
  const asked = isUnchanged ? { ...given, task: { ...given.task!, restart: undefined } } : given;
  return (service.mayComplete && mayCompleteWith(asked)) || undefined;
};

/** For a task that has just ended by itself. */
export const completesService = ({ tx, ctx, service }: View, task: Task): boolean => {
  if (!service.mayComplete || observed(task) !== TaskState.TASK_COMPLETE) return false;
  const { monitorMs } = updateConfigOf(service);
  const wasStable = ({ status, runningSince }: Task): boolean => {
    if (runningSince !== undefined) return ctx.now - runningSince >= monitorMs;
    return status!.startedAt > 0 && status!.at - status!.startedAt >= monitorMs;
  };
  return !tx.tasksOfService(service.id).some(wasStable);
};
