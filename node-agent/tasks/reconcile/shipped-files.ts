// Unpacks the configs with shipped files into the folder of a task. That is on disk, because the files may be many, and /run
// often forbids executing them. Each new container gets them afresh, so they need not survive a power loss.

import { chmod, lchown, lstat, mkdir, opendir, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { fieldError } from "#base/errors.ts";
import { KeyedMutex } from "#base/flow-control/mutex.ts";
import type { FileMount } from "#node-agent/containers/runtime/runtime.ts";
import { changeOwner } from "#node-agent/storage/volumes/image-files.ts";
import { hasOptions } from "#node-agent/storage/volumes/volume-folder.ts";
import { unpackTree } from "#proto/file-tree.ts";
import type { TreeEntry } from "#proto/gen/file_tree.ts";
import type { Mount, Task } from "#proto/gen/types.ts";
import { isShipped, SENDER_ID, SHIPPED_LABEL } from "#proto/model/shipped-files.ts";

type Owner = { readonly uid: number; readonly gid: number };

export type UnpackedFiles = {
  readonly mounts: FileMount[];
  /** By the target of a volume: the folder whose files it gets while it is empty. */
  readonly seeds: ReadonlyMap<string, string>;
};

const folderIn = (taskDir: string): string => join(taskDir, "shipped");

const writeTree = async (root: string, entries: readonly TreeEntry[], { uid, gid }: Owner): Promise<void> => {
  for (const { path: relative, mode, content } of entries) {
    const path = join(root, relative);
    if (content === undefined) await mkdir(path);
    else if (content.$case === "link") await symlink(content.value, path);
    else await writeFile(path, content.value, { flag: "wx" });
    await lchown(path, uid, gid);
    if (content?.$case !== "link") await chmod(path, mode & 0o7777);
  }
};

const isEmpty = async (path: string): Promise<boolean> => {
  await using folder = await opendir(path);
  return (await folder.read()) === null;
};

export const removeShippedFiles = (taskDir: string): Promise<void> =>
  rm(folderIn(taskDir), { recursive: true, force: true });

/**
 * Throws `invalid` if a config has other data than shipped files.
 * @param written the task's secrets, followed by its configs
 * @param ownerOf finds the container's user. It must be able to read files that only their owner may read
 */
export const unpackShippedFiles = async (
  { spec }: Task,
  taskDir: string,
  written: readonly FileMount[],
  ownerOf: () => Owner,
): Promise<UnpackedFiles> => {
  const { secrets, configs, mounts: own } = spec!.container!;
  if (!configs.some(isShipped)) return { mounts: [...written], seeds: new Map() };
  const result = { mounts: written.slice(0, secrets.length), seeds: new Map<string, string>() };
  await removeShippedFiles(taskDir);
  await mkdir(folderIn(taskDir));
  for (const [i, config] of configs.entries()) {
    const file = written[secrets.length + i]!;
    if (!isShipped(config)) {
      result.mounts.push(file);
      continue;
    }
    const entries = unpackTree(await readFile(file.hostPath));
    if (entries === undefined)
      throw fieldError(
        "invalid",
        config.name,
        "it has no shipped files that this node can read",
        "Deploy its stack again",
      );
    const hostPath = join(folderIn(taskDir), String(i));
    await writeTree(hostPath, entries, ownerOf());
    if (own.some(({ target }) => target === file.path)) result.seeds.set(file.path, hostPath);
    else result.mounts.push({ ...file, hostPath });
  }
  return result;
};

/** By path. No task may start while another one is still changing the owner. */
const turns = new KeyedMutex();

const ownVolume = async (path: string, ownerOf: () => Owner): Promise<void> => {
  const stats = await lstat(path);
  const isUnowned = stats.uid === SENDER_ID || (stats.isDirectory() && stats.uid === 0 && (await isEmpty(path)));
  if (!isUnowned) return;
  const owner = ownerOf();
  if (owner.uid === stats.uid) return;
  if (stats.uid === SENDER_ID && stats.isDirectory()) await changeOwner(path, SENDER_ID, owner);
  else await lchown(path, owner.uid, owner.gid);
};

/**
 * Gives the container's user the volumes that stand for folders of the project: their first files, or the empty folder unless the
 * image has given it another owner than root. On the user's machine, these folders were writable.
 * @param prepared the task's mounts, with paths on this node
 */
export const ownShippedVolumes = async (
  { spec }: Task,
  prepared: readonly Mount[],
  ownerOf: () => Owner,
): Promise<void> => {
  const own = spec!.container!.mounts;
  for (const [i, { source, labels, readOnly, driverOpts }] of prepared.entries()) {
    if (!(SHIPPED_LABEL in labels) || readOnly || hasOptions(driverOpts) || own[i]!.type !== "volume") continue;
    await turns.run(source, () => ownVolume(source, ownerOf));
  }
};
