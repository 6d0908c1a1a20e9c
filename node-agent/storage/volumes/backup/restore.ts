// Makes a snapshot a volume of this node. The volume that it replaces is kept under another name. Each step can be repeated
// after the agent has ended.

import { chmodSync, existsSync, mkdtempSync, renameSync } from "node:fs";
import { join } from "node:path";
import { attempt } from "#base/attempt.ts";
import { fieldError, TswarmError } from "#base/errors.ts";
import { exchangePaths, syncFilesystem } from "#base/linux/files.ts";
import { removeFolders } from "#base/linux/remove-folders.ts";
import { restoreSnapshot } from "#base/linux/restic.ts";
import { readTextIfExists, syncFolder, writeFileDurably } from "#base/node/files.ts";
import { refuseMounts } from "#node-agent/storage/volumes/filesystem.ts";
import { refuseOccupied } from "#node-agent/storage/volumes/host-paths.ts";
import type { ClaimRoom, Progress } from "#node-agent/storage/volumes/room.ts";
import {
  checkVolumeName,
  hasOwnFiles,
  isVolume,
  REMOVED,
  RESTORE_RECORD,
  readSpec,
  writeSpec,
} from "#node-agent/storage/volumes/volume-folder.ts";
import type { AgentRestoreRequest } from "#proto/gen/dispatcher.ts";
import { bindVolumeName } from "#proto/model/data.ts";

export type RestoreOptions = {
  /** The folder of all volumes. */
  readonly dir: string;
  readonly claimRoom: ClaimRoom;
  /** Resolves when no task uses the volume. Throws `conflict` if one goes on. */
  readonly untilUnused: (name: string) => Promise<void>;
  readonly onChange: (name: string, isRemoved: boolean) => void;
};

export type Restoring = Progress & {
  /** Resolves when the files may become the volume. */
  untilAllowed(): Promise<void>;
};

const isResultOf = (folder: string, { restoreId }: AgentRestoreRequest): boolean =>
  attempt(() => readTextIfExists(join(folder, RESTORE_RECORD))) === restoreId;

/** Returns the path of the host at which the snapshot was made, or "". */
const download = async (request: AgentRestoreRequest, incoming: string, signal: AbortSignal): Promise<string> => {
  const { repository, snapshot, restoreId } = request;
  await restoreSnapshot(repository!, snapshot, incoming, signal);
  if (!hasOwnFiles(incoming)) throw new TswarmError("invalid", `snapshot ${snapshot} has no volume`);
  const { labels, createdAt, hostPath = "" } = readSpec(incoming)!;
  const owners = request.owners.map(({ service, slot }) => ({ service, slot }));
  writeSpec(incoming, { driverOpts: {}, labels, createdAt, owners });
  writeFileDurably(join(incoming, RESTORE_RECORD), restoreId);
  chmodSync(incoming, 0o755);
  await syncFilesystem(incoming);
  return hostPath;
};

const setAside = async ({ dir, untilUnused, onChange }: RestoreOptions, volume: string, keptAs: string) => {
  // Its files may be missing.
  if (!isVolume(join(dir, volume))) return onChange(volume, true);
  await untilUnused(volume);
  renameSync(join(dir, volume), join(dir, keptAs));
  syncFolder(dir);
  onChange(volume, true);
  onChange(keptAs, false);
};

export const restoreVolume = async (
  options: RestoreOptions,
  request: AgentRestoreRequest,
  { signal, onStep, untilAllowed }: Restoring,
): Promise<void> => {
  const { dir, untilUnused, onChange } = options;
  const { volume, keptAs } = request;
  for (const name of [volume, keptAs || volume]) checkVolumeName(name);
  const [folder, aside] = [join(dir, volume), join(dir, keptAs)];
  refuseMounts(folder);
  if (request.repository === undefined) return setAside(options, volume, keptAs);
  if (isResultOf(folder, request)) return untilAllowed();
  await using cleanup = new AsyncDisposableStack();
  const isStaged = keptAs !== "" && isResultOf(aside, request);
  const incoming = isStaged ? aside : mkdtempSync(join(dir, REMOVED));
  if (!isStaged) {
    cleanup.defer(async () => void (existsSync(incoming) && (await removeFolders(incoming))));
    const remedy = "Free some space, or choose another node with --node";
    using _ = await options.claimRoom(request.bytes, remedy, { signal, onStep });
    const hostPath = await download(request, incoming, signal);
    // The next task would refuse it too, but by then the former ones have stopped.
    if (hostPath !== "" && bindVolumeName(hostPath) === volume && !isVolume(folder))
      await refuseOccupied(volume, hostPath, "Rename that path on the node, or choose another one with --node");
  }
  await untilAllowed();
  await untilUnused(volume);
  signal.throwIfAborted();
  if (!isVolume(folder)) renameSync(incoming, folder);
  else if (keptAs === "")
    throw fieldError("name_conflict", "volume", `the node has a volume ${volume} already`, "Repeat the command");
  else {
    // So the node always has a volume of this name, and no files are in a folder that its next start would delete.
    renameSync(incoming, aside);
    exchangePaths(aside, folder);
    onChange(keptAs, false);
  }
  syncFolder(dir);
  onChange(volume, false);
};
