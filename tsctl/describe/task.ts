import type { Finding } from "#diagnosis/findings/findings.ts";
import type { NodeView } from "#proto/gen/control.ts";
import { HealthState, type Task, TaskState, type TaskStatus } from "#proto/gen/types.ts";
import { isOnlyCreated } from "#proto/model/container.ts";
import { isReady } from "#proto/model/node.ts";
import { isLive, isStandalone, observed, statusTime } from "#proto/model/task.ts";
import { withoutTaskPrefix } from "#proto/model/task-error.ts";
import { progressOf } from "#proto/model/task-progress.ts";
import { type Condition, type Description, isAnyWrong } from "#tsctl/describe/description.ts";
import { policyFields } from "#tsctl/describe/policy.ts";
import { nodeNameOf } from "#tsctl/output/nodes.ts";
import { enumName } from "#tsctl/output/plain.ts";
import { taskPorts } from "#tsctl/service/ports.ts";

const placed = (task: Task, node: string): Condition => ({
  name: "placed",
  holds: task.nodeId !== "",
  since: task.nodeId === "" ? statusTime(task) : undefined,
  text: task.nodeId === "" ? task.status?.error || "no node was chosen yet" : `on ${node}`,
  next: "tsctl node ls",
});

const nodeReady = (view: NodeView | undefined, task: Task): Condition[] => {
  if (task.nodeId === "") return [];
  const name = view === undefined ? task.nodeId : nodeNameOf(view);
  const status = view?.node?.status;
  const text = status === undefined ? `${name} was removed` : `${name} ${status.message}`.trim();
  const next = status && `tsctl describe node ${name}`;
  return [{ name: "node ready", holds: isReady(view?.node), since: status?.since, text, next }];
};

/** How often the node has restarted a standalone container. */
const restartsText = ({ restarts, restartReason }: TaskStatus): string => {
  if (restarts === 0) return "";
  const times = restarts === 1 ? "once" : `${restarts} times`;
  return `, restarted ${times}, last after: ${withoutTaskPrefix(restartReason) || "exit code 0"}`;
};

const running = (task: Task): Condition => {
  const { id, name, serviceId, status, desiredState } = task;
  const state = observed(task);
  const isSaidBelow = status !== undefined && status.error === status.restartReason;
  const error = (isSaidBelow ? "" : withoutTaskPrefix(status?.error)) || (progressOf(task) ?? "");
  const restarts = status === undefined ? "" : restartsText(status);
  // The tasks of jobs should end by themselves.
  const isStopped = desiredState > TaskState.TASK_COMPLETE ? ", it should not run any more" : "";
  return {
    name: "running",
    holds: state === TaskState.TASK_RUNNING || state === TaskState.TASK_COMPLETE,
    since: statusTime(task),
    text: `${enumName(TaskState, state)}${error === "" ? "" : `: ${error}`}${restarts}${isStopped}`,
    next: state >= TaskState.TASK_STARTING ? `tsctl logs --tail 50 ${serviceId === "" ? name : id}` : undefined,
  };
};

const healthy = ({ status }: Task): Condition[] => {
  const { state, results = [] } = status?.health ?? {};
  if (state === undefined || status?.state !== TaskState.TASK_RUNNING) return [];
  const last = results.at(-1);
  const text = last === undefined ? "" : last.output.trim() || `the check ended with exit code ${last.exitCode}`;
  const holds = state !== HealthState.HEALTH_UNHEALTHY;
  return [{ name: "healthy", holds, since: last?.at, text: holds ? "" : text }];
};

/** Why a task that has no error is not placed or does not run. */
const excuseOf = (task: Task, findings: readonly Finding[]): Pick<Condition, "isDeliberate" | "isOngoing"> => {
  if (task.status?.error || task.startRefusal !== undefined || isAnyWrong(findings)) return {};
  if (isLive(task) && !isOnlyCreated(task)) return { isOngoing: true };
  return { isDeliberate: observed(task) <= TaskState.TASK_SHUTDOWN };
};

/** @param node undefined if the task has none, or if it was removed */
export const describeTask = (task: Task, node: NodeView | undefined, findings: readonly Finding[]): Description => {
  const addresses = task.attachments.flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6]).filter((address) => address !== "");
  const excuse = excuseOf(task, findings);
  return {
    fields: [
      [isStandalone(task) ? "Container" : "Task", `${task.name} (${task.id})`],
      ["Service", task.serviceName],
      ["Canary", task.isCanary ? "yes, in addition to the replicas" : undefined],
      ["Image", task.spec?.container?.image],
      ["Created because", task.createReason?.text],
      ["Stopped because", task.stopReason?.text],
      ["Addresses", addresses.join(", ")],
      ["Ports", taskPorts(task.ports)],
      ...policyFields(task.spec),
      ["User namespace", task.userNamespace ? "auto" : undefined],
    ],
    conditions: [
      { ...placed(task, node === undefined ? task.nodeId : nodeNameOf(node)), ...excuse },
      ...nodeReady(node, task),
      { ...running(task), ...excuse },
      ...healthy(task),
    ],
    findings,
    next: `tsctl logs --tail 50 ${task.name}`,
  };
};
