import type { Verb } from "#tsctl/cli.ts";
import { disableOptimizer } from "#tsctl/disable-optimizer.ts";
import { fillVolume, readVolume } from "#tsctl/volume/transfer.ts";

export const volumeClone: Verb = (noun, cli) =>
  noun
    .command("clone")
    .description("Copy a volume, also to another node")
    .argument("<volume>", "name of the volume")
    .argument("<copy>", "name of the new volume. An existing one must be empty")
    .option("--from <node>", "the node with the volume, if several have one with this name")
    .option("--node <node>", "the node for the copy (default: the connected node)")
    .action(async (name: string, copy: string, options: { from?: string; node?: string }) => {
      await disableOptimizer();
      await fillVolume(cli, copy, options, readVolume(cli, name, options.from ?? ""));
      cli.out.write(`${copy}\n`);
    });
