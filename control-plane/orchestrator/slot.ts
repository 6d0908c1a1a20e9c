// Groups a service's tasks by slot. The state of a slot is derived from its tasks only, so a new leader sees the same.

import { sameData } from "#base/same-data.ts";
import { avoids } from "#control-plane/scheduler/anti-affinity.ts";
import { withRotatedSecrets } from "#control-plane/scheduler/present-secrets.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Route } from "#proto/gen/route.ts";
import {
  type FileReference,
  RestartCondition,
  type Service,
  type Task,
  type TaskReason,
  type TaskSpec,
  TaskState,
} from "#proto/gen/types.ts";
import { isLost } from "#proto/model/node.ts";
import { routedPorts } from "#proto/model/route.ts";
import { isGlobal } from "#proto/model/service.ts";
import { avoidedBy, hasEnded, isLive, isWanted, isWorking, observed } from "#proto/model/task.ts";
import { isNotListening } from "#proto/model/task-error.ts";
import { withPlainName } from "#proto/model/used-images.ts";
import { matchesPlacement } from "#specs/constraint.ts";
import { hostPorts, ingressPorts, samePort } from "#specs/network/ports.ts";
import { withoutLiveSettings } from "#specs/policy/live-settings.ts";

export type Slot = {
  readonly number: number;
  readonly tasks: readonly Task[];
  readonly live: readonly Task[];
  /** Tasks that match the service's current spec. */
  readonly current: readonly Task[];
  /** No task runs here, and the restart policy allows no other one until the service is updated. */
  readonly finished: boolean;
};

/** A service together with the state it was read from. */
export type ServiceInState = {
  readonly tx: Pick<ReadTx, "get" | "all" | "ingressNetwork" | "tasksOfNode" | "fileByName">;
  readonly service: Service;
};

/** Like `filter`, but returns the same array if it has no other tasks. That is the case in most slots. */
const only = (tasks: readonly Task[], matches: (task: Task) => boolean): readonly Task[] =>
  tasks.every(matches) ? tasks : tasks.filter(matches);

export const slotOf = (service: ServiceInState, number: number, tasks: readonly Task[]): Slot => {
  const live = only(tasks, isLive);
  const current = only(tasks, (task) => isCurrent(service, task));
  return { number, tasks, live, current, finished: live.length === 0 && isFinished(tasks, current) };
};

/** @param tasks all tasks of the service */
export const slotsOf = (service: ServiceInState, tasks: readonly Task[]): Map<number, Slot> => {
  const slots = new Map<number, Slot>();
  const present = isGlobal(service.service.spec) ? tasks.filter((task) => !isSuspended(service.tx, task)) : tasks;
  for (const [number, members] of Map.groupBy(present, (task) => task.slot))
    slots.set(number, slotOf(service, number, members));
  return slots;
};

/** A user has asked for another attempt. The failed task only stays for its log. */
export const RETRIED: TaskReason = { code: "retry", text: "the stack was deployed again" };

/** A rotation changes no revision, so updates compare a task as if it had the present values. */
export const asRotated = ({ tx, service }: ServiceInState, task: Task): Task => {
  const spec = task.spec && withRotatedSecrets(tx, service, task.spec);
  return spec === task.spec ? task : { ...task, spec };
};

/**
 * Checks whether a task matches the service's current spec. Usually the versions are equal. After a rollback the
 * service has a new version, but tasks that were never updated already have the wanted spec, so the specs are compared
 * too. Of a job with a schedule, all tasks of the last run are current: a new spec is used by the next run.
 */
export const isCurrent = ({ tx, service }: ServiceInState, task: Task): boolean => {
  if (task.stopReason?.code === RETRIED.code) return false;
  if (service.runs !== undefined) return task.specVersion >= service.runs.specVersion;
  if (task.specVersion === service.specVersion) return true;
  const rotated = asRotated({ tx, service }, task);
  return (
    (sameSpec(rotated.spec, service.spec?.task) || canAdopt({ tx, service }, rotated)) &&
    hasWantedPorts(service, task, tx.ingressNetwork()?.id)
  );
};

/**
 * The last comparison of each task's spec. During an update all tasks of a service are compared again for each change of
 * one of them. Specs in the state are immutable.
 */
