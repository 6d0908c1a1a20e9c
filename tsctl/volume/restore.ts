import { fieldError, TswarmError } from "#base/errors.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { askFiles } from "#tsctl/container/files/files.ts";
import { disableOptimizer } from "#tsctl/disable-optimizer.ts";
import { connectedNode } from "#tsctl/node/self.ts";

/** Unpacks an archive in a volume, which is created if it does not exist. */
export const fillVolume = async (
  cli: Cli,
  name: string,
  { node, force }: { readonly node?: string | undefined; readonly force?: true | undefined },
  archive: AsyncIterable<Uint8Array>,
): Promise<void> => {
  const place = node ?? (await connectedNode(cli));
  if (place === "") throw new TswarmError("invalid", "tsctl is connected to a manager. Choose a node with --node.");
  // If there is no archive, no volume must be created.
  const iterator = archive[Symbol.asyncIterator]();
  const first = await iterator.next();
  const whole = (async function* () {
    for (let next = first; !next.done; next = await iterator.next()) yield next.value;
  })();
  const control = await cli.control();
  const { volumes } = await control.listVolumes({ filters: [{ key: "name", values: [name] }], size: false });
  const { volume } = await control.createVolume({ name, node: place, driverOpts: {}, labels: {} });
  const { nodeId } = volume!;
  const value = { path: "/", keepKinds: false, containerOwner: false, onlyEmpty: !force };
  try {
    await askFiles(cli, { volume: name, node: nodeId }, { $case: "write", value }, whole);
  } catch (error) {
    // Tasks would run where the incomplete volume is. If one uses it already, it stays.
    const isNew = !volumes.some((known) => known.name === name && known.nodeId === nodeId);
    // Somebody else has filled it meanwhile.
    const isRefused = error instanceof TswarmError && error.code === "conflict";
    if (isNew && !isRefused) await control.removeVolume({ name, node: nodeId }).catch(() => {});
    throw error;
  }
};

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
