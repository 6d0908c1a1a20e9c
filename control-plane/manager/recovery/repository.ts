// Reads the state of a cluster from its restic repository.

import { mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { fieldError } from "#base/errors.ts";
import { restoreSnapshot } from "#base/linux/restic.ts";
import { urlProblem } from "#base/restic-repository.ts";
import { repositoryWith } from "#control-plane/operations/cluster/backup-settings.ts";
import { replaceFile } from "#control-plane/operations/secrets/files.ts";
import type { Tx, WriteContext } from "#control-plane/state/types.ts";
import type { Backup } from "#control-plane/store/backup-file/format.ts";
import { readListing, snapshotsFor } from "#control-plane/volumes/repository.ts";
import { recordRecovery } from "#control-plane/volumes/restore/record-recovery.ts";
import { planRecovery, stateSnapshot } from "#control-plane/volumes/restore/recovery.ts";
import type { RestoreRepository } from "#proto/gen/node.ts";
import type { Recovery } from "#proto/gen/types.ts";
import { BY_TIME, STATE_FILE } from "#proto/model/backup.ts";
import { openSavedState } from "./saved-state.ts";

const FIELDS = { repository: "--repository", secret: "--secret-file" };
const DOWNLOAD_MS = 600_000;

/** The repository may have another address on this host, and another password than at the time of the backup. */
const useRepository = (tx: Tx, ctx: WriteContext, { url, secret }: RestoreRepository): void => {
  const cluster = tx.cluster()!;
  const backup = { ...cluster.spec!.backup!, repository: url };
  tx.put("cluster", { ...cluster, spec: { ...cluster.spec!, backup } });
  const file = tx.fileByName("secret", backup.secret)!;
  const data = Buffer.from(secret);
  if (!file.spec!.data.equals(data)) replaceFile(tx, ctx, file, { ...file.spec!, data });
};

export type FetchedState = {
  /** It is open. */
  readonly backup: Backup;
  /** Makes the changes that its state needs. */
  prepare(tx: Tx, ctx: WriteContext): Recovery;
};

/** Throws like `openSavedState`. @param folder for the download; it is removed afterwards */
export const fetchState = async (
  given: RestoreRepository,
  folder: string,
  unlockKey: string,
): Promise<FetchedState> => {
  const problem = urlProblem(given.url);
  if (problem) throw fieldError("invalid", FIELDS.repository, problem.reason, problem.remedy);
  const repository = repositoryWith(given.url, Buffer.from(given.secret), FIELDS.secret);
  const listing = await readListing(repository, FIELDS);
  const { incomplete } = listing;
  const snapshots = snapshotsFor(listing, given.at === undefined ? given.snapshot : BY_TIME);
  const state = stateSnapshot(snapshots, given.snapshot, given.at);
  const prepare: FetchedState["prepare"] = (tx, ctx) => {
    useRepository(tx, ctx, given);
    planRecovery(tx, ctx, snapshots, given.at);
    return recordRecovery(tx, ctx, snapshots, { state, incomplete, choice: given.choice ?? "" });
  };
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  try {
    await restoreSnapshot(repository, state.id, folder, AbortSignal.timeout(DOWNLOAD_MS));
    return { backup: await openSavedState(join(folder, STATE_FILE), state, given, unlockKey), prepare };
  } finally {
    rmSync(folder, { recursive: true });
  }
};
