import { fieldError } from "#base/errors.ts";
import { PRUNE_FILTERS } from "#specs/filters.ts";
import type { Verb } from "#tsctl/cli.ts";
import { confirm } from "#tsctl/output/confirm.ts";
import { humanSize } from "#tsctl/output/human.ts";
import { filterOption } from "#tsctl/output/list.ts";
import { describeNodes, nodeOptions } from "#tsctl/system/nodes.ts";
import {
  type PruneOptions,
  pruneContainers,
  pruneFilters,
  pruneImages,
  pruneNetworks,
  pruneVolumes,
} from "#tsctl/system/pruning.ts";

export const systemPrune: Verb = (noun, cli) =>
  nodeOptions(filterOption(noun.command("prune"), "--filter", PRUNE_FILTERS))
    .description("Remove what is not used: stopped containers, networks, images without a name, and the build cache")
    .option("-a, --all", "remove all unused images, not only those without a name")
    .option("--volumes", "delete unused anonymous volumes too")
    .option("-f, --force", "skip the confirmation prompt")
    .action(async (options: PruneOptions & { volumes?: true }) => {
      const { all, volumes, force } = options;
      const filters = await pruneFilters(cli, options.filter);
      if (volumes && filters.some(({ key }) => key === "until"))
        throw fieldError("invalid", "--filter", "volumes can't be filtered by `until`", "Leave out --volumes");
      // Nothing is removed if a name is wrong.
      for (const ref of options.node ?? []) await (await cli.control()).getNode({ ref });
      const question = [
        "This will remove, in the whole cluster:",
        "  - all stopped standalone containers",
        "  - all unused networks",
        ...(volumes ? ["  - all unused anonymous volumes"] : []),
        `and on ${describeNodes(options)}:`,
        `  - all unused images${all ? "" : " without a name"}`,
        ...(filters.length === 0 ? ["  - the build cache"] : [`but only those with ${options.filter.join(", ")}`]),
      ];
      if (!force && !(await confirm(cli, question.join("\n")))) return;
      await pruneContainers(cli, filters);
      await pruneNetworks(cli, filters);
      const ofVolumes = volumes ? await pruneVolumes(cli, filters, false) : 0;
      // The build cache has no labels, and can only be removed as a whole.
      const ofImages = await pruneImages(cli, options, filters, filters.length === 0);
      cli.out.write(`Total reclaimed space: ${humanSize(ofVolumes + ofImages)}\n`);
    });
