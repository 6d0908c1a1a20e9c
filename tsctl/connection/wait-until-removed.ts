// Waits until removed services, containers and networks no longer exist and all their tasks have ended.

import { Readable } from "node:stream";
import { undefinedIfMissing } from "#base/errors.ts";
import type { Control } from "#client/connection.ts";
import { type Change, followChanges, readTask } from "#client/watch.ts";
import { count } from "#diagnosis/records/text.ts";
import type { WatchSelector } from "#proto/gen/control.ts";
import type { Node, Task } from "#proto/gen/types.ts";
import { nodeState } from "#proto/model/node.ts";
import type { Cli } from "#tsctl/cli.ts";
import { nodeNameOf } from "#tsctl/output/nodes.ts";
import { startWaiting, type TimeoutOption } from "#tsctl/waiting.ts";

/**
 * A stack can have 1,000 services. Requests one after the other would take a minute, and all at once keep the managers
 * busy.
 */
const CONCURRENTLY = { concurrency: 20 };

/**
 * Returns true when all objects are removed, and false after Ctrl-C or the timeout. Does not wait for tasks on nodes that are
 * down, because these may never return. Prints them to stderr instead.
 * @param ids services or standalone containers, depending on `table`
 * @param networks networks that the managers remove after the last of these tasks has ended
 */
export const waitUntilRemoved = async (
  cli: Cli,
  table: "service" | "task",
  ids: readonly string[],
  { timeout, networks = [] }: TimeoutOption & { readonly networks?: readonly string[] },
): Promise<boolean> => {
  if (ids.length + networks.length === 0) return true;
  const left = new Set(ids);
  const leftNetworks = new Set(networks);
  const tasks = new Map<string, Task>();
  const nodes = new Map<string, Node>();
  const isDown = (nodeId: string): boolean => nodeState(nodes.get(nodeId)) === "down";
  const tasksOf = (id: string): Task[] =>
    [...tasks.values()].filter((task) => id === (table === "service" ? task.serviceId : task.id));

  /** The remaining tasks of a service or container. Undefined if it no longer exists. */
  const remainingTasks = async (control: Control, id: string): Promise<readonly Task[] | undefined> => {
    if (table === "task") {
      const task = await readTask(control, id);
      return task && [task];
    }
    const service = await undefinedIfMissing(control.getService({ ref: id }));
    return service && (await control.listTasks({ filters: [{ key: "service", values: [id] }] })).tasks;
  };
  const load = async (control: Control): Promise<void> => {
    if (table === "service")
      for (const { node } of (await control.listNodes({ filters: [] })).nodes) nodes.set(node!.id, node!);
    tasks.clear();
    const loadObject = async (id: string): Promise<void> => {
      const found = await remainingTasks(control, id);
      if (found === undefined) left.delete(id);
      for (const task of found ?? []) tasks.set(task.id, task);
    };
    const loadNetwork = async (ref: string): Promise<void> => {
      if ((await undefinedIfMissing(control.getNetwork({ ref }))) === undefined) leftNetworks.delete(ref);
    };
    await Readable.from([...left]).forEach(loadObject, CONCURRENTLY);
    // A worker can only ask for its own node.
    const nodeIds = new Set([...tasks.values()].map(({ nodeId }) => nodeId).filter((id) => id !== ""));
    for (const ref of table === "task" ? nodeIds : []) {
      const node = (await undefinedIfMissing(control.getNode({ ref })))?.node?.node;
      if (node) nodes.set(ref, node);
    }
    await Readable.from([...leftNetworks]).forEach(loadNetwork, CONCURRENTLY);
  };
  const apply = ({ $case, value, isRemoved }: Change): void => {
    if ($case === "node") nodes.set(value.id, value);
    if ($case === "task" && !isRemoved) tasks.set(value.id, value);
    if ($case === "task" && isRemoved) tasks.delete(value.id);
    if ($case === table && isRemoved) left.delete(value.id);
    if ($case === "network" && isRemoved) leftNetworks.delete(value.id);
  };
  const isStuck = (id: string): boolean => tasksOf(id).length > 0 && tasksOf(id).every((task) => isDown(task.nodeId));
  const settled = (): boolean => (left.size > 0 ? [...left].every(isStuck) : leftNetworks.size === 0);

  const selectors: Partial<WatchSelector>[] = [{ table: "node" }, ...ids.map((id) => ({ table, id }))];
  if (table === "service") selectors.push(...ids.map((id) => ({ table: "task", serviceId: id })));
  for (const id of networks) selectors.push({ table: "network", id });
  const waiting = startWaiting(cli, { timeout });
  for await (const changes of followChanges(cli, { selectors, load }, waiting.signal)) {
    changes.forEach(apply);
    if (settled()) break;
  }
  waiting.stop();
  const counts = [
    [left.size, table === "service" ? "service" : "container"],
    [leftNetworks.size, "network"],
  ] as const;
  const awaited = counts.filter(([size]) => size > 0).map(([size, what]) => count(size, what));
  if (awaited.length > 0 && waiting.reportEarlyEnd(`${awaited.join(" and ")} to be removed`, "tsctl ps")) return false;
  for (const [nodeId, lost] of Map.groupBy([...left].flatMap(tasksOf), (task) => task.nodeId)) {
    const name = nodeNameOf({ node: nodes.get(nodeId) });
    const what = count(lost.length, "task is", "tasks are");
    const remedy = `If the node will not come back: tsctl node rm --force ${name}`;
    cli.err.write(`${what} on node ${name}, which is down, and will be removed when it is back. ${remedy}\n`);
  }
  return true;
};
