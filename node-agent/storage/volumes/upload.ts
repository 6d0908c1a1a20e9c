// Creates a volume with the files that a client sends. It does not exist until all of them are on the disk, so no task is placed
// by it or starts on a part of it. If the agent ends meanwhile, its next start deletes the folder.

import { chmodSync, mkdirSync, mkdtempSync, renameSync } from "node:fs";
import { join } from "node:path";
import { fieldError } from "#base/errors.ts";
import { syncFilesystem } from "#base/linux/files.ts";
import { removeFolders } from "#base/linux/remove-folders.ts";
import { syncFolder } from "#base/node/files.ts";
import { refuseMounts } from "#node-agent/storage/volumes/filesystem.ts";
import type { ClaimRoom } from "#node-agent/storage/volumes/room.ts";
import { checkVolumeName, filesPath, isVolume, REMOVED, writeSpec } from "#node-agent/storage/volumes/volume-folder.ts";
import type { NewVolume } from "#proto/gen/control.ts";

export type Upload = NewVolume & {
  readonly name: string;
  /** Puts the files into an empty folder. */
  write(folder: string): Promise<void>;
  readonly signal: AbortSignal;
};

type Options = {
  /** The folder of all volumes. */
  readonly dir: string;
  readonly claimRoom: ClaimRoom;
  /** Throws `conflict` if the files of the volume are missing. */
  readonly requireFiles: (name: string) => void;
  readonly onChange: (name: string, isRemoved: boolean) => void;
};

/** Throws `conflict` if the node has the volume or gets it meanwhile, and `exhausted` if the disk has no room. */
export const uploadVolume = async (
  { dir, claimRoom, requireFiles, onChange }: Options,
  { name, labels, bytes, write, signal }: Upload,
): Promise<void> => {
  checkVolumeName(name);
  const folder = join(dir, name);
  const refuseExisting = (): void => {
    refuseMounts(folder);
    requireFiles(name);
    if (isVolume(folder))
      throw fieldError("conflict", "volume", `the node has a volume ${name} already`, "Repeat the command to use it");
  };
  refuseExisting();
  using _ = await claimRoom(bytes, "Free some space, or choose another node with a constraint", { signal });
  const incoming = mkdtempSync(join(dir, REMOVED));
  try {
    mkdirSync(filesPath(incoming, {}), { mode: 0o755 });
    await write(filesPath(incoming, {}));
    writeSpec(incoming, { driverOpts: {}, labels, createdAt: Date.now() });
    chmodSync(incoming, 0o755);
    await syncFilesystem(incoming);
    signal.throwIfAborted();
    refuseExisting();
    renameSync(incoming, folder);
  } catch (error) {
    await removeFolders(incoming);
    throw error;
  }
  syncFolder(dir);
  onChange(name, false);
};
