// The calls of the Control API for backups and restores, and the checks of their settings that need the repository.
import { fieldError, throwIfInvalid } from "#base/errors.ts";
import { type Repository, reusedPassword } from "#base/restic-repository.ts";
import {
  checkBackupSettings,
  isBackupSecret,
  repositoryOf,
  repositoryWith,
} from "#control-plane/operations/cluster/backup-settings.ts";
import { resolveFile } from "#control-plane/operations/secrets/files.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import {
  checkRepository,
  ensureRepository,
  type Listing,
  readListing,
  SETTINGS,
  snapshotsFor,
} from "#control-plane/volumes/repository.ts";
import { beginRestore, cancelRestores } from "#control-plane/volumes/restore/begin.ts";
import { cancelBackups, requestBackups } from "#control-plane/volumes/series.ts";
import type { RotateFileRequest } from "#proto/gen/control.ts";
import type { BackupSettings } from "#proto/gen/types.ts";
import type { RpcContext } from "#proto/rpc/server.ts";
import { Issues } from "#specs/issues.ts";
import { backupCheckHandlers } from "./backup-checks.ts";
import { limitsOf } from "./limits.ts";
import type { ControlHandlers, StateAccess } from "./state-access.ts";

const withOwnPassword = (repository: Repository, field: string): Repository => {
  const reuse = reusedPassword(repository);
  if (reuse) throw fieldError("invalid", field, `the secret ${reuse.reason}`, reuse.remedy);
  return repository;
};

/** Throws `invalid` if new settings don't open a repository. Returns true if it had to be created. */
export const prepareRepository = async (state: ReadTx, settings: BackupSettings | undefined): Promise<boolean> => {
  const before = state.cluster()?.spec?.backup;
  if (settings === undefined || (settings.repository === before?.repository && settings.secret === before.secret))
    return false;
  const issues = new Issues();
  checkBackupSettings(issues, state, settings);
  throwIfInvalid("The cluster", issues.list);
  return ensureRepository(withOwnPassword(repositoryOf(state, settings), SETTINGS.secret), SETTINGS);
};

/** Throws `invalid` if the secret is that of the backups, and its next version does not open the repository. */
export const checkBackupRotation = async (state: ReadTx, { secret, ref, data }: RotateFileRequest): Promise<void> => {
  const url = state.cluster()?.spec?.backup?.repository;
  if (secret && url !== undefined && isBackupSecret(state, resolveFile(state, "secret", ref)))
    await checkRepository(withOwnPassword(repositoryWith(url, data, "data"), "data"), {
      repository: "data",
      secret: "data",
    });
};

export const backupHandlers = (access: StateAccess) => {
  const { read, writeAlone } = access;
  const listing = async (call: RpcContext): Promise<Listing> => {
    const { snapshots, incomplete } = await readListing(await read((tx) => repositoryOf(tx)), SETTINGS, call.signal);
    const ofData = snapshots.filter(({ image }) => image === undefined);
    return { snapshots: ofData.filter(({ volume }) => limitsOf(call)?.ownsVolume(volume) ?? true), incomplete };
  };
  return {
    ...backupCheckHandlers(access),
    startBackups: ({ volumes }, call) =>
      writeAlone(call, (tx, { now }) => ({ backups: requestBackups(tx, now, volumes) })),
    cancelBackups: ({ volume }, call) =>
      writeAlone(call, (tx, { now }) => ({ backups: cancelBackups(tx, now, volume) })),
    listBackups: () =>
      read((tx) => ({ backups: [...tx.all("backup")], restores: [...tx.all("restore")], losses: [...tx.all("loss")] })),
    listSnapshots: (_, call) => listing(call),
    async restoreVolume(request, call) {
      if (request.cancel) return { restores: await writeAlone(call, (tx, ctx) => cancelRestores(tx, ctx, request)) };
      const found = snapshotsFor(await listing(call), request.snapshot);
      return { restores: [await writeAlone(call, (tx, ctx) => beginRestore(tx, ctx, request, found))] };
    },
  } satisfies ControlHandlers;
};
