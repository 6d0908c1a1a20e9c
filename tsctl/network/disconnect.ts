import type { Verb } from "#tsctl/cli.ts";
import { allowOpeningOption, type OpeningFlag } from "#tsctl/flags/allow-opening.ts";
import { warn } from "#tsctl/output/control-characters.ts";

export const networkDisconnect: Verb = (noun, cli) =>
  noun
    .command("disconnect")
    .description("Disconnect a running container or task from a network")
    .argument("<network>", "name, id or unique prefix of an id")
    .argument("<container>", 'name such as "web.1", id or unique prefix of an id')
    .option("-f, --force", "disconnect even if the node is down")
    .addOption(allowOpeningOption())
    .action(
      async (network: string, task: string, { force = false, allowOpening }: OpeningFlag & { force?: boolean }) => {
        const control = await cli.control();
        const { warnings } = await control.disconnectNetwork({ network, task, force, allowOpening });
        warn(cli, ...warnings);
      },
    );
