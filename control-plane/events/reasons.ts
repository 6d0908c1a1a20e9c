// The reasons in events: why a task was stopped, and what an update has changed.

import { sameData } from "#base/same-data.ts";
import { networkChanges, serviceChanges } from "#control-plane/operations/spec-changes.ts";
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
import { nodeName, objectName } from "#proto/model/object-names.ts";
import { isDrained, isLost, isRebalanced, isRunning, isStandalone } from "#proto/model/task.ts";
import { matchesConstraints } from "#specs/constraint.ts";

/**
 * Only these settings are shown with their values. Others, such as the environment, may contain passwords, and events
 * are often copied to other systems.
 */
const SHOWN: ReadonlySet<string> = new Set(["image", "deploy.replicas"]);

const changesText = (changes: readonly SpecChange[]): string => {
  const text = ({ field, before, after }: SpecChange): string =>
    SHOWN.has(field) ? `${field}: ${before} -> ${after}` : field;
  return [...new Set(changes.map(text))].join(", ");
};

/** What differs between two specs of a service, as in "image: web:1 -> web:2, environment". */
export const serviceUpdateText = (state: ReadTx, before: ServiceSpec, after: ServiceSpec): string => {
  const nameOf = (id: string): string => objectName(state.get("network", id) ?? { id });
  const text = changesText(serviceChanges(nameOf, before, after));
  return text === "" && before.task?.forceUpdate !== after.task?.forceUpdate ? "all tasks are replaced" : text;
};

export const networkUpdateText = (before: NetworkSpec, after: NetworkSpec): string =>
  changesText(networkChanges(before, after));

const nameIn = (values: Readonly<Record<string, number>>, value: number): string =>
  (Object.keys(values).find((key) => values[key] === value) ?? "").toLowerCase();

/** What differs between two specs of a node, as in "availability: active -> drain". */
export const nodeUpdateText = (before: NodeSpec, after: NodeSpec): string => {
  const change = (field: "role" | "availability", values: Readonly<Record<string, number>>): string[] =>
    before[field] === after[field]
      ? []
      : [`${field}: ${nameIn(values, before[field])} -> ${nameIn(values, after[field])}`];
  const labels = sameData(before.annotations?.labels, after.annotations?.labels) ? [] : ["labels"];
  const name = before.annotations?.name === after.annotations?.name ? [] : ["name"];
  return [...change("role", NodeRole), ...change("availability", NodeAvailability), ...name, ...labels].join(", ");
};

/** Why the task can't stay on its node. Undefined if it could. */
export const evictionReason = (state: ReadTx, task: Task): string | undefined => {
  const node = state.get("node", task.nodeId);
  if (node === undefined) return "its node was removed";
  if (node.status?.left) return `${nodeName(node)} has left the cluster`;
  if (isLost(node)) return `${nodeName(node)} is down`;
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
  if (task.desiredState === TaskState.TASK_REMOVE) return "its service has fewer replicas";
  if (task.specVersion !== service.specVersion) return "its service was updated";
  const next = isRebalanced(task) ? state.get("node", task.moveTo) : undefined;
  if (next !== undefined) return `it moves to ${nodeName(next)}`;
  const isReplaced = state
    .tasksOfService(task.serviceId)
    .some((other) => other.id !== task.id && other.slot === task.slot && isRunning(other));
  return isReplaced ? "another task has taken its place" : "";
};

/** Agents begin the errors of tasks with this prefix, as Docker does. */
export const withoutPrefix = (error: string): string => error.replace(/^task: /, "");