const comparisons = new WeakMap<TaskSpec, { readonly wanted: TaskSpec; readonly isSame: boolean }>();

const sameSpec = (spec: TaskSpec | undefined, wanted: TaskSpec | undefined): boolean => {
  if (spec === undefined || wanted === undefined) return spec === wanted;
  const last = comparisons.get(spec);
  if (last?.wanted === wanted) return last.isSame;
  const isSame = sameData(spec, withoutLiveSettings(wanted));
  comparisons.set(spec, { wanted, isSame });
  return isSame;
};

/**
 * The spec with those wanted versions of secrets and configs that a running container can take over. The same object if
 * there are none.
 */
export const withNewFiles = (spec: TaskSpec, wanted: TaskSpec): TaskSpec => {
  const { secrets, configs } = spec.container!;
  const isNew = (file: FileReference, next: FileReference | undefined): next is FileReference =>
    file.signal !== "" && next !== undefined && next.id !== file.id;
  const versions = (files: FileReference[], next: readonly FileReference[] = []): FileReference[] =>
    files.some((file, i) => isNew(file, next[i]))
      ? files.map((file, i) => (isNew(file, next[i]) ? { ...file, id: next[i].id } : file))
      : files;
  const newer = {
    secrets: versions(secrets, wanted.container?.secrets),
    configs: versions(configs, wanted.container?.configs),
  };
  if (newer.secrets === secrets && newer.configs === configs) return spec;
  return { ...spec, container: { ...spec.container!, ...newer } };
};

/** A task that keeps running after a change of its service gets the new constraints and versions of files. */
export const hasToAdopt = (target: ServiceInState, task: Task): boolean =>
  isLive(task) &&
  task.specVersion !== target.service.specVersion &&
  !sameSpec(asRotated(target, task).spec, target.service.spec?.task);

/** The service's spec for such a task. It keeps the secrets that only a restart can replace. */
export const adoptedSpec = ({ spec }: Service, task: Task): TaskSpec => {
  const wanted = withoutLiveSettings(spec!.task)!;
  const { secrets } = withNewFiles(task.spec!, wanted).container!;
  return { ...wanted, container: { ...wanted.container!, secrets } };
};

/** The task's spec, with the wanted `userns` if that only names what the task has by default. */
const withUsernsMode = ({ spec, userNamespace }: Task, wanted: TaskSpec): TaskSpec => {
  const usernsMode = userNamespace ? "auto" : "host";
  if (spec!.container!.usernsMode || wanted.container?.usernsMode !== usernsMode) return spec!;
  return { ...spec!, container: { ...spec!.container!, usernsMode } };
};

const comparable = (spec: TaskSpec): TaskSpec => ({
  ...spec,
  container: withPlainName(spec.container!),
  placement: undefined,
});

/**
 * The task can keep running with the new spec: only its placement differs, and the task's node
 * satisfies the new one, or versions of files that are replaced while it runs.
 */
const canAdopt = ({ tx, service }: ServiceInState, task: Task): boolean => {
  const wanted = withoutLiveSettings(service.spec?.task);
  const node = tx.get("node", task.nodeId);
  if (!wanted?.container || !task.spec?.container || node === undefined || !isLive(task)) return false;
  const spec = withNewFiles(withUsernsMode(task, wanted), wanted);
  // Then the specs differ in something else.
  const hasSameName = spec.container!.image === wanted.container.image;
  if (spec === task.spec && hasSameName && sameData(spec.placement, wanted.placement)) return false;
  const maxReplicas = (placement: typeof wanted.placement): number => placement?.maxReplicasPerNode ?? 0;
  return (
    maxReplicas(spec.placement) === maxReplicas(wanted.placement) &&
    sameData(comparable(spec), comparable(wanted)) &&
    matchesPlacement(node, wanted.placement) &&
    !meetsAvoided(tx, { ...task, spec: wanted })
  );
};

/** An avoided task that stops or has crashed counts too, because its replacement may need the node. */
const meetsAvoided = (tx: Pick<ReadTx, "tasksOfNode">, task: Task): boolean =>
  avoidedBy(task.spec).length > 0 &&
  tx.tasksOfNode(task.nodeId).some((other) => (isWanted(other) || !hasEnded(other)) && avoids(task, other));

