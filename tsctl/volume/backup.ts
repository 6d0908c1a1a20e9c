import { fieldError } from "#base/errors.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { archiveOf, callFiles } from "#tsctl/container/files/files.ts";
import { disableOptimizer } from "#tsctl/disable-optimizer.ts";
import { writeLine } from "#tsctl/output/control-characters.ts";

/** Yields the files of a volume as a tar archive. Warns if tasks may change them meanwhile. */
export async function* readVolume(cli: Cli, volume: string, node: string): AsyncGenerator<Uint8Array> {
  const { volumes } = await (await cli.control()).listVolumes({
    filters: [{ key: "name", values: [volume] }],
    size: false,
  });
  const users = volumes.filter(({ name }) => name === volume).flatMap(({ tasks }) => tasks);
  if (users.length > 0)
    writeLine(cli.err, `warning: ${users.join(", ")} may change files meanwhile. Stop it if they belong together`);
  yield* archiveOf(callFiles(cli, { volume, node }, { $case: "read", value: "/" }));
}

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
