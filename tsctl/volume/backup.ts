import type { Verb } from "#tsctl/cli.ts";
import { type OutputOption, outputOption, writeArchive } from "#tsctl/output/archive.ts";
import { readVolume } from "#tsctl/volume/transfer.ts";

export const volumeBackup: Verb = (noun, cli) =>
  noun
    .command("backup")
    .description("Write the files of a volume to a tar archive")
    .argument("<volume>", "name of the volume")
    .addOption(outputOption())
    .option("--node <node>", "the node with the volume, if several have one with this name")
    .action((name: string, options: OutputOption & { node?: string }) =>
      writeArchive(cli, options, async () => readVolume(cli, name, options.node ?? "")),
    );
