import type { Verb } from "#tsctl/cli.ts";
import { confirm } from "#tsctl/output/confirm.ts";
import { humanSize } from "#tsctl/output/human.ts";
import { filterOption, toFilters } from "#tsctl/output/list.ts";
import { pruneVolumes } from "#tsctl/system/pruning.ts";

type Options = { filter: string[]; all?: true; force?: true };

export const volumePrune: Verb = (noun, cli) =>
  filterOption(noun.command("prune").description("Delete unused anonymous volumes on all nodes"), "--filter", [
    "label",
    "label!",
  ])
    .option("-a, --all", "delete volumes with a name too")
    .option("-f, --force", "skip the confirmation prompt")
    .action(async ({ filter, all, force }: Options) => {
      const filters = toFilters(filter);
      const which = all ? "all volumes" : "all anonymous volumes";
      if (!force && !(await confirm(cli, `This will delete ${which} that no container or service uses, on all nodes.`)))
        return;
      const bytes = await pruneVolumes(cli, filters, all ?? false);
      cli.out.write(`Total reclaimed space: ${humanSize(bytes)}\n`);
    });
