// What managers do with the repository itself.

import { readdir, stat } from "node:fs/promises";
import { dirname } from "node:path";
import { decodeOrThrow, fieldError, TswarmError } from "#base/errors.ts";
import { askRestic } from "#base/linux/restic.ts";
import { isFolder, type Repository } from "#base/restic-repository.ts";
import type { BackupSnapshot } from "#proto/gen/types.ts";
import { type ListedSnapshot, snapshotOf } from "#proto/model/backup.ts";

/** restic reads one file for each snapshot. */
const LIST_MS = 600_000;

/** The error for users. `fields` name what they have given. */
const refusal = (thrown: unknown, fields: Fields): TswarmError => {
  const error = TswarmError.from(thrown);
  if (error.issues.length > 0) return error;
  const reason = error.message.replace(/\.$/, "");
  if (error.code === "forbidden")
    return fieldError("invalid", fields.secret, reason, "Give the password with which the repository was created");
  return fieldError("invalid", fields.repository, reason, "Check the address, and the credentials in the secret");
};

export type Fields = { readonly repository: string; readonly secret: string };

const open = (repository: Repository): Promise<string> => askRestic(repository, ["cat", "--no-lock", "config"]);

/** Throws `invalid` unless the repository exists, and the secret opens it. */
export const checkRepository = (repository: Repository, fields: Fields): Promise<unknown> =>
  open(repository).catch((error) => Promise.reject(refusal(error, fields)));

/** restic would create all folders of a misspelled path, also where a disk is not mounted. */
const checkNewFolder = async (path: string, field: string): Promise<void> => {
  if (!(await stat(dirname(path)).catch(() => undefined))?.isDirectory())
    throw fieldError("invalid", field, `the leader has no folder ${dirname(path)}`, "Mount it on all nodes");
  if ((await readdir(path).catch(() => [])).some((name) => name !== "lost+found"))
    throw fieldError("invalid", field, `${path} has files, but is no repository`, "Name an empty or a new folder");
};

/** Like `checkRepository`, but creates a missing one, and returns true then. restic never overwrites a repository. */
export const ensureRepository = async (repository: Repository, fields: Fields): Promise<boolean> => {
  try {
    await open(repository);
    return false;
  } catch (error) {
    if (TswarmError.from(error).code !== "internal") throw refusal(error, fields);
  }
  if (isFolder(repository.url)) await checkNewFolder(repository.url, fields.repository);
  await askRestic(repository, ["init"]).catch((error) => Promise.reject(refusal(error, fields)));
  return true;
};

/** Those that tswarm has made, of any cluster. The oldest comes first. */
export const listSnapshots = async (repository: Repository, fields: Fields): Promise<BackupSnapshot[]> => {
  const text = await askRestic(repository, ["snapshots", "--no-lock", "--json"], LIST_MS).catch((error) =>
    Promise.reject(refusal(error, fields)),
  );
  const listed = decodeOrThrow("internal", "the output of restic", (): ListedSnapshot[] => JSON.parse(text) ?? []);
  return listed.flatMap((each) => snapshotOf(each) ?? []).sort((a, b) => a.at - b.at);
};
