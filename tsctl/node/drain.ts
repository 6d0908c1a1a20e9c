// Follows the draining of a node. The tasks of services move to other nodes, as fast as their update policies allow.

import { TswarmError } from "#base/errors.ts";
import { followChanges } from "#client/watch.ts";
import { withDeadline } from "#diagnosis/records/budget-waits.ts";
import { count } from "#diagnosis/records/text.ts";
import type { Task } from "#proto/gen/types.ts";
import { isDrained } from "#proto/model/node.ts";
import { hasEnded, isLive, isRunning, isStandalone } from "#proto/model/task.ts";
import { isVpnClient } from "#proto/model/vpn.ts";
import type { Cli } from "#tsctl/cli.ts";
import { readNode } from "#tsctl/node/self.ts";
import { waitPrinter } from "#tsctl/output/budget-waits.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { type EarlyEnd, startWaiting, type TimeoutOption } from "#tsctl/waiting.ts";

/**
 * Prints how many tasks leave the node. With `wait`, also waits until they have ended, or until Ctrl-C or the timeout.
 * Throws TswarmError `conflict` if somebody ends the drain meanwhile.
 * @return why the wait ended early, if it did
 */
export const followDrain = async (
  cli: Cli,
  ref: string,
  { wait, ...limit }: { readonly wait?: boolean } & TimeoutOption,
): Promise<EarlyEnd | undefined> => {
  const { id, drainDeadline } = (await readNode(cli, ref)).node!;
  const left = new Map<string, Task>();
  let staying: string[] = [];
  let isOvertaken = false;
  const printWait = waitPrinter(cli);
  const note = (task: Task, isGone = false): void => {
    if (wait && task.drainError && isRunning(task) && task.drainError !== left.get(task.id)?.drainError)
      warn(cli, `${task.name}: ${task.drainError}`);
    if (wait && task.budgetWait && isLive(task)) printWait(task.name, withDeadline(task.budgetWait, drainDeadline));
    if (!isGone && !isStandalone(task) && !hasEnded(task)) left.set(task.id, task);
    else left.delete(task.id);
  };
  const load = async (): Promise<void> => {
    left.clear();
    const found = await (await cli.control()).listTasks({ filters: [{ key: "node", values: [id] }] });
    for (const task of found.tasks) note(task);
    staying = found.tasks
      .filter((task) => isStandalone(task) && isRunning(task))
      .map((task) => (isVpnClient(task) ? `VPN client ${task.name}` : task.name));
    isOvertaken = !isDrained((await readNode(cli, id)).node);
  };
  await load();
  if (staying.length > 0)
    warn(cli, `a drain does not move containers, so these keep running on ${ref}: ${staying.sort().join(", ")}`);
  if (left.size === 0) return undefined;
  cli.err.write(`${count(left.size, "task leaves", "tasks leave")} ${ref}. Watch them with: tsctl node ps ${ref}\n`);
  if (!wait) return undefined;
  const waiting = startWaiting(cli, limit);
  const selectors = [
    { table: "task", nodeId: id },
    { table: "node", id },
  ];
  for await (const changes of followChanges(cli, { selectors, load }, waiting.signal)) {
    for (const { $case, value, isRemoved } of changes) {
      if ($case === "task") note(value, isRemoved);
      if ($case === "node") isOvertaken = !isDrained(value);
    }
    if (left.size === 0 || isOvertaken) break;
  }
  waiting.stop();
  if (isOvertaken)
    throw new TswarmError("conflict", `the drain of ${ref} was ended by another change. See: tsctl node ps ${ref}`);
  return waiting.reportEarlyEnd(`the tasks of ${ref} to leave`, `tsctl node ps ${ref}`);
};
