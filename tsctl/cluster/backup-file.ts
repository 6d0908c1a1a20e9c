// Saves, checks and describes backups of the cluster.

import { Readable } from "node:stream";
import { fieldError, TswarmError } from "#base/errors.ts";
import { systemRandom } from "#base/node/system.ts";
import { decodeText } from "#base/text/decode-text.ts";
import { newUnlockKey, parseUnlockKey } from "#base/unlock-key.ts";
import type { BackupContents } from "#control-plane/store/backup-file/contents.ts";
import type { Cli } from "#tsctl/cli.ts";
import { askSecret } from "#tsctl/output/ask-secret.ts";
import { humanSize } from "#tsctl/output/human.ts";

export const describeBackup = (c: BackupContents): string =>
  `cluster ${c.clusterName} (${c.clusterId}) as of ${new Date(c.createdAt).toISOString()}: ` +
  `${c.services} services, ${c.networks} networks, ${c.nodes} nodes, ${c.tasks} tasks; ${humanSize(c.bytes)}`;

/**
 * Checks a backup by decoding all of it, as a restore does. Throws when it is incomplete or damaged.
 * @param unlockKey is called if the backup is encrypted
 * @param keyFile if the user has named one, the backup must be encrypted. Anybody can write one that is not
 */
export const checkBackup = async (
  pieces: AsyncIterable<Uint8Array>,
  unlockKey: () => Promise<string>,
  keyFile: string | undefined,
): Promise<BackupContents> => {
  const [{ decodeBackup, openBackup, refusePasswordSeal }, { contentsOf }] = await Promise.all([
    import("#control-plane/store/backup-file/format.ts"),
    import("#control-plane/store/backup-file/contents.ts"),
  ]);
  const backup = await decodeBackup(pieces);
  refusePasswordSeal(backup);
  if (keyFile !== undefined && !backup.sealed)
    throw fieldError(
      "invalid",
      "--key-file",
      `the backup is not encrypted, so it was not created with ${keyFile}`,
      "Find out whether somebody has replaced it. If you trust it, leave out the flag",
    );
  return contentsOf(backup.sealed ? openBackup(backup, await unlockKey()) : backup);
};

/** Returns undefined if the file does not exist. */
const readKeyFile = async (cli: Cli, path: string): Promise<string | undefined> => {
  const invalid = (reason: string, remedy: string) => fieldError("invalid", "--key-file", reason, remedy);
  const bytes = await cli.read(path).catch((error: Error) => {
    if ((error.cause as NodeJS.ErrnoException | undefined)?.code === "ENOENT") return undefined;
    throw invalid(`${path} can't be read: ${error.message}`, "Check the path and its permissions");
  });
  try {
    return bytes && parseUnlockKey(decodeText(bytes));
  } catch {
    throw invalid(`${path} contains no key`, "Name a file that `tsctl cluster backup --key-file` has created");
  }
};

export const readOrCreateKeyFile = async (cli: Cli, path: string): Promise<string> => {
  const known = await readKeyFile(cli, path);
  if (known !== undefined) return known;
  const key = newUnlockKey(systemRandom);
  await cli.save(path, Readable.from([Buffer.from(`${key}\n`)]));
  cli.err.write(
    `Created the key ${path}. Keep a copy on another machine: without it, nobody can restore the backup.\n`,
  );
  return key;
};

/** Returns the key of an existing backup. Without a key file it asks the user. */
export const keyOfBackup = async (cli: Cli, keyFile: string | undefined): Promise<string> => {
  if (keyFile !== undefined) {
    const key = await readKeyFile(cli, keyFile);
    if (key !== undefined) return key;
    throw fieldError("not_found", "--key-file", `${keyFile} does not exist`, "Name the key file of this backup");
  }
  const written = await askSecret(cli, "The backup is encrypted. Enter unlock key: ");
  if (written === undefined) throw new TswarmError("cancelled", "cancelled");
  return parseUnlockKey(written);
};

export async function* receiveBackup(cli: Cli, key: string): AsyncGenerator<Uint8Array> {
  for await (const { data } of (await cli.quorum()).backup({ key })) yield data;
}

const KEYS =
  "The backup contains the keys of the cluster: anyone who can read it can become a manager. Store it securely.\n";

export const adviceFor = (keyFile: string | undefined): string =>
  keyFile === undefined ? KEYS : `The backup is encrypted with the key in ${keyFile}.\n`;

/** @param ownKey from the key file. Empty: a backup is encrypted with the cluster's unlock key, if there is one */
export const keyOfNewBackup = async (cli: Cli, ownKey: string): Promise<string> =>
  ownKey || (await (await cli.control()).getUnlockKey({ rotate: false })).unlockKey;

/** Writes a backup of the cluster to a file, checks it, and prints what it contains. */
export const saveBackup = async (cli: Cli, path: string, keyFile: string | undefined): Promise<void> => {
  const ownKey = keyFile === undefined ? "" : await readOrCreateKeyFile(cli, keyFile);
  let contents: BackupContents | undefined;
  const replaced = await cli.save(path, receiveBackup(cli, ownKey), async (written) => {
    contents = await checkBackup(written, () => keyOfNewBackup(cli, ownKey), keyFile);
  });
  const replacement = replaced ? "The existing file was replaced.\n" : "";
  cli.out.write(`${path}: ${describeBackup(contents!)}\n${replacement}${adviceFor(keyFile)}`);
};

/** Throws if a file can't be created at `path`. Leaves an existing one alone. */
const tryToSave = async (cli: Cli, path: string): Promise<void> => {
  const written = new TswarmError("cancelled", "the file was only a trial");
  await cli
    .save(path, Readable.from([]), () => Promise.reject(written))
    .catch((error) => {
      if (error !== written) throw error;
    });
};

/** Throws where `saveBackup` would, except for a full disk. Stores nothing. */
export const tryBackup = async (cli: Cli, path: string, keyFile: string | undefined): Promise<void> => {
  const knownKey = keyFile === undefined ? "" : await readKeyFile(cli, keyFile);
  if (knownKey === undefined) await tryToSave(cli, keyFile!);
  await tryToSave(cli, path);
  const ownKey = knownKey ?? newUnlockKey(systemRandom);
  await checkBackup(receiveBackup(cli, ownKey), () => keyOfNewBackup(cli, ownKey), keyFile);
};
