// crun mounts a container's files as root of its user namespace, who can't enter the agent's folders. So they are first mounted
// on a stage: a tmpfs that only this container can enter, and that exists until the container was created.
import { fstatSync, mkdirSync, rmdirSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { closeFd } from "#base/linux/descriptors.ts";
import { attachMount, cloneMount, mapMount } from "#base/linux/idmap.ts";
import { MNT_DETACH, MS_PRIVATE, mount, UMOUNT_NOFOLLOW, umount } from "#base/linux/mount.ts";

/** Its functions mount a file or folder, and return the new path. */
export type Stage = {
  bind(source: string, isRecursive: boolean): string;
  /** Root of the container owns what belongs to id 0 on the disk, and so on. Undefined if the filesystem can't do that. */
  map(source: string, isRecursive: boolean): string | undefined;
};

/** Never deletes recursively, because volumes are mounted there. */
export const removeStage = (dir: string): void => {
  if (statSync(dir).dev !== statSync(dirname(dir)).dev) umount(dir, MNT_DETACH | UMOUNT_NOFOLLOW);
  rmdirSync(dir);
};

/** @param dir an empty folder @param namespace a descriptor of the user namespace */
export const mountStage = (dir: string, namespace: number, firstId: number): Stage => {
  mount("tswarm", dir, "tmpfs", 0, `mode=710,gid=${firstId},size=64k`);
  mount("", dir, "", MS_PRIVATE, "");
  let count = 0;
  const add = (source: string, isRecursive: boolean, isMapped: boolean): string | undefined => {
    using cleanup = new DisposableStack();
    const clone = cleanup.adopt(cloneMount(source, isRecursive), closeFd);
    if (isMapped && !mapMount(clone, namespace)) return undefined;
    const path = join(dir, String(count++));
    if (fstatSync(clone).isDirectory()) mkdirSync(path);
    else writeFileSync(path, "");
    attachMount(clone, path);
    return path;
  };
  return {
    bind: (source, isRecursive) => add(source, isRecursive, false)!,
    map: (source, isRecursive) => add(source, isRecursive, true),
  };
};
