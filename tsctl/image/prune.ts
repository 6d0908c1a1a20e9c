import type { Filter } from "#proto/gen/control.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { confirm } from "#tsctl/output/confirm.ts";
import { humanSize } from "#tsctl/output/human.ts";
import { filterOption } from "#tsctl/output/list.ts";
import { pruneFilters } from "#tsctl/output/prune-filters.ts";
import { askForDisk, describeNodes, type NodeOptions, nodeOptions } from "#tsctl/system/nodes.ts";

export type PruneOptions = NodeOptions & { readonly filter: string[]; readonly all?: true; readonly force?: true };

/**
 * Removes unused images, prints their digests, and returns the bytes that became free.
 * @param given the result of `pruneFilters`
 */
export const pruneImages = async (
  cli: Cli,
  options: PruneOptions,
  given: readonly Filter[],
  buildCache = false,
): Promise<number> => {
  // Filters of images have times in seconds, as in Docker's API.
  const filters = given.map(({ key, values }) => ({
    key,
    values: key === "until" ? values.map((ms) => String(Number(ms) / 1_000)) : values,
  }));
  const answers = await askForDisk(cli, options, {
    images: true,
    named: options.all ?? false,
    filters,
    buildCache,
  });
  for (const { hostname, deletedImages } of answers)
    for (const digest of deletedImages) cli.out.write(`Deleted: ${digest}${hostname && ` (${hostname})`}\n`);
  return answers.reduce((sum, { reclaimedBytes }) => sum + reclaimedBytes, 0);
};

export const imagePrune: Verb = (noun, cli) =>
  nodeOptions(filterOption(noun.command("prune"), "--filter", ["label", "label!", "until"]))
    .description("Remove unused images without a name from nodes")
    .option("-a, --all", "remove unused images with a name too")
    .option("-f, --force", "skip the confirmation prompt")
    .action(async (options: PruneOptions) => {
      const filters = await pruneFilters(cli, options.filter);
      const which = options.all ? "all images that no container or service uses" : "all unused images without a name";
      if (!options.force && !(await confirm(cli, `This will remove ${which} on ${describeNodes(options)}.`))) return;
      cli.out.write(`Total reclaimed space: ${humanSize(await pruneImages(cli, options, filters))}\n`);
    });
