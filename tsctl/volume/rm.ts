import { undefinedIfMissing } from "#base/errors.ts";
import type { Verb } from "#tsctl/cli.ts";
import { changeEach } from "#tsctl/output/each.ts";

export const volumeRm: Verb = (noun, cli) =>
  noun
    .command("rm")
    .alias("remove")
    .description("Delete volumes that no task uses and no service names, on all nodes")
    .argument("<volume...>", "name of a volume")
    .option("--node <node>", "delete them only on this node: name, hostname or id")
    .option("-f, --force", "also delete volumes that a service names, and ignore missing ones")
    .action(async (names: string[], options: { node?: string; force?: true }) => {
      const control = await cli.control();
      await changeEach(cli, names, async (name) => {
        const removal = control.removeVolume({ name, node: options.node ?? "", ...(options.force && { force: true }) });
        await (options.force ? undefinedIfMissing(removal) : removal);
      });
    });
