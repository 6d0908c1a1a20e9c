// The reasons in events: why a task was stopped, and what an update has changed.

import type { CodedText } from "#base/coded-text.ts";
import { sameData } from "#base/same-data.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { SpecChange } from "#proto/gen/control.ts";
import {
  type NetworkSpec,
  NodeAvailability,
  NodeRole,
  type NodeSpec,
  type ServiceSpec,
  type Task,
  TaskState,
} from "#proto/gen/types.ts";
import { eventReason } from "#proto/model/event-info.ts";
import { isDisconnected, isDrained, isLost } from "#proto/model/node.ts";
import { nodeName, objectName } from "#proto/model/object-names.ts";
import { isRebalanced, isRunning, isStandalone } from "#proto/model/task.ts";
import { matchesConstraints } from "#specs/constraint.ts";
import { networkChanges, serviceChanges } from "#specs/spec-changes.ts";

/**
 * Only these settings are shown with their values. Others, such as the environment, may contain passwords, and events
 * are often copied to other systems. The values are Docker's names of these settings in events.
 */
const SHOWN: ReadonlyMap<string, string> = new Map([
  ["image", "image"],
  ["deploy.replicas", "replicas"],
  ["role", "desiredrole"],
  ["availability", "availability"],
]);

const changesText = (changes: readonly SpecChange[]): CodedText => {
  const texts = new Set<string>();
  const args: Record<string, string> = {};
  for (const { field, before, after } of changes) {
    const name = SHOWN.get(field);
    texts.add(name === undefined ? field : `${field}: ${before} -> ${after}`);
    if (name !== undefined) Object.assign(args, { [`${name}.old`]: before, [`${name}.new`]: after });
  }
  return eventReason("changed", args, [...texts].join(", "));
};

/** What differs between two specs of a service, as in "image: web:1 -> web:2, environment". */
export const serviceUpdateText = (state: ReadTx, before: ServiceSpec, after: ServiceSpec): CodedText => {
  const nameOf = (id: string): string => objectName(state.get("network", id) ?? { id });
  const changes = changesText(serviceChanges(nameOf, before, after));
  const isOnlyForced = changes.text === "" && before.task?.forceUpdate !== after.task?.forceUpdate;
  return isOnlyForced ? { ...changes, text: "all tasks are replaced" } : changes;
};

export const networkUpdateText = (before: NetworkSpec, after: NetworkSpec): CodedText =>
  changesText(networkChanges(before, after));

const nameIn = (values: Readonly<Record<string, number>>, value: number): string =>
  (Object.keys(values).find((key) => values[key] === value) ?? "").toLowerCase();

const nodeSettings = ({ role, availability, annotations }: NodeSpec): Readonly<Record<string, string>> => ({
  role: nameIn(NodeRole, role),
  availability: nameIn(NodeAvailability, availability),
  name: annotations?.name ?? "",
  labels: JSON.stringify(Object.entries(annotations?.labels ?? {}).sort()),
});

/** What differs between two specs of a node, as in "availability: active -> drain". Undefined if nothing does. */
export const nodeUpdateText = (before: NodeSpec, after: NodeSpec): CodedText | undefined => {
  if (sameData(before, after)) return undefined;
  const [former, present] = [nodeSettings(before), nodeSettings(after)];
  const fields = Object.keys(former).filter((field) => former[field] !== present[field]);
  const changes = fields.map((field) => ({ field, before: former[field]!, after: present[field]! }));
  return changes.length === 0 ? undefined : changesText(changes);
};

/** Why the task can't stay on its node. Undefined if it could. */
export const evictionReason = (state: ReadTx, task: Task): string | undefined => {
  const node = state.get("node", task.nodeId);
  if (node === undefined) return "its node was removed";
  if (node.status?.left) return `${nodeName(node)} has left the cluster`;
  if (node.status?.silence?.staleTasks.includes(task.id))
    return `${nodeName(node)} is down, and its containers can't answer newer ones`;
  if (isLost(node)) return `${nodeName(node)} is down`;
  if (isDisconnected(node)) return `${nodeName(node)} is disconnected`;
  if (isDrained(node)) return `${nodeName(node)} is drained`;
  const constraints = task.spec?.placement?.constraints ?? [];
  return matchesConstraints(node, constraints)
    ? undefined
    : `${nodeName(node)} no longer satisfies ${constraints.join(", ")}`;
};

/** Why the managers stop a task. Empty if a user stopped its container. `task`: after the change */
export const stopReason = (state: ReadTx, task: Task): string => {
  if (isStandalone(task)) return "";
  const service = state.get("service", task.serviceId);
  if (service === undefined || service.pendingDelete) return "its service was removed";
  const eviction = evictionReason(state, task);
  if (eviction !== undefined) return eviction;
  // Without a recorded reason, each one is possible.
  const mayBeFor = (...codes: string[]): boolean => !task.stopReason || codes.includes(task.stopReason.code);
  if (task.desiredState === TaskState.TASK_REMOVE && mayBeFor("scale", "constraint"))
    return "its service has fewer replicas";
  if (task.isCanary && mayBeFor("canary")) return "its canary has ended";
  if (task.specVersion !== service.specVersion && mayBeFor("update", "rollback", "job_run"))
    return "its service was updated";
  const next =
    isRebalanced(task) && mayBeFor("rebalance", "respread", "shutdown") ? state.get("node", task.moveTo) : undefined;
  if (next !== undefined) return `it moves to ${nodeName(next)}`;
  const isReplaced = state
    .tasksOfService(task.serviceId)
    .some((other) => other.id !== task.id && other.slot === task.slot && isRunning(other));
  return isReplaced ? "another task has taken its place" : "";
};
