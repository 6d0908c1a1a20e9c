// Looks for damage in a repository. A backup reuses stored blocks without reading them, so it notices none.
// These commands take no lock, because that of `restic check` would keep all backups out.

import { askRestic } from "#base/linux/restic.ts";
import { followRestic, ResticError } from "#base/linux/restic-process.ts";
import type { Repository } from "#base/restic-repository.ts";

/** Rethrows the error if it says nothing about the data, because the storage is out of reach. */
const damageIn = async (repository: Repository, error: unknown, signal: AbortSignal): Promise<string> => {
  if (!(error instanceof ResticError) || error.messages.missesConfig) throw error;
  await askRestic(repository, ["cat", "--no-lock", "config"], undefined, signal);
  return error.message;
};

/** Reads and decrypts all files of a snapshot, without storing them. Returns the damage, or "". Throws if it can't tell. */
export const findSnapshotDamage = async (repository: Repository, id: string, signal: AbortSignal): Promise<string> => {
  const dump = (archive: string): Promise<unknown> =>
    followRestic(repository, ["dump", "--no-lock", `--archive=${archive}`, id, "/"], { signal, needs: "Load" });
  try {
    await dump("tar").catch((error) => {
      if (!(error instanceof ResticError)) throw error;
      // zip has no extended attributes, but its compression takes time.
      if (error.messages.exceedsTar) return dump("zip");
      // A prune may have moved the blocks meanwhile.
      if (error.messages.missesFile) return dump("tar");
      throw error;
    });
    // `dump` succeeds if it can't read a subfolder.
    await followRestic(repository, ["ls", "--no-lock", id], { signal, needs: "Load" });
    return "";
  } catch (error) {
    // Without a reason, restic was killed.
    if (error instanceof ResticError && error.messages.reason === "") throw error;
    return damageIn(repository, error, signal);
  }
};

/**
 * Checks that the blocks of all snapshots exist, and reads a part of them. No prune may run meanwhile. Returns like `findSnapshotDamage`.
 * @param part such as "3/12"
 */
export const findRepositoryDamage = async (
  repository: Repository,
  part: string,
  signal: AbortSignal,
): Promise<string> => {
  try {
    await followRestic(repository, ["check", "--no-lock", `--read-data-subset=${part}`], { signal, needs: "Load" });
    return "";
  } catch (error) {
    if (error instanceof ResticError && !error.messages.foundErrors && !error.messages.missesFile) throw error;
    return damageIn(repository, error, signal);
  }
};
