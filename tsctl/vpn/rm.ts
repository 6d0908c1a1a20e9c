import { fieldError, TswarmError } from "#base/errors.ts";
import { type Task, TaskState } from "#proto/gen/types.ts";
import { observed } from "#proto/model/task.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { changeEach } from "#tsctl/output/each.ts";
import { listClients, waitForClient } from "./clients.ts";

/** Throws `conflict` unless the client's node confirms that the access has ended. */
const removeClient = async (cli: Cli, { id, name }: Task): Promise<void> => {
  await (await cli.control()).removeContainer({ ref: id, force: true });
  if ((await waitForClient(cli, id, () => false)) === undefined) return;
  throw new TswarmError(
    "conflict",
    `the node of ${name} has not confirmed the removal, so the client may have access until it does. See: tsctl vpn ls`,
  );
};

export const vpnRm: Verb = (noun, cli) =>
  noun
    .command("rm")
    .alias("remove")
    .description("Remove clients, and end their connections")
    .argument("<name...>")
    .action(async (names: string[]) => {
      const clients = await listClients(cli);
      await changeEach(cli, names, async (name) => {
        const client = clients.find((task) => task.name === name);
        if (client === undefined)
          throw fieldError("not_found", "name", `there is no VPN client ${JSON.stringify(name)}`, "See `tsctl vpn ls`");
        await removeClient(cli, client);
        if (observed(client) === TaskState.TASK_ORPHANED)
          warn(cli, `the node of ${name} is lost. If it still runs, the client can reach the containers there`);
      });
    });
