// Follows the draining of a node. The tasks of services move to other nodes, as fast as their update policies allow.

import { followChanges } from "#client/watch.ts";
import { count } from "#diagnosis/records/text.ts";
import type { Task } from "#proto/gen/types.ts";
import { hasEnded, isRunning, isStandalone } from "#proto/model/task.ts";
import type { Cli } from "#tsctl/cli.ts";
import { readNode } from "#tsctl/node/self.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { type EarlyEnd, startWaiting, type TimeoutOption } from "#tsctl/waiting.ts";

/**
 * Prints how many tasks leave the node. With `wait`, also waits until they have ended, or until Ctrl-C or the timeout.
 * @return why the wait ended early, if it did
 */
export const followDrain = async (
  cli: Cli,
  ref: string,
  { wait, ...limit }: { readonly wait?: boolean } & TimeoutOption,
): Promise<EarlyEnd | undefined> => {
  const { id } = (await readNode(cli, ref)).node!;
  const left = new Map<string, Task>();
  // Standalone containers stay on their node.
  const note = (task: Task, isGone = false): void => {
    if (wait && task.drainError && isRunning(task) && task.drainError !== left.get(task.id)?.drainError)
      warn(cli, `${task.name}: ${task.drainError}`);
    if (!isGone && !isStandalone(task) && !hasEnded(task)) left.set(task.id, task);
    else left.delete(task.id);
  };
  const load = async (): Promise<void> => {
    left.clear();
    const found = await (await cli.control()).listTasks({ filters: [{ key: "node", values: [id] }] });
    for (const task of found.tasks) note(task);
  };
  await load();
  if (left.size === 0) return undefined;
  cli.err.write(`${count(left.size, "task leaves", "tasks leave")} ${ref}. Watch them with: tsctl node ps ${ref}\n`);
  if (!wait) return undefined;
  const waiting = startWaiting(cli, limit);
  const selectors = [{ table: "task", nodeId: id }];
  for await (const changes of followChanges(cli, { selectors, load }, waiting.signal)) {
    for (const { $case, value, isRemoved } of changes) if ($case === "task") note(value, isRemoved);
    if (left.size === 0) break;
  }
  waiting.stop();
  return waiting.reportEarlyEnd(`the tasks of ${ref} to leave`, `tsctl node ps ${ref}`);
};
