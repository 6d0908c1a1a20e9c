import { PRUNE_FILTERS } from "#specs/filters.ts";
import type { Verb } from "#tsctl/cli.ts";
import { confirm } from "#tsctl/output/confirm.ts";
import { humanSize } from "#tsctl/output/human.ts";
import { filterOption } from "#tsctl/output/list.ts";
import { describeNodes, nodeOptions } from "#tsctl/system/nodes.ts";
import { type PruneOptions, pruneFilters, pruneImages } from "#tsctl/system/pruning.ts";

export const imagePrune: Verb = (noun, cli) =>
  nodeOptions(filterOption(noun.command("prune"), "--filter", PRUNE_FILTERS))
    .description("Remove unused images without a name from nodes")
    .option("-a, --all", "remove unused images with a name too")
    .option("-f, --force", "skip the confirmation prompt")
    .action(async (options: PruneOptions) => {
      const filters = await pruneFilters(cli, options.filter);
      const which = options.all ? "all images that no container or service uses" : "all unused images without a name";
      if (!options.force && !(await confirm(cli, `This will remove ${which} on ${describeNodes(options)}.`))) return;
      cli.out.write(`Total reclaimed space: ${humanSize(await pruneImages(cli, options, filters))}\n`);
    });
