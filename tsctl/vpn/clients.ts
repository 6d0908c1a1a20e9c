// Reads VPN clients.

import { ignoring } from "#client/errors.ts";
import type { Task } from "#proto/gen/types.ts";
import { isVpnClient } from "#proto/model/vpn.ts";
import type { Cli } from "#tsctl/cli.ts";

const POLL_MS = 200;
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
  const control = await cli.control();
  const interrupt = cli.interrupt();
  for (const deadline = cli.now() + PATIENCE_MS; ; await cli.sleep(POLL_MS, interrupt)) {
    const task = (await control.getTask({ ref: id }).catch(ignoring("not_found")))?.task;
    if (task === undefined || isDone(task) || interrupt.aborted || cli.now() > deadline) return task;
  }
};
