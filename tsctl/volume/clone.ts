import { fieldError } from "#base/errors.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { exitSafely } from "#tsctl/exit-safely.ts";
import { fillVolume, readVolume } from "#tsctl/volume/transfer.ts";

/** The managers would advise --node, which here is the destination. */
const requireOneSource = async (cli: Cli, name: string): Promise<void> => {
  const filters = [{ key: "name", values: [name] }];
  const { volumes } = await (await cli.control()).listVolumes({ filters, size: false });
  const nodes = volumes.filter((volume) => volume.name === name).map(({ hostname }) => hostname);
  if (nodes.length > 1)
    throw fieldError(
      "conflict",
      "volume",
      `${name} is on several nodes: ${nodes.join(", ")}`,
      "Choose one with --from",
    );
};

export const volumeClone: Verb = (noun, cli) =>
  noun
    .command("clone")
    .description("Copy a volume, also to another node")
    .argument("<volume>", "name of the volume")
    .argument("<copy>", "name of the new volume. An existing one must be empty")
    .option("--from <node>", "the node with the volume, if several have one with this name")
    .option("--node <node>", "the node for the copy (default: where it exists, else the connected node)")
    .action(async (name: string, copy: string, options: { from?: string; node?: string }) => {
      exitSafely();
      if (!options.from) await requireOneSource(cli, name);
      await fillVolume(cli, copy, options, readVolume(cli, name, options.from ?? ""));
      cli.out.write(`${copy}\n`);
    });
