import type { Verb } from "#tsctl/cli.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { changeEach } from "#tsctl/output/each.ts";

export const nodeRm: Verb = (noun, cli) =>
  noun
    .command("rm")
    .alias("remove")
    .description("Remove nodes that have left the cluster")
    .argument("<node...>", "name, id or unique prefix of an id")
    .option("-f, --force", "remove nodes that are still up too")
    .action(async (refs: string[], options: { force?: true }) => {
      const control = await cli.control();
      await changeEach(cli, refs, async (ref) => {
        const { warnings } = await control.removeNode({ ref, force: options.force ?? false });
        warn(cli, ...warnings);
      });
    });
