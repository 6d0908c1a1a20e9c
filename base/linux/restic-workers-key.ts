// The key with which workers open the repository. Each key of restic decrypts all snapshots, so the state is also sealed with the
// user's password. The workers' password is derived from that one, and can't be turned back into it.

import { fieldError, TswarmError } from "#base/errors.ts";
import { addKey, checkPassword, openRepository } from "#base/linux/restic.ts";
import { ResticError } from "#base/linux/restic-process.ts";
import { passwordKey } from "#base/node/password-key.ts";
import { passwordOf, type Repository, reusedPassword } from "#base/restic-repository.ts";

/** What `restic key list` shows as its user. */
const KEY_USER = "tswarm-workers";

const WRITABLE =
  "Let the storage accept new files in keys/ and locks/, or use a writable copy of the repository. Managers need no such key";
const ROTATE = "Put a password that opens the repository into the secret, with `tsctl secret rotate`";

const isWrongPassword = (error: unknown): boolean => error instanceof ResticError && error.messages.hasWrongPassword;

const opens = (repository: Repository): Promise<boolean> =>
  checkPassword(repository).then(
    () => true,
    (error) => (isWrongPassword(error) ? false : Promise.reject(error)),
  );

/** Returns what a worker may get, and adds its key to the repository if that lacks it. Throws `conflict` if it can't be added. */
export const ensureWorkersKey = async (own: Repository, clusterId: string): Promise<Repository> => {
  const reuse = reusedPassword(own);
  if (reuse) throw fieldError("conflict", "backup.secret", `the secret ${reuse.reason}`, reuse.remedy);
  const password = (await passwordKey(passwordOf(own), "workers' key", Buffer.from(clusterId))).toString("hex");
  // The hint names the user's key.
  const { RESTIC_KEY_HINT: _, ...variables } = own.variables;
  const workers = { url: own.url, variables: { ...variables, RESTIC_PASSWORD: password } };
  if (await opens(workers)) return workers;
  try {
    // A lost host may have left a lock, and nothing else removes it during a recovery.
    await openRepository(own);
    await addKey(own, password, { user: KEY_USER, host: clusterId });
  } catch (error) {
    // Storage that forbids deletion has taken the key, and only refuses to remove the lock.
    if (await opens(workers)) return workers;
    const reason = `it has no key for workers, and none can be added: ${TswarmError.from(error).message.replace(/\.$/, "")}`;
    throw fieldError("conflict", "backup.repository", reason, isWrongPassword(error) ? ROTATE : WRITABLE);
  }
  return workers;
};
