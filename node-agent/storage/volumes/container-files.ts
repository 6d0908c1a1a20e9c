// A container that 0.4.0 has started has its anonymous volumes in the folder of its task, and the volumes of its image in its
// own layer. While it runs, the volume points there. When it has ended, the volume gets the files.

import { existsSync, mkdirSync, realpathSync, renameSync } from "node:fs";
import { basename, join, relative } from "node:path";
import { resolveBelow } from "#base/linux/files.ts";
import { programOutput } from "#base/linux/program.ts";
import { syncFolder } from "#base/node/files.ts";
import { COPY_LIMIT_MS } from "#node-agent/storage/volumes/image-files.ts";
import { markPristine, stagingOf } from "#node-agent/storage/volumes/pristine-volumes.ts";
import { replaceFiles, rootOf } from "#node-agent/storage/volumes/volume-files.ts";
import {
  type ContainerFiles,
  containerOf,
  createVolume,
  DATA,
  filesPath,
  hasOptions,
  hasOwnFiles,
  isVolume,
  readSpec,
  type VolumeSpec,
  writeSpec,
} from "#node-agent/storage/volumes/volume-folder.ts";
import {
  containerWith,
  newSpec,
  notePlace,
  recordUse,
  type TaskVolumesOptions,
  type VolumeOpener,
} from "#node-agent/storage/volumes/volume-opener.ts";
import type { Task } from "#proto/gen/types.ts";
import { type DataMount, dataOf, isUnnamed } from "#proto/model/data.ts";

export type ContainerFollower = {
  /** Records the data of a container that exists already. Returns false if a volume has the files of another container. */
  adopt(task: Task, taskDir: string): Promise<boolean>;
  /** Gives volumes the files that an ended container has in its own folders. @param mountRootfs called first if there are any */
  collect(task: Task, taskDir: string, mountRootfs: () => Promise<void>): Promise<void>;
  /** Whether the container of another task still has the files of this task's volumes. If so, `collect` calls `wake`. */
  awaitsFiles(task: Task, wake: () => void): boolean;
};

/** Where a task's container has these files. Undefined if it has mounted their volume. */
const filesInContainer = (task: Task, taskDir: string, mount: DataMount): ContainerFiles | undefined => {
  if (existsSync(stagingOf(taskDir, mount.source))) return undefined;
  if (mount.kind === "image") {
    const [root, written] = [join(taskDir, "rootfs", "merged"), join(taskDir, "rootfs", "upper")];
    return existsSync(root) ? { taskDir, root, written, path: mount.target } : undefined;
  }
  const index = task.spec!.container!.mounts.findIndex(({ target }) => target === mount.target);
  const root = join(taskDir, "volumes", String(index));
  return mount.kind === "anonymous" && hasOwnFiles(root) ? { taskDir, root, written: root, path: DATA } : undefined;
};

/**
 * Creates a volume that points to the files of a container. One that exists is from before a return to 0.4.0, and is kept.
 * @returns the names of the volumes that have changed
 */
const pointToContainer = async (
  dir: string,
  name: string,
  spec: VolumeSpec & { readonly container: ContainerFiles },
): Promise<string[]> => {
  const folder = join(dir, name);
  const kept = isVolume(folder) ? [`${name}-before-${spec.createdAt}`] : [];
  for (const other of kept) renameSync(folder, join(dir, other));
  createVolume(folder, spec);
  await markPristine(folder, "");
  return [name, ...kept];
};

/** An anonymous volume got the files of the image at the last change of its `root`. A layer has only what was written. */
const isUntouched = async ({ root, written }: ContainerFiles, files: string): Promise<boolean> => {
  if (!existsSync(files)) return true;
  if (root !== written) return false;
  const command = ["/usr/bin/find", files, "-cnewer", root, "-print", "-quit"];
  return (await programOutput("failed to examine a volume", command, COPY_LIMIT_MS)).text === "";
};

/** Gives the volume the files of its container, which must have ended. It can be repeated after a crash. */
const takeFromContainer = async (dir: string, name: string): Promise<void> => {
  const folder = join(dir, name);
  const container = containerOf(readSpec(folder))!;
  const root = realpathSync(rootOf(container));
  const files = resolveBelow(root, container.path);
  const written = files && join(container.written, relative(root, files));
  if (written && !(await isUntouched(container, written))) {
    writeSpec(folder, { ...readSpec(folder)!, seed: undefined });
    await replaceFiles(files, filesPath(folder, {}), written);
  }
  mkdirSync(stagingOf(container.taskDir, name), { recursive: true });
  syncFolder(join(container.taskDir, "volumes"));
  writeSpec(folder, { ...readSpec(folder)!, container: undefined });
};

export const followContainers = (options: TaskVolumesOptions, opener: VolumeOpener): ContainerFollower => {
  const { dir, onChange } = options;
  const holderOf = ({ source }: DataMount): string | undefined => containerWith(join(dir, source))?.taskDir;
  const waiters = new Set<() => void>();

  const adoptMount = async (task: Task, taskDir: string, mount: DataMount): Promise<boolean> => {
    const name = mount.source;
    const container = filesInContainer(task, taskDir, mount);
    if (container === undefined) {
      // 0.4.0 has recorded neither bind mounts, nor the owners and disks of volumes with options.
      if (mount.kind === "bind" && !isVolume(join(dir, name))) opener.recordBind(mount, task);
      else if (hasOptions(mount.driverOpts)) {
        notePlace(options, name);
        recordUse(options, name, task);
      }
    } else if (holderOf(mount) === undefined) {
      const spec = { ...newSpec(mount, task), driverOpts: {}, container };
      for (const changed of await pointToContainer(dir, name, spec)) onChange(changed);
    }
    return container === undefined || holderOf(mount) === taskDir;
  };

  return {
    async adopt(task, taskDir) {
      opener.noteServers(task);
      const results: boolean[] = [];
      for (const mount of dataOf(task)) results.push(await adoptMount(task, taskDir, mount));
      return results.every(Boolean);
    },
    async collect(task, taskDir, mountRootfs) {
      for (const { source } of dataOf(task).filter((mount) => isUnnamed(mount) && holderOf(mount) === taskDir)) {
        await mountRootfs();
        await opener.inTurn(source, () => takeFromContainer(dir, source));
        for (const wake of waiters) wake();
        waiters.clear();
      }
    },
    awaitsFiles(task, wake) {
      const holders = dataOf(task)
        .filter(isUnnamed)
        .flatMap((mount) => holderOf(mount) ?? []);
      const awaits = holders.some((taskDir) => basename(taskDir) !== task.id);
      if (awaits) waiters.add(wake);
      return awaits;
    },
  };
};
