import { TswarmError } from "#base/errors.ts";
import type { Filter, Volume } from "#proto/gen/control.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { confirm } from "#tsctl/output/confirm.ts";
import { writeLine } from "#tsctl/output/control-characters.ts";
import { humanSize } from "#tsctl/output/human.ts";
import { filterOption, toFilters } from "#tsctl/output/list.ts";

const ANONYMOUS = "com.docker.volume.anonymous";

export const UNUSED: Filter = { key: "dangling", values: ["true"] };

type Options = { filter: string[]; all?: true; force?: true };

/** Deletes volumes that match the filters, prints their names, and returns their size. */
export const pruneVolumes = async (cli: Cli, filters: Filter[], all: boolean): Promise<number> => {
  const control = await cli.control();
  const { volumes, warnings } = await control.listVolumes({ filters, size: true });
  for (const warning of warnings) writeLine(cli.err, `warning: ${warning}`);
  const removed: Volume[] = [];
  for (const volume of volumes.filter(({ labels }) => all || Object.hasOwn(labels, ANONYMOUS)))
    try {
      await control.removeVolume({ name: volume.name, node: volume.nodeId });
      removed.push(volume);
    } catch (error) {
      // A stopped container has it, or a task has begun to use it.
      if (!(error instanceof TswarmError && error.code === "conflict")) throw error;
    }
  if (removed.length > 0)
    cli.out.write(`Deleted Volumes:\n${removed.map(({ name, hostname }) => `${name} (${hostname})\n`).join("")}\n`);
  return removed.reduce((sum, { sizeBytes }) => sum + (sizeBytes ?? 0), 0);
};

export const volumePrune: Verb = (noun, cli) =>
  filterOption(noun.command("prune").description("Delete unused anonymous volumes on all nodes"), "--filter", [
    "label",
    "label!",
  ])
    .option("-a, --all", "delete volumes with a name too")
    .option("-f, --force", "skip the confirmation prompt")
    .action(async ({ filter, all, force }: Options) => {
      const filters = [...toFilters(filter), UNUSED];
      const which = all ? "all volumes" : "all anonymous volumes";
      if (!force && !(await confirm(cli, `This will delete ${which} that no task uses, on all nodes.`))) return;
      const bytes = await pruneVolumes(cli, filters, all ?? false);
      cli.out.write(`Total reclaimed space: ${humanSize(bytes)}\n`);
    });
