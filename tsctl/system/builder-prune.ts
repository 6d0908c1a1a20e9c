import type { Verb } from "#tsctl/cli.ts";
import { refusedOptions } from "#tsctl/flags/refused-options.ts";
import { confirm } from "#tsctl/output/confirm.ts";
import { humanSize } from "#tsctl/output/human.ts";
import { askForDisk, describeNodes, type NodeOptions, nodeOptions } from "#tsctl/system/nodes.ts";

const PARTS = {
  flags: ["--filter <key=value>", "--keep-storage <size>", "--reserved-space <size>"],
  reason: "the build cache can only be removed as a whole",
};

export const builderPrune: Verb = (noun, cli) =>
  nodeOptions(refusedOptions(noun.command("prune"), PARTS))
    .description("Remove the build cache")
    .option("-a, --all", "remove all of it; this is the default")
    .option("-f, --force", "skip the confirmation prompt")
    .action(async (options: NodeOptions & { force?: true }) => {
      if (!options.force && !(await confirm(cli, `This will remove the build cache on ${describeNodes(options)}.`)))
        return;
      const answers = await askForDisk(cli, options, { images: false, named: false, filters: [], buildCache: true });
      const bytes = answers.reduce((sum, { reclaimedBytes }) => sum + reclaimedBytes, 0);
      cli.out.write(`Total reclaimed space: ${humanSize(bytes)}\n`);
    });
