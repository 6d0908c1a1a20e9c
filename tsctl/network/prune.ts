import type { Filter } from "#proto/gen/control.ts";
import { objectName } from "#proto/model/object-names.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { confirm } from "#tsctl/output/confirm.ts";
import { filterOption } from "#tsctl/output/list.ts";
import { pruneFilters } from "#tsctl/output/prune-filters.ts";

/** Removes unused networks, and prints their names. */
export const pruneNetworks = async (cli: Cli, filters: Filter[]): Promise<void> => {
  const { removed } = await (await cli.control()).pruneNetworks({ filters });
  if (removed.length === 0) return;
  const names = removed.map((network) => objectName(network)).sort();
  cli.out.write(`Deleted Networks:\n${names.join("\n")}\n`);
};

export const networkPrune: Verb = (noun, cli) =>
  filterOption(noun.command("prune").description("Remove all unused networks"), "--filter", [
    "label",
    "label!",
    "until",
  ])
    .option("-f, --force", "skip the confirmation prompt")
    .action(async (options: { filter: string[]; force?: true }) => {
      const filters = await pruneFilters(cli, options.filter);
      if (!options.force && !(await confirm(cli, "This will remove all unused networks."))) return;
      await pruneNetworks(cli, filters);
    });
