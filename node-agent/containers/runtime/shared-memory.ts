// /dev/shm of a container that others may share. The kernel can't bind a mount of another mount namespace. So the tmpfs is
// mounted on the node, in the container's state directory, and all containers that share it bind that.
import { existsSync, mkdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { fieldError } from "#base/errors.ts";
import { MNT_DETACH, MS_NODEV, MS_NOEXEC, MS_NOSUID, mount, UMOUNT_NOFOLLOW, umount } from "#base/linux/mount.ts";
import { SHARED_MEMORY } from "./oci/bundle.ts";
import type { ContainerSpec } from "./runtime.ts";

const shareablePath = (bundle: string): string => join(bundle, "shm");

export const mountShareable = (bundle: string, sizeBytes: number, owner = 0): void => {
  mkdirSync(shareablePath(bundle));
  mount(
    "shm",
    shareablePath(bundle),
    "tmpfs",
    MS_NOSUID | MS_NODEV | MS_NOEXEC,
    `mode=1777,size=${sizeBytes},uid=${owner},gid=${owner}`,
  );
};

/** Does nothing if it is not mounted. Running containers that share it keep their files. */
export const unmountShareable = (bundle: string): void => {
  const path = shareablePath(bundle);
  if (existsSync(path) && statSync(path).dev !== statSync(bundle).dev) umount(path, MNT_DETACH | UMOUNT_NOFOLLOW);
};

/** The folder of the node that becomes /dev/shm, or "". Throws `conflict` if another container does not share its own. */
export const memoryPathOf = (
  { sharedMemory }: ContainerSpec,
  bundle: string,
  pathOfOwner: (id: string) => string | undefined,
): string => {
  if (sharedMemory?.mode === "host") return SHARED_MEMORY;
  if (sharedMemory?.mode === "shareable") return shareablePath(bundle);
  if (sharedMemory?.mode !== "container") return "";
  const memoryPath = pathOfOwner(sharedMemory.owner);
  if (!memoryPath)
    throw fieldError(
      "conflict",
      "ipc",
      "the other container has non-shareable IPC",
      "Create it with --ipc shareable, and without a mount at /dev/shm",
    );
  if (existsSync(memoryPath)) return memoryPath;
  const reason = "the other container uses the memory of one that has ended";
  throw fieldError("conflict", "ipc", reason, "Restart both");
};
