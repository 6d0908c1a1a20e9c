import type { Verb } from "#tsctl/cli.ts";
import { warn } from "#tsctl/output/control-characters.ts";

export const networkDisconnect: Verb = (noun, cli) =>
  noun
    .command("disconnect")
    .description("Disconnect a running container or task from a network")
    .argument("<network>", "name, id or unique prefix of an id")
    .argument("<container>", 'name such as "web.1", id or unique prefix of an id')
    .option("-f, --force", "disconnect even if the node is down")
    .action(async (network: string, task: string, options: { force?: true }) => {
      const control = await cli.control();
      const { warnings } = await control.disconnectNetwork({ network, task, force: options.force ?? false });
      warn(cli, ...warnings);
    });
