// Reads VPN clients.

import { readTask, untilTask } from "#client/watch.ts";
import type { Task } from "#proto/gen/types.ts";
import { isVpnClient } from "#proto/model/vpn.ts";
import type { Cli } from "#tsctl/cli.ts";
import { startWaiting } from "#tsctl/waiting.ts";

const PATIENCE_MS = 30_000;

export const listClients = async (cli: Cli): Promise<Task[]> => {
  const { tasks } = await (await cli.control()).listTasks({ filters: [{ key: "is-task", values: ["false"] }] });
  return tasks.filter(isVpnClient);
};

/** Returns the client as it is when the condition holds, the time is up or the user interrupts. Undefined if it is gone. */
export const waitForClient = async (
  cli: Cli,
  id: string,
  isDone: (task: Task) => boolean,
): Promise<Task | undefined> => {
  const { signal, stop } = startWaiting(cli, { timeout: PATIENCE_MS });
  return (await untilTask(cli, id, signal, isDone).finally(stop)) ?? readTask(await cli.control(), id);
};
