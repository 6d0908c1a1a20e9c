import { fieldError } from "#base/errors.ts";
import type { Verb } from "#tsctl/cli.ts";
import { disableOptimizer } from "#tsctl/disable-optimizer.ts";
import { fillVolume } from "#tsctl/volume/transfer.ts";

export const volumeRestore: Verb = (noun, cli) =>
  noun
    .command("restore")
    .description("Create a volume from an archive, such as one of `volume backup`")
    .argument("<volume>", "name of the volume. An existing one must be empty")
    .option("-i, --input <file>", 'tar archive, optionally compressed with gzip or zstd; "-" for standard input', "-")
    .option("--node <node>", "the node for the volume (default: the connected node)")
    .option("-f, --force", "add the files to a volume that is not empty, and overwrite those with equal names")
    .action(async (name: string, options: { input: string; node?: string; force?: true }) => {
      if (options.input === "-" && cli.in.isTTY)
        throw fieldError("invalid", "--input", "standard input is a terminal", "Name a file, or pipe an archive");
      await disableOptimizer();
      await fillVolume(cli, name, options, cli.pieces(options.input));
      cli.out.write(`${name}\n`);
    });
