// Follows the draining of a node. The tasks of services move to other nodes, as fast as their update policies allow.

import type { WatchEvent } from "#proto/gen/control.ts";
import type { Task } from "#proto/gen/types.ts";
import { hasEnded, isStandalone } from "#proto/model/task.ts";
import type { Cli } from "#tsctl/cli.ts";
import { follow } from "#tsctl/connection/watch.ts";
import { resolveSelf } from "#tsctl/node/self.ts";
import { startWaiting, type TimeoutOption } from "#tsctl/waiting.ts";

const tasks = (count: number): string => (count === 1 ? "1 task leaves" : `${count} tasks leave`);

/**
 * Prints how many tasks leave the node. With `wait`, also waits until they have ended, or until Ctrl-C or the timeout.
 */
export const followDrain = async (
  cli: Cli,
  ref: string,
  { wait, ...limit }: { readonly wait?: boolean } & TimeoutOption,
): Promise<void> => {
  const control = await cli.control();
  const { id } = (await control.getNode({ ref: await resolveSelf(cli, ref) })).node!.node!;
  const left = new Set<string>();
  // Standalone containers stay on their node.
  const note = (task: Task, isGone = false): void => {
    if (!isGone && !isStandalone(task) && !hasEnded(task)) left.add(task.id);
    else left.delete(task.id);
  };
  const load = async (): Promise<void> => {
    left.clear();
    const found = await (await cli.control()).listTasks({ filters: [{ key: "node", values: [id] }] });
    for (const task of found.tasks) note(task);
  };
  await load();
  if (left.size === 0) return;
  cli.err.write(`${tasks(left.size)} ${ref}. Watch them with: tsctl node ps ${ref}\n`);
  if (!wait) return;
  const event = ({ action, object, previous }: WatchEvent): void => {
    const changed = (object ?? previous)?.object;
    if (changed?.$case === "task") note(changed.value, action === "remove");
  };
  const waiting = startWaiting(cli, limit);
  const selector = { table: "task", id: "", serviceId: "", nodeId: id };
  await follow(cli, [selector], { load, event, settled: () => left.size === 0 }, waiting.signal);
  waiting.reportEarlyEnd(`the tasks of ${ref} to leave`, `tsctl node ps ${ref}`);
  waiting.stop();
};
