// Saves the cluster's state.

import { openRepository, saveSnapshot } from "#base/linux/restic.ts";
import { sleepWith } from "#base/sleep.ts";
import { repositoryOf } from "#control-plane/operations/backup-settings.ts";
import { encodeState } from "#control-plane/store/backup-file/encode-state.ts";
import type { JobContext } from "#control-plane/volumes/job.ts";
import { BackupSnapshot } from "#proto/gen/types.ts";
import { STATE_FILE, STATE_SERIES, snapshotFlags } from "#proto/model/backup.ts";
import { nodeNameOr } from "#proto/model/object-names.ts";

export const saveState = async ({ replicated: { state }, log, clock, signal }: JobContext): Promise<BackupSnapshot> => {
  const repository = repositoryOf(state);
  await openRepository(repository);
  const pieces = [];
  for (const piece of encodeState(state, log.health().raftIds, clock.now(), state.cluster()!.unlockKey)) {
    pieces.push(piece);
    // A leader that is busy for half a second is replaced.
    await sleepWith(clock)(0, signal);
  }
  const nodeId = log.status().members.find(({ leader }) => leader)?.nodeId ?? "";
  const node = nodeNameOr(state.get("node", nodeId), nodeId);
  const bytes = pieces.reduce((sum, { length }) => sum + length, 0);
  const about = { series: STATE_SERIES, node, bytes, at: clock.now(), clusterId: state.cluster()!.id };
  const snapshot = BackupSnapshot.fromPartial(about);
  const args = [...snapshotFlags(snapshot), "--stdin", `--stdin-filename=${STATE_FILE}`];
  return { ...snapshot, id: await saveSnapshot(repository, args, { signal, input: pieces }) };
};
