import { fieldError } from "#base/errors.ts";
import type { Verb } from "#tsctl/cli.ts";
import { disableOptimizer } from "#tsctl/disable-optimizer.ts";
import { readVolume } from "#tsctl/volume/transfer.ts";

export const volumeBackup: Verb = (noun, cli) =>
  noun
    .command("backup")
    .description("Write the files of a volume to a tar archive")
    .argument("<volume>", "name of the volume")
    .option("-o, --output <file>", "write to this file instead of standard output")
    .option("--node <node>", "the node with the volume, if several have one with this name")
    .action(async (name: string, options: { output?: string; node?: string }) => {
      if (options.output === undefined && cli.out.isTTY)
        throw fieldError("invalid", "--output", "the archive can't be shown on a terminal", "Name a file with -o FILE");
      await disableOptimizer();
      const archive = readVolume(cli, name, options.node ?? "");
      if (options.output !== undefined) {
        await cli.save(options.output, archive);
        return;
      }
      for await (const bytes of archive) {
        cli.out.write(bytes);
        await cli.out.drained();
      }
    });
