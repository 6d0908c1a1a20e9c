// This node's part in the move of a volume (docs/design/volume-moves.md). The destination collects the files in
// `.incoming-<move>-<name>`, which is no volume until it is adopted.

import { existsSync, mkdirSync, renameSync } from "node:fs";
import { join } from "node:path";
import { attempt } from "#base/attempt.ts";
import { fieldError } from "#base/errors.ts";
import { KeyedMutex } from "#base/flow-control/mutex.ts";
import { syncFilesystem } from "#base/linux/files.ts";
import { removeFolders } from "#base/linux/remove-folders.ts";
import { readTextIfExists, syncFolder, writeFileDurably } from "#base/node/files.ts";
import { BOOT_ID } from "#node-agent/containers/runtime/container-record.ts";
import { refuseMounts } from "#node-agent/storage/volumes/filesystem.ts";
import { refuseOccupied } from "#node-agent/storage/volumes/host-paths.ts";
import { type ClaimRoom, measure, type Progress } from "#node-agent/storage/volumes/room.ts";
import { distrustChangedFiles, type Link, receiveFolder, sendFolder } from "#node-agent/storage/volumes/rsync.ts";
import { type Upload, uploadVolume } from "#node-agent/storage/volumes/upload.ts";
import { openFiles, viewForMove } from "#node-agent/storage/volumes/volume-files.ts";
import {
  checkVolumeName,
  filesPath,
  hasOwnFiles,
  isVolume,
  lastUse,
  MOVE_RECORD,
  readSpec,
} from "#node-agent/storage/volumes/volume-folder.ts";

export type Moved = { readonly moveId: string; readonly volume: string };

/** From `beganAt` (ms) on, changes of files may be missed. `bytes` is their disk space, or 0 if it was not measured. */
type Pass = { readonly beganAt: number; readonly bytes: number };

export type VolumeMoves = {
  /**
   * Serves one pass.
   * @param isLast no task may use the volume meanwhile
   */
  send(moved: Moved, isLast: boolean, connect: (pass: Pass) => Promise<Link>, signal: AbortSignal): Promise<void>;
  /** Resolves when the files of the pass are on the disk. Returns why some are missing, or "". */
  receive(moved: Moved, pass: Pass, link: Link, onStep?: Progress["onStep"]): Promise<string>;
  /** Makes the received files a volume. */
  adopt(moved: Moved): Promise<void>;
  /** Removes the received files, also if they were adopted. */
  discard(moved: Moved): Promise<void>;
  /** Takes a new volume from a client instead of another node. */
  upload(upload: Upload): Promise<void>;
};

type Options = {
  /** The folder of all volumes. */
  readonly dir: string;
  readonly runDir: string;
  readonly claimRoom: ClaimRoom;
  /** Resolves when no task uses the volume. Throws `conflict` if one goes on. */
  readonly untilUnused: (name: string) => Promise<void>;
  /** Throws `conflict` if the files of the volume are missing. */
  readonly requireFiles: (name: string) => void;
  readonly onChange: (name: string, isRemoved: boolean) => void;
};

/** In the received folder. It tells an adopted copy from another volume of the same name. `beganAt` is that of the last pass. */
type MoveRecord = { readonly moveId: string; readonly beganAt: number; readonly bootId: string };

const readRecord = (folder: string): MoveRecord | undefined =>
  attempt(() => JSON.parse(readTextIfExists(join(folder, MOVE_RECORD)) ?? ""));

/** After a reboot no file is trusted, because a part of them may not have reached the disk. */
const distrustRecentFiles = async (folder: string): Promise<void> => {
  const record = readRecord(folder);
  const since = record?.bootId === BOOT_ID ? record.beganAt : undefined;
  if (hasOwnFiles(folder)) await distrustChangedFiles(filesPath(folder, {}), since, "mark");
};

