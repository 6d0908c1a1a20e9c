import type { NodeView } from "#proto/gen/control.ts";
import { HealthState, NodeState, type Task, TaskState, type TaskStatus } from "#proto/gen/types.ts";
import { statusTime } from "#proto/model/status-time.ts";
import { isStandalone } from "#proto/model/task.ts";
import type { Condition, Description } from "#tsctl/describe/description.ts";
import { stable } from "#tsctl/describe/stable.ts";
import { nodeNameOf } from "#tsctl/output/nodes.ts";
import { enumName } from "#tsctl/output/plain.ts";
import { taskPorts } from "#tsctl/service/ports.ts";

const placed = (task: Task, node: string): Condition => ({
  name: "placed",
  holds: task.nodeId !== "",
  since: task.nodeId === "" ? statusTime(task) : undefined,
  text: task.nodeId === "" ? task.status?.error || "no node was chosen yet" : `on ${node}`,
  remedy: "tsctl node ls",
});

const nodeReady = (view: NodeView | undefined, task: Task): Condition[] => {
  if (task.nodeId === "") return [];
  const name = view === undefined ? task.nodeId : nodeNameOf(view);
  const status = view?.node?.status;
  const text = status === undefined ? `${name} was removed` : `${name} ${status.message}`.trim();
  const remedy = status && `tsctl describe node ${name}`;
  return [{ name: "node ready", holds: status?.state === NodeState.NODE_READY, since: status?.since, text, remedy }];
};

/** How often the node has restarted a standalone container. */
const restartsText = ({ restarts, restartReason }: TaskStatus): string => {
  if (restarts === 0) return "";
  const times = restarts === 1 ? "once" : `${restarts} times`;
  return `, restarted ${times}, last after: ${restartReason.replace(/^task: /, "") || "exit code 0"}`;
};

const running = (task: Task): Condition => {
  const { id, name, serviceId, status, desiredState } = task;
  const state = status?.state ?? TaskState.TASK_NEW;
  const isSaidBelow = status !== undefined && status.error === status.restartReason;
  const error = isSaidBelow ? "" : (status?.error ?? "").replace(/^task: /, "");
  const restarts = status === undefined ? "" : restartsText(status);
  // The tasks of jobs should end by themselves.
  const isStopped = desiredState > TaskState.TASK_COMPLETE ? ", it should not run any more" : "";
  return {
    name: "running",
    holds: state === TaskState.TASK_RUNNING || state === TaskState.TASK_COMPLETE,
    since: statusTime(task),
    text: `${enumName(TaskState, state)}${error === "" ? "" : `: ${error}`}${restarts}${isStopped}`,
    remedy: state >= TaskState.TASK_STARTING ? `tsctl logs --tail 50 ${serviceId === "" ? name : id}` : undefined,
  };
};

const healthy = ({ id, status }: Task): Condition[] => {
  const { state, results = [] } = status?.health ?? {};
  if (state === undefined || status?.state !== TaskState.TASK_RUNNING) return [];
  const last = results.at(-1);
  const text = last === undefined ? "" : last.output.trim() || `the check ended with exit code ${last.exitCode}`;
  const holds = state !== HealthState.HEALTH_UNHEALTHY;
  return [{ name: "healthy", holds, since: last?.at, text: holds ? "" : text, remedy: `tsctl logs --tail 50 ${id}` }];
};

/**
 * @param node undefined if the task has none, or if it was removed
 * @param ofService all tasks of its service
 */
export const describeTask = (
  task: Task,
  node: NodeView | undefined,
  ofService: readonly Task[],
  now: number,
): Description => {
  const addresses = task.attachments.flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6]).filter((address) => address !== "");
  return {
    fields: [
      [isStandalone(task) ? "Container" : "Task", `${task.name} (${task.id})`],
      ["Service", task.serviceName],
      ["Image", task.spec?.container?.image],
      ["Addresses", addresses.join(", ")],
      ["Ports", taskPorts(task.ports)],
    ],
    conditions: [
      placed(task, node === undefined ? task.nodeId : nodeNameOf(node)),
      ...nodeReady(node, task),
      running(task),
      ...stable(
        ofService.filter(({ name }) => name === task.name),
        now,
      ),
      ...healthy(task),
    ],
    causes: [],
    next: `tsctl logs --tail 50 ${task.name}`,
  };
};
