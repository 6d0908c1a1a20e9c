// What managers do with the repository itself.

import { readdir, stat } from "node:fs/promises";
import { dirname } from "node:path";
import { decodeOrThrow, fieldError, TswarmError } from "#base/errors.ts";
import { askRestic, checkPassword } from "#base/linux/restic.ts";
import { ResticError } from "#base/linux/restic-process.ts";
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

/** For the cluster's own repository. */
export const SETTINGS: Fields = { repository: "backup.repository", secret: "backup.secret" };

/** Throws `invalid` unless the repository exists, and the secret opens it. */
export const checkRepository = (repository: Repository, fields: Fields): Promise<unknown> =>
  checkPassword(repository).catch((error) => Promise.reject(refusal(error, fields)));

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
    await checkPassword(repository);
    return false;
  } catch (error) {
    if (!(error instanceof ResticError && error.messages.missesConfig)) throw refusal(error, fields);
  }
  if (isFolder(repository.url)) await checkNewFolder(repository.url, fields.repository);
  await askRestic(repository, ["init"]).catch((error) => Promise.reject(refusal(error, fields)));
  return true;
};

export type Listing = {
  /** Those that tswarm has made, of any cluster. The oldest comes first. */
  readonly snapshots: BackupSnapshot[];
  /** Why snapshots may be missing, in restic's words. Empty if the list is complete. */
  readonly incomplete: string;
};

/** Throws if restic could read no snapshot, so an empty list means that there are none. */
export const readListing = async (repository: Repository, fields: Fields, signal?: AbortSignal): Promise<Listing> => {
  const list = () =>
    askRestic(repository, ["snapshots", "--no-lock", "--json"], LIST_MS, signal).catch((error) =>
      Promise.reject(refusal(error, fields)),
    );
  const first = await list();
  // The cleanup may have removed a snapshot meanwhile.
  const { output, messages } = first.messages.missesFile ? await list() : first;
  const listed = decodeOrThrow("internal", "the output of restic", (): ListedSnapshot[] => JSON.parse(output) ?? []);
  const snapshots = listed.flatMap((each) => snapshotOf(each) ?? []).sort((a, b) => a.at - b.at);
  if (snapshots.length === 0 && messages.skipped !== "") throw refusal(new ResticError(messages), fields);
  return { snapshots, incomplete: messages.skipped };
};

/**
 * The snapshots from which `ref` may choose. If the listing is incomplete, only the id of a listed snapshot is accepted. "latest" or
 * a time could mean one that is missing, so they throw `conflict`.
 */
export const snapshotsFor = ({ snapshots, incomplete }: Listing, ref = "latest"): readonly BackupSnapshot[] => {
  const isListed = ref !== "" && snapshots.some(({ id }) => id.startsWith(ref.slice(0, id.length)));
  if (incomplete === "" || isListed) return snapshots;
  throw fieldError(
    "conflict",
    "snapshot",
    `it may be among those that can't be read: ${incomplete}`,
    "Make them readable, or give --snapshot an id from `tsctl backup ls`",
  );
};
