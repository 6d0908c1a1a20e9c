// Saves the cluster's state, and then the images that it needs.

import { openRepository, saveSnapshot } from "#base/linux/restic.ts";
import { passwordOf } from "#base/restic-repository.ts";
import { sleepWith } from "#base/sleep.ts";
import { repositoryOf, sealsWithUnlockKey } from "#control-plane/operations/cluster/backup-settings.ts";
import { encodeState, encodeStateWithPassword } from "#control-plane/store/backup-file/encode-state.ts";
import { type JobContext, write } from "#control-plane/volumes/job.ts";
import { neededImages } from "#control-plane/volumes/needed-images.ts";
import { changeSeries } from "#control-plane/volumes/series.ts";
import { BackupSnapshot, type SavedImage } from "#proto/gen/types.ts";
import { imageId, STATE_FILE, STATE_SERIES, snapshotFlags } from "#proto/model/backup.ts";
import { nodeNameOr } from "#proto/model/object-names.ts";
import { deployedDigest } from "./deployed.ts";
import { saveImages } from "./save-images.ts";

const saveStateFile = async (
  { replicated: { state }, log, clock, signal }: JobContext,
  images: readonly SavedImage[],
  isUnscheduled: boolean,
): Promise<BackupSnapshot> => {
  const repository = repositoryOf(state);
  const deployed = deployedDigest(state);
  const { raftIds } = log.health();
  const encoded = sealsWithUnlockKey(state)
    ? encodeState(state, raftIds, clock.now(), state.cluster()!.unlockKey)
    : await encodeStateWithPassword(state, raftIds, clock.now(), passwordOf(repository));
  const pieces = [];
  for (const piece of encoded) {
    pieces.push(piece);
    // A leader that is busy for half a second is replaced.
    await sleepWith(clock)(0, signal);
  }
  const nodeId = log.status().members.find(({ leader }) => leader)?.nodeId ?? "";
  const node = nodeNameOr(state.get("node", nodeId), nodeId);
  const bytes = pieces.reduce((sum, { length }) => sum + length, 0);
  const about = { series: STATE_SERIES, node, bytes, at: clock.now(), clusterId: state.cluster()!.id };
  const imageIds = images.flatMap(({ digest }) => imageId(digest) || []).join(" ");
  const snapshot = BackupSnapshot.fromPartial({ ...about, imageIds, deployed });
  const args = [...snapshotFlags(snapshot, isUnscheduled), "--stdin", `--stdin-filename=${STATE_FILE}`];
  return { ...snapshot, id: await saveSnapshot(repository, args, { signal, input: pieces }) };
};

/** A recovery may find the repository read-only or locked. Jobs that need the key report why it is missing. */
const prepareForWorkers = async ({ replicated: { state }, access, logger }: JobContext): Promise<void> => {
  if (state.count("node") === state.managers().length) return;
  await access
    .forWorkers()
    .catch((error) => logger.warn("failed to add the workers' key to the repository", { error }));
};

/** An image that can't be saved is recorded with its error, and does not fail the backup of the state. */
export const saveState = async (context: JobContext, isUnscheduled: boolean): Promise<BackupSnapshot> => {
  const { state } = context.replicated;
  await openRepository(repositoryOf(state));
  const needed = state.cluster()!.spec!.backup?.withoutImages ? [] : neededImages(state);
  const last = await saveStateFile(context, needed, isUnscheduled);
  const images = await saveImages(context, needed);
  await prepareForWorkers(context);
  await write(context, (tx) =>
    changeSeries(tx, STATE_SERIES, (series) => ({ ...series, last, images, needsCleanup: true })),
  );
  return last;
};
