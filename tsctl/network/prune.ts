import { PRUNE_FILTERS } from "#specs/filters.ts";
import type { Verb } from "#tsctl/cli.ts";
import { confirm } from "#tsctl/output/confirm.ts";
import { filterOption } from "#tsctl/output/list.ts";
import { pruneFilters, pruneNetworks } from "#tsctl/system/pruning.ts";

export const networkPrune: Verb = (noun, cli) =>
  filterOption(noun.command("prune").description("Remove all unused networks"), "--filter", PRUNE_FILTERS)
    .option("-f, --force", "skip the confirmation prompt")
    .action(async (options: { filter: string[]; force?: true }) => {
      const filters = await pruneFilters(cli, options.filter);
      if (!options.force && !(await confirm(cli, "This will remove all unused networks."))) return;
      await pruneNetworks(cli, filters);
    });
