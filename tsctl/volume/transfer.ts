// Reads and fills volumes as archives.

import { TswarmError } from "#base/errors.ts";
import { peek } from "#base/node/peek.ts";
import { archiveOf, callFiles } from "#client/archives.ts";
import type { Cli } from "#tsctl/cli.ts";
import { askFiles } from "#tsctl/container/files/files.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { placeForVolume } from "#tsctl/volume/place.ts";

/** Yields the files of a volume as a tar archive. */
export async function* readVolume(cli: Cli, volume: string, node: string): AsyncGenerator<Uint8Array> {
  yield* archiveOf(callFiles(await cli.control(), { volume, node }, { $case: "read", value: "/" }));
}

/** Unpacks an archive in a volume, which is created if it does not exist. */
export const fillVolume = async (
  cli: Cli,
  name: string,
  { node, force }: { readonly node?: string | undefined; readonly force?: true | undefined },
  archive: AsyncIterable<Uint8Array>,
): Promise<void> => {
  const place = await placeForVolume(cli, node);
  // If there is no archive, no volume must be created.
  const { whole } = await peek(archive, 1);
  const control = await cli.control();
  const { volumes } = await control.listVolumes({ filters: [{ key: "name", values: [name] }], size: false });
  const { volume } = await control.createVolume({ name, ...place, driverOpts: {}, labels: {} });
  const { nodeId } = volume!;
  const users = volumes.filter((known) => known.name === name && known.nodeId === nodeId).flatMap(({ tasks }) => tasks);
  if (force && users.length > 0)
    warn(
      cli,
      `${users.join(", ")} may use these files while they are overwritten, which damages a database. Stop it first`,
    );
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
  try {
    warn(cli, ...(await control.acceptVolumeLoss({ name, fromArchive: true, nodeId })).warnings);
  } catch (error) {
    const { message } = TswarmError.from(error);
    warn(cli, `the files are in place, but ${name} may still count as lost: ${message}`);
  }
};
