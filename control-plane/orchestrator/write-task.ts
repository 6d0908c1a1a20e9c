// The orchestrator creates tasks and changes their desired state only here. A desired state never decreases, except that of
// a revocable task.

import { removedSecretOf, withPresentSecrets } from "#control-plane/scheduler/present-secrets.ts";
import { getsUserNamespace } from "#control-plane/scheduler/user-namespaces.ts";
import type { Tx, WriteContext } from "#control-plane/state/types.ts";
import { type Service, Task, TaskState, TaskStatus } from "#proto/gen/types.ts";
import { STACK_LABEL, specName } from "#proto/model/object-names.ts";
import { isJob } from "#proto/model/service.ts";
import { isAssigned, observed } from "#proto/model/task.ts";
import { withoutLiveSettings } from "#specs/policy/live-settings.ts";

/** The task starts at `startAfter` (ms) at the earliest. With `ahead` the agent prepares its container before that. */
type StartDelay = { readonly startAfter: number; readonly ahead: boolean };
export type TaskBase = Pick<Task, "spec" | "specVersion" | "attempts" | "attemptsSince" | "isCanary">;
type TaskOptions = {
  readonly from?: TaskBase;
  readonly wait?: StartDelay;
  readonly replacesRunning?: boolean;
  readonly isCanary?: boolean;
  /** Global services: the only node that may run the task. */
  readonly fixedNodeId?: string;
  /** Rebalancing: the node that should run the task. */
  readonly moveTo?: string;
};

const BLANK = Task.fromPartial({});
const BLANK_STATUS = TaskStatus.fromPartial({});

/**
 * Creates a task for the slot, from the service's current spec or, with `from`, from the spec of the replaced task, unless that has a removed secret. The
 * agent prepares it immediately unless `wait` says otherwise. `promote` decides when it starts.
 */
export const createTask = (
  tx: Tx,
  ctx: WriteContext,
  service: Service,
  slot: number,
  { from, wait, replacesRunning = false, fixedNodeId = "", moveTo = "", isCanary = from?.isCanary }: TaskOptions = {},
): Task => {
  const annotations = service.spec?.annotations;
  const current = { spec: service.spec?.task, specVersion: service.specVersion, attempts: 0, attemptsSince: 0 };
  const base = from === undefined || removedSecretOf(tx, from.spec, current.spec) !== undefined ? current : from;
  const { specVersion, attempts, attemptsSince } = base;
  // Credentials for registries change without a new version, and the new task needs the present ones.
  const spec = withPresentSecrets(
    tx,
    specVersion === service.specVersion ? withoutLiveSettings(current.spec) : base.spec,
  );
  const task: Task = {
    ...BLANK,
    id: ctx.newId(),
    serviceId: service.id,
    slot,
    // As in Docker, tasks of global services are named after their node.
    name: `${specName(service.spec)}.${fixedNodeId || slot}`,
    fixedNodeId,
    spec,
    specVersion,
    attempts,
    attemptsSince,
    status: { ...BLANK_STATUS, state: TaskState.TASK_NEW, at: ctx.now, message: "created" },
    desiredState: wait?.ahead === false ? TaskState.TASK_ACCEPTED : TaskState.TASK_READY,
    serviceName: specName(service.spec),
    stack: annotations?.labels[STACK_LABEL] ?? "",
    startAfter: wait?.startAfter ?? 0,
    replacesRunning,
    moveTo,
    ...(isCanary && { isCanary }),
    userNamespace: getsUserNamespace(tx, spec) || undefined,
    serviceTraits: {
      isJob: isJob(service.spec),
      dependsOn: service.spec?.dependsOn.map((dependency) => dependency.service) ?? [],
    },
  };
  tx.put("task", task);
  return task;
};

/** Raises the desired state to `desired`. A task that was never assigned to a node is deleted instead. */
export const endTask = (
  tx: Tx,
  task: Task,
  desired: typeof TaskState.TASK_COMPLETE | typeof TaskState.TASK_SHUTDOWN | typeof TaskState.TASK_REMOVE,
): void => {
  if (!isAssigned(task)) tx.delete("task", task.id);
  else if (task.desiredState < desired) tx.put("task", { ...task, desiredState: desired });
};

/** Stops a task so that its volumes are at rest. Returns its replacement, which has the same spec. */
export const replaceInPlace = (tx: Tx, ctx: WriteContext, task: Task): Task => {
  endTask(tx, task, TaskState.TASK_SHUTDOWN);
  const options = { from: task, replacesRunning: true, fixedNodeId: task.fixedNodeId };
  return createTask(tx, ctx, tx.get("service", task.serviceId)!, task.slot, options);
};

/** Ends a task whose node can't be told. If it has started, reclaim.ts may keep it when the node returns. */
export const endRevocably = (tx: Tx, task: Task): void => {
  const revocable = observed(task) >= TaskState.TASK_STARTING;
  endTask(tx, { ...task, revocable }, TaskState.TASK_SHUTDOWN);
};

/** Decides whether a revocable task goes on or stops. */
export const settleRevocable = (tx: Tx, task: Task, isKept: boolean): void =>
  tx.put(
    "task",
    isKept ? { ...task, desiredState: TaskState.TASK_RUNNING, revocable: undefined } : { ...task, revocable: false },
  );
