// What `cluster restore` and `host restore` share: the flags that name a repository, and the restore of the state and the images.

import type { Command } from "commander";
import { TswarmError } from "#base/errors.ts";
import type { RestorePiece, RestoreRepository, RestoreResponse, RestoreStart } from "#proto/gen/node.ts";
import type { Recovery, SavedImage } from "#proto/gen/types.ts";
import { BY_TIME, imageId, STATE_SERIES } from "#proto/model/backup.ts";
import { readRepository, readSecretFile, SECRET_FILE_HELP } from "#tsctl/backup/given-repository.ts";
import { AT_HELP, snapshotText } from "#tsctl/backup/snapshot-time.ts";
import type { Cli } from "#tsctl/cli.ts";
import { keyOfBackup } from "#tsctl/cluster/backup-file.ts";
import { parseTime } from "#tsctl/flags/time.ts";
import { warn, writeLine } from "#tsctl/output/control-characters.ts";

export type RepositoryFlags = {
  repository?: string;
  secretFile?: string;
  formerSecretFile?: string;
  allowUnsealed?: true;
  snapshot?: string;
  at?: string;
  keyFile?: string;
};

export const repositoryOptions = (command: Command): Command =>
  command
    .option("--repository <url>", "restic repository with the state, the images and the volumes, see `tsctl backup`")
    .option("--secret-file <file>", SECRET_FILE_HELP)
    .option(
      "--former-secret-file <file>",
      "like --secret-file, for a state that was saved before the password was changed",
    )
    .option("--allow-unsealed", "accept a state from before 0.5.0, which any former worker could have written")
    .option(
      "--snapshot <id>",
      "snapshot of the state. Without --at, the volumes get their latest ones (default: the latest)",
    )
    .option("--at <time>", AT_HELP);

/** Checks the flags without a host. */
export const chosenRepository = async (cli: Cli, flags: RepositoryFlags): Promise<RestoreRepository> => {
  const { url, secret } = await readRepository(cli, flags);
  const id = flags.snapshot === "latest" ? "" : (flags.snapshot ?? "");
  const choice = [id && `--snapshot ${id}`, flags.at && `--at ${flags.at}`].filter(Boolean).join(" ");
  if (id !== "" && flags.at === undefined)
    warn(cli, "--snapshot chooses only the state. The volumes get their latest snapshots, unless you add --at");
  const { formerSecretFile } = flags;
  const common = {
    url,
    secret,
    ...(formerSecretFile !== undefined && {
      formerSecret: await readSecretFile(cli, "--former-secret-file", formerSecretFile),
    }),
    ...(flags.allowUnsealed && { allowsUnsealed: true }),
  };
  if (flags.at === undefined) return { ...common, snapshot: id, choice };
  return { ...common, snapshot: flags.snapshot || BY_TIME, choice, at: parseTime(flags.at, "--at")(cli.now()) };
};

/** @param path of a backup */
export const sendRestore = async (cli: Cli, start: RestoreStart, path?: string): Promise<RestoreResponse> => {
  const pieces = async function* (): AsyncGenerator<RestorePiece> {
    yield { piece: { $case: "start", value: start } };
    if (path === undefined) return;
    for await (const data of cli.pieces(path)) yield { piece: { $case: "data", value: Buffer.from(data) } };
  };
  return (await cli.local()).restore(pieces());
};

export const restoreState = (cli: Cli, start: RestoreStart, keyFile: string | undefined): Promise<RestoreResponse> => {
  const withKey = async (): Promise<RestoreResponse> =>
    sendRestore(cli, { ...start, unlockKey: await keyOfBackup(cli, keyFile) });
  // With autolock, that key seals the state while the cluster has a password from before 0.5.0.
  const askForKey = (error: unknown): Promise<RestoreResponse> => {
    if (TswarmError.from(error).code !== "forbidden") throw error;
    cli.err.write("The cluster had autolock. Give its unlock key here, or in a file with --key-file.\n");
    return withKey();
  };
  return keyFile ? withKey() : sendRestore(cli, start).catch(askForKey);
};

/** Undefined unless the cluster was restored from that repository. */
export const readRecovery = async (cli: Cli, { url }: RestoreRepository): Promise<Recovery | undefined> => {
  const { backups } = await (await cli.control()).listBackups({});
  return backups.find(({ id, repository }) => id === STATE_SERIES && repository === url)?.recovery;
};

const keyOf = ({ digest, name }: SavedImage): string => digest || name;

type Host = Pick<Cli, "local">;

/** The manager makes the key if the repository lacks it. */
const workersAccess = async (
  manager: Host,
  repository: RestoreRepository,
  workersOf: string,
): Promise<RestoreRepository> => {
  const { workersSecret = "" } = await (await manager.local()).restoreImages({ repository, images: [], workersOf });
  return { url: repository.url, secret: workersSecret, snapshot: "" };
};

/**
 * Returns the images that no host has afterwards. A further host may have the architecture that the first one lacks.
 * @param hosts the first one is a manager. The others get only the workers' key
 */
export const completeImages = async (
  hosts: readonly Host[],
  repository: RestoreRepository,
  { images, state }: Recovery,
): Promise<SavedImage[]> => {
  let ofWorkers: Promise<RestoreRepository> | undefined;
  const failuresOn = async (host: Host, asked: SavedImage[]): Promise<SavedImage[]> => {
    let access = repository;
    try {
      if (host !== hosts[0]) access = await (ofWorkers ??= workersAccess(hosts[0]!, repository, state!.clusterId));
    } catch (thrown) {
      const { message } = TswarmError.from(thrown);
      return asked.map((image) => (image.snapshot ? { ...image, error: message } : image));
    }
    return (await (await host.local()).restoreImages({ repository: access, images: asked })).failed;
  };
  // Only the snapshots of one image for several architectures can be needed on several hosts.
  const snapshots = Map.groupBy(images, keyOf);
  const missing = new Map(images.map((image) => [keyOf(image), image]));
  for (const host of hosts) {
    const asked = images.filter((image) => missing.has(keyOf(image)) || snapshots.get(keyOf(image))!.length > 1);
    if (asked.length === 0) break;
    const failed = Map.groupBy(await failuresOn(host, asked), keyOf);
    for (const key of missing.keys())
      if (failed.get(key)?.length === snapshots.get(key)!.length) missing.set(key, failed.get(key)![0]!);
      else missing.delete(key);
  }
  return [...missing.values()];
};

const imageText = ({ name, digest }: SavedImage): string => `image ${name}${digest && ` (${imageId(digest)})`}`;

export const missingImageText = (image: SavedImage): string => {
  const reason = `${imageText(image)} is not restored: ${image.error.replace(/\.$/, "")}`;
  return `${reason}. ${image.isInUse ? "Load it with tsctl image load, or deploy another build" : "Only a rollback needs it"}`;
};

export const printRecovery = (
  cli: Cli,
  { state, images, incomplete }: Recovery,
  missing: readonly SavedImage[],
): void => {
  writeLine(cli.out, `Restored the cluster's state from ${snapshotText(state!.id, state!.at)}`);
  const lacking = new Set(missing.map(keyOf));
  for (const [key, [image]] of Map.groupBy(images, keyOf))
    if (image?.snapshot && !lacking.has(key))
      writeLine(cli.out, `Restored ${imageText(image)} from ${snapshotText(image.snapshot.id, image.snapshot.at)}`);
  if (incomplete !== "") warn(cli, `volumes may have later snapshots that can't be read: ${incomplete}`);
};
