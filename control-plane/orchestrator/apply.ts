// Carries out the steps of plans: the only place where the orchestrator writes tasks. A desired state never decreases, except
// that of a revocable task.

import { removedSecretOf, withPresentSecrets } from "#control-plane/scheduler/present-secrets.ts";
import { getsUserNamespace } from "#control-plane/scheduler/user-namespaces.ts";
import type { Tx, WriteContext } from "#control-plane/state/types.ts";
import { ReplicaData, type Service, Task, type TaskReason, TaskState, TaskStatus } from "#proto/gen/types.ts";
import { STACK_LABEL, specName } from "#proto/model/object-names.ts";
import { isJob } from "#proto/model/service.ts";
import { isAssigned, knownListeners, observed } from "#proto/model/task.ts";
import { withoutLiveSettings } from "#specs/policy/live-settings.ts";
import { isHeldBack } from "./rollout/stable-revision.ts";
import type { EndState, NewTask, Step, TaskChange } from "./steps.ts";

const BLANK = Task.fromPartial({});
const NO_DATA = ReplicaData.fromPartial({});
const BLANK_STATUS = TaskStatus.fromPartial({});

/**
 * Creates a task for the slot, from the service's current spec or, with `from`, from the spec of the replaced task. The
 * agent prepares it immediately unless `wait` says otherwise. `planStart` decides when it starts.
 */
export const createTask = (tx: Tx, ctx: WriteContext, service: Service, slot: number, options: NewTask = {}): Task => {
  const { from, wait, replacesRunning = false, fixedNodeId = "", moveTo = "", isCanary = from?.isCanary } = options;
  const annotations = service.spec?.annotations;
  const current = { spec: service.spec?.task, specVersion: service.specVersion, attempts: 0, attemptsSince: 0 };
  // A task with a removed secret gets no node, so it is better off with the current spec if it may have that.
  const isUpdatedEarly = removedSecretOf(tx, from?.spec, current.spec) !== undefined && !isHeldBack(service);
  const base = from === undefined || isUpdatedEarly ? current : from;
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
    createReason: options.createReason,
    holdsBudget: options.holdsBudget,
    downSince: options.downSince,
    formerListening: knownListeners(tx.listeningTask(service.id)),
    ...(isCanary && { isCanary }),
    userNamespace: getsUserNamespace(tx, spec) || undefined,
    serviceTraits: {
      isJob: isJob(service.spec),
      dependsOn: service.spec?.dependsOn.map((dependency) => dependency.service) ?? [],
      data: service.data ?? NO_DATA,
    },
  };
  tx.put("task", task);
  return task;
};

/** Raises the desired state to `desired`. The first reason stays. A task that was never assigned to a node is deleted instead. */
export const endTask = (tx: Tx, task: Task, desired: EndState, reason?: TaskReason): void => {
  if (!isAssigned(task)) tx.delete("task", task.id);
  else if (task.desiredState < desired)
    tx.put("task", { ...task, desiredState: desired, stopReason: task.stopReason ?? reason, budgetWait: undefined });
};

export const changeTask = (tx: Tx, change: TaskChange): void => {
  // An earlier step may have changed or deleted it.
  const task = tx.get("task", change.task.id);
  if (task === undefined) return;
  if (change.kind === "amend") tx.put("task", { ...task, ...change.fields });
  else if (change.kind === "delete") tx.delete("task", task.id);
  else if (change.kind === "stop") endTask(tx, task, change.state, change.reason);
  else {
    const revocable = observed(task) >= TaskState.TASK_STARTING;
    endTask(tx, { ...task, revocable }, TaskState.TASK_SHUTDOWN, change.reason);
  }
};

/** Returns the new tasks. */
export const applySteps = (
  tx: Tx,
  ctx: WriteContext,
  service: Service,
  slot: number,
  steps: readonly Step[],
): Task[] => {
  const created: Task[] = [];
  for (const step of steps)
    if (step.kind === "create") created.push(createTask(tx, ctx, service, slot, step.task));
    else changeTask(tx, step);
  return created;
};
