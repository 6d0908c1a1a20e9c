// /dev/shm of a container that others may share. The kernel can't bind a mount of another mount namespace. So the tmpfs is
// mounted on the node, in the container's state directory, and all containers that share it bind that.
import { existsSync, mkdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { MNT_DETACH, MS_NODEV, MS_NOEXEC, MS_NOSUID, mount, UMOUNT_NOFOLLOW, umount } from "#base/linux/mount.ts";

export const shareablePath = (bundle: string): string => join(bundle, "shm");

export const mountShareable = (bundle: string, sizeBytes: number): void => {
  mkdirSync(shareablePath(bundle));
  mount("shm", shareablePath(bundle), "tmpfs", MS_NOSUID | MS_NODEV | MS_NOEXEC, `mode=1777,size=${sizeBytes}`);
};

/** Does nothing if it is not mounted. Running containers that share it keep their files. */
export const unmountShareable = (bundle: string): void => {
  const path = shareablePath(bundle);
  if (existsSync(path) && statSync(path).dev !== statSync(bundle).dev) umount(path, MNT_DETACH | UMOUNT_NOFOLLOW);
};
