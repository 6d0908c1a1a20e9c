// Begins a run of a standalone container on a node that was chosen before.

import { fieldError } from "#base/errors.ts";
import { allocate } from "#control-plane/allocator/allocate.ts";
import { onlyLacksAddress } from "#control-plane/scheduler/degraded.ts";
import { HostPorts } from "#control-plane/scheduler/host-ports.ts";
import { schedule } from "#control-plane/scheduler/schedule.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import { type Node, NodeAvailability, type Task, TaskState, TaskStatus } from "#proto/gen/types.ts";
import { isReady } from "#proto/model/node.ts";
import { nodeNameOr } from "#proto/model/object-names.ts";
import { hasEnded } from "#proto/model/task.ts";
import { portsConflict, portText } from "#specs/network/ports.ts";
import { checkLinks } from "./links.ts";

/** Throws unless the node accepts new tasks now. A container whose node was named does not wait for that node. */
export const checkNode = (node: Node, { mayBePaused = false } = {}): void => {
  const name = nodeNameOr(node, node.id);
  if (!isReady(node))
    throw fieldError(
      "unavailable",
      "node",
      `node ${name} is not ready`,
      "Wait until it is ready, or name another node",
    );
  const availability = node.spec?.availability ?? NodeAvailability.ACTIVE;
  if (availability > NodeAvailability.ACTIVE && !(mayBePaused && availability === NodeAvailability.PAUSE)) {
    const availabilityName = availability === NodeAvailability.DRAIN ? "drain" : "pause";
    throw fieldError(
      "conflict",
      "node",
      `node ${name} accepts no new tasks: its availability is ${availabilityName}`,
      `Name another node, or make it active (tsctl node update --availability active ${name})`,
    );
  }
  const [failing] = node.description?.componentErrors ?? [];
  // The scheduler refuses containers that need the address.
  if (failing !== undefined && !onlyLacksAddress(node))
    throw fieldError(
      "unavailable",
      "node",
      `node ${name} accepts no new tasks: a component of its agent keeps failing: ${failing}`,
      "Wait until it works again, or name another node",
    );
};

/** Throws `conflict` if one of the ports is in use on the node. The error names who uses it. */
export const checkFree = (tx: ReadTx, node: Node, ports: Task["ports"]): void => {
  const tasks = tx.tasksOfNode(node.id).filter((task) => !hasEnded(task));
  const taken = new HostPorts(node, tx.tasksOfNode(node.id), () => false);
  for (const task of tasks) taken.add(task);
  for (const [i, port] of ports.entries()) {
    if (taken.isFree(port)) continue;
    const task = tasks.find((other) => other.ports.some((p) => portsConflict(p, port)));
    const listener = node.description?.hostPorts.find((l) => portsConflict({ ...l, published: l.port }, port));
    const owner = task === undefined ? listener?.owner || "another program" : `task ${task.name}`;
    throw fieldError(
      "conflict",
      `ports[${i}].published`,
      `${owner} uses ${portText(port)} on node ${nodeNameOr(node, node.id)}`,
      "Publish another port, or name another node",
    );
  }
};

/** The task with a new run, which has no addresses and ports yet. */
export const nextRun = (task: Task, ctx: WriteContext, awaitAttach: boolean): Task => {
  const run = task.run + 1;
  const status = TaskStatus.fromPartial({ state: TaskState.TASK_NEW, at: ctx.now, message: "created", run });
  // The file of a VPN client still has this key.
  status.vpnKey = task.status?.vpnKey;
  return {
    ...task,
    run,
    status,
    awaitAttach,
    stop: undefined,
    startRefusal: undefined,
    desiredState: TaskState.TASK_RUNNING,
  };
};

/**
 * Stores a task without addresses and, if possible, allocates them and assigns it to the node at once. This saves the
 * passes of the leader loop, which otherwise does both and tries again what is not possible yet.
 */
export const place = (tx: Tx, ctx: WriteContext, task: Task, node: Node): Task => {
  if (task.run > 0) checkLinks(tx, task, node.id);
  // The node's resources and ports that the task had in its last run are free.
  tx.put("task", { ...task, nodeId: "" });
  const tasks = [task.id];
  allocate(tx, ctx, { tasks, services: [], isConcurrent: true }, ctx.lastAddresses);
  schedule(tx, ctx, { tasks, only: [node] });
  return tx.get("task", task.id)!;
};
