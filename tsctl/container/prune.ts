import { PRUNE_FILTERS } from "#specs/filters.ts";
import type { Verb } from "#tsctl/cli.ts";
import { confirm } from "#tsctl/output/confirm.ts";
import { filterOption } from "#tsctl/output/list.ts";
import { pruneContainers, pruneFilters } from "#tsctl/system/pruning.ts";

export const containerPrune: Verb = (noun, cli) =>
  filterOption(
    noun.command("prune").description("Remove all standalone containers that don't run"),
    "--filter",
    PRUNE_FILTERS,
  )
    .option("-f, --force", "skip the confirmation prompt")
    .action(async (options: { filter: string[]; force?: true }) => {
      const given = await pruneFilters(cli, options.filter);
      if (!options.force && !(await confirm(cli, "This will remove all stopped containers."))) return;
      await pruneContainers(cli, given);
    });