/** The task has listened on other ports than all those of these routes. Only a new one shows whether they work. */
export const missesRoutes = ({ status }: Task, routes: readonly Route[]): boolean => {
  const [open, routed] = [status?.listening?.ports ?? [], routedPorts(routes)];
  return open.length > 0 && routed.length > 0 && !routed.some((port) => open.includes(`${port}/tcp`));
};

/**
 * Checks whether the task has the wanted host ports and, if the service has ingress ports or routes, an attachment to the ingress
 * network. That network is not part of the spec. A task with host ports may be attached to it too. Other attachments
 * are ignored, because users can connect running tasks to networks.
 * @param mesh id of the ingress network
 */
const hasWantedPorts = ({ spec }: Service, task: Task, mesh: string | undefined): boolean => {
  // The allocator has yet to give it the present ports.
  if (observed(task) === TaskState.TASK_NEW) return true;
  const { ports: wanted = [], routes = [] } = spec ?? {};
  const ports = hostPorts(wanted);
  const same = ports.every((port, i) => {
    const had = task.ports[i];
    return had !== undefined && samePort({ ...port, published: port.published || had.published }, had);
  });
  if (!same || ports.length !== task.ports.length) return false;
  if (missesRoutes(task, routes) || isNotListening(task)) return false;
  const onMesh = task.attachments.some((attachment) => attachment.networkId === mesh);
  return ingressPorts(wanted).length + routes.length > 0 ? onMesh : !onMesh || task.ports.length > 0;
};

/**
 * The task ended by itself and will not be replaced. The restart supervisor marks this with the desired state COMPLETE.
 */
export const isFinal = (task: Task): boolean => task.desiredState === TaskState.TASK_COMPLETE;

const ENDED_BY_ITSELF: ReadonlySet<TaskState> = new Set([
  TaskState.TASK_COMPLETE,
  TaskState.TASK_FAILED,
  TaskState.TASK_REJECTED,
]);

export const endedByItself = (task: Task): boolean => ENDED_BY_ITSELF.has(observed(task));

/** With the restart condition `none` a slot gets only one task, no matter how that ends. */
export const runsOnce = (spec: TaskSpec | undefined): boolean =>
  spec?.restart?.condition === RestartCondition.RESTART_NONE;

const isFinished = (tasks: readonly Task[], current: readonly Task[]): boolean =>
  tasks.some(isFinal) ||
  current.some((task) => runsOnce(task.spec) && task.nodeId !== "" && task.desiredState !== TaskState.TASK_REMOVE);

export const byNumber = (a: Slot, b: Slot): number => a.number - b.number;

/** The slot is an additional one, in which a canary tries the new version. */
export const isCanarySlot = ({ tasks }: Slot): boolean =>
  tasks.some((task) => task.isCanary && task.desiredState < TaskState.TASK_SHUTDOWN);

/** The slot counts as a replica of the service. */
export const isOccupied = (slot: Slot): boolean => (slot.live.length > 0 || slot.finished) && !isCanarySlot(slot);

/** The slot is occupied, but none of its tasks matches the current spec. */
export const isOutdated = (slot: Slot): boolean =>
  isOccupied(slot) && !slot.current.some(isLive) && !(slot.live.length === 0 && isFinished(slot.current, slot.current));

/**
 * The time (ms) since which the slot matches the spec: when its current task started to run, or 0 if the task has
 * finished for good. Undefined if the slot does not match yet.
 */
export const settledSince = (slot: Slot): number | undefined => {
  const task = slot.current.find(isLive);
  if (task === undefined) return slot.finished && !isOutdated(slot) ? 0 : undefined;
  return isWorking(task) ? task.runningSince : undefined;
};

/**
 * Checks whether a task of a global service is on a node that is down. Such tasks are left alone: no other node can run
 * them, and they may still be running when the node is back.
 */
export const isSuspended = (tx: Pick<ReadTx, "get">, { fixedNodeId }: Task): boolean => {
  const node = fixedNodeId === "" ? undefined : tx.get("node", fixedNodeId);
  return node !== undefined && isLost(node);
};