export const createVolumeMoves = ({
  dir,
  runDir,
  claimRoom,
  untilUnused,
  requireFiles,
  onChange,
}: Options): VolumeMoves => {
  /** The rsync of an interrupted pass may still be ending. */
  const turns = new KeyedMutex();
  const inTurn = <T>({ moveId, volume }: Moved, work: (folder: string, incoming: string) => Promise<T>): Promise<T> => {
    for (const name of [moveId, volume]) checkVolumeName(name);
    return turns.run(volume, () => work(join(dir, volume), join(dir, `.incoming-${moveId}-${volume}`.slice(0, 255))));
  };

  /** If the managers have not switched to an adopted copy, it is no volume any more. */
  const takeBack = async ({ moveId, volume }: Moved, folder: string, incoming: string): Promise<void> => {
    if (readRecord(folder)?.moveId !== moveId) return;
    await untilUnused(volume);
    renameSync(folder, incoming);
    syncFolder(dir);
    onChange(volume, true);
  };

  const refuseNamesake = (volume: string, folder: string): void => {
    if (isVolume(folder))
      throw fieldError("conflict", "volume", `the destination has a volume ${volume} already`, "Remove it");
  };

  const claimRest = async (incoming: string, bytes: number, progress: Progress): Promise<Disposable> => {
    const received = await measure(incoming, "space", progress.signal);
    return claimRoom(
      Math.max(bytes - received, 0),
      "Free some space on the destination, or choose another one",
      progress,
    );
  };

  return {
    upload: (upload) => uploadVolume({ dir, claimRoom, requireFiles, onChange }, upload),
    send: (moved, isLast, connect, signal) =>
      inTurn(moved, async (folder) => {
        const { volume } = moved;
        refuseMounts(folder);
        requireFiles(volume);
        if (isLast) await untilUnused(volume);
        const [usedAt, beganAt] = [lastUse(folder), Date.now()];
        using files = await openFiles(dir, volume);
        using view = files.isElsewhere ? viewForMove(dir, volume, files.path) : undefined;
        const sent = view?.path ?? folder;
        // The next write to a mapped page then changes the time of its file.
        if (!isLast) await syncFilesystem(files.path);
        // The tasks are down during the last pass, which adds little to the one before.
        const bytes = isLast ? 0 : await measure(sent, "space", signal);
        await sendFolder(sent, runDir, await connect({ beganAt, bytes }));
        if (isLast && lastUse(folder) !== usedAt)
          throw fieldError("conflict", "volume", `${volume} was used or removed meanwhile`, "Try again");
      }),
    receive: (moved, { beganAt, bytes }, link, onStep) =>
      inTurn(moved, async (folder, incoming) => {
        await takeBack(moved, folder, incoming);
        refuseNamesake(moved.volume, folder);
        mkdirSync(incoming, { recursive: true });
        using _ = bytes > 0 ? await claimRest(incoming, bytes, { signal: link.signal, onStep }) : undefined;
        await distrustRecentFiles(incoming);
        const record: MoveRecord = { moveId: moved.moveId, beganAt, bootId: BOOT_ID };
        writeFileDurably(join(incoming, MOVE_RECORD), JSON.stringify(record));
        const problem = await receiveFolder(incoming, MOVE_RECORD, link);
        await syncFilesystem(incoming);
        const origin = attempt(() => readSpec(incoming)?.origin);
        if (origin)
          await refuseOccupied(moved.volume, origin, "Rename that path on the destination, or choose another node");
        return problem;
      }),
    adopt: (moved) =>
      inTurn(moved, async (folder, incoming) => {
        refuseNamesake(moved.volume, folder);
        renameSync(incoming, folder);
        syncFolder(dir);
        onChange(moved.volume, false);
      }),
    discard: (moved) =>
      inTurn(moved, async (folder, incoming) => {
        await takeBack(moved, folder, incoming);
        if (existsSync(incoming)) await removeFolders(incoming);
      }),
  };
};
