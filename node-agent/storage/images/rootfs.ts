// A container's root filesystem is an overlayfs mount. Its lower directories are the image's layers, which containers
// share.
//   <dir>/upper   files that the container has written
//   <dir>/work    internal to overlayfs
//   <dir>/merged  the mounted root filesystem
//   <dir>/images  images that are mounted in the container: a folder like <dir> for each
import {
  chmodSync,
  constants,
  existsSync,
  mkdirSync,
  openSync,
  readdirSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { open } from "node:fs/promises";
import { basename, dirname, join, relative } from "node:path";
import { fieldError } from "#base/errors.ts";
import { creatingAs } from "#base/linux/idmap.ts";
import { MNT_DETACH, MOUNT_DATA_MAX, mount, UMOUNT_NOFOLLOW, umount } from "#base/linux/mount.ts";
import { removeFolders } from "#base/linux/remove-folders.ts";
import { withFile } from "#base/node/files.ts";
import type { UserNamespace } from "#node-agent/containers/userns/namespace.ts";
import type { ResolvedImage } from "./store.ts";

/** The path of the mounted root filesystem in `dir`. */
export const mergedPath = (dir: string): string => join(dir, "merged");

const imagesPath = (dir: string): string => join(dir, "images");

/** Where to mount the image of a mount, so that it is unmounted and deleted with the root filesystem in `dir`. */
export const imageFolder = (dir: string, index: number): string => join(imagesPath(dir), String(index));

/** Creates an empty writable layer in `dir`. */
export const createRootfs = ({ dir }: { dir: string }): void => {
  const upper = join(dir, "upper");
  mkdirSync(upper, { recursive: true, mode: 0o755 });
  // This is the container's root directory, which every user must be able to enter. mkdir applies the umask, chmod
  // doesn't.
  chmodSync(upper, 0o755);
};

/** Whether the root filesystem in `dir` is mounted. */
export const isRootfsMounted = ({ dir }: { dir: string }): boolean => {
  const merged = statSync(mergedPath(dir), { throwIfNoEntry: false });
  return merged !== undefined && merged.dev !== statSync(dir).dev;
};

/** The path at which a folder has the owners of the user namespace. */
const mappedPath = (folder: string, users: UserNamespace | undefined): string => {
  const path = users === undefined ? folder : users.map(folder, false);
  if (path !== undefined) return path;
  const reason = `the filesystem of ${folder} does not support idmapped mounts`;
  throw fieldError("unsupported", "userns", reason, "Keep the agent's data on ext4, XFS or Btrfs");
};

/**
 * Calls `use` with the folder of the layers, and with paths through a descriptor of it. As the source of the mount, the folder tells
 * layers-in-use.ts what these paths meant.
 */
const withShortPaths = <T>(
  layers: readonly string[],
  users: UserNamespace | undefined,
  use: (folder: string, paths: readonly string[]) => T,
): T => {
  const folder = dirname(layers[0]!);
  // The layers are links to a folder beside theirs.
  const descriptor = openSync(join(mappedPath(dirname(folder), users), basename(folder)), constants.O_DIRECTORY);
  const paths = layers.map((layer) => `/proc/self/fd/${descriptor}/${relative(folder, layer)}`);
  return withFile(descriptor, () => use(folder, paths));
};

/**
 * Mounts the image's layers below a writable layer in `dir`, in the calling thread's mount namespace. Files that the
 * container has written survive an unmount and, with `isDurable`, also a crash of the host after an fsync.
 * With `users`, all layers are idmapped, also the writable one. So the disk has the same owners as without.
 * @throws TswarmError `unsupported` when the layers' paths exceed the one page of options that mount(2) accepts. This
 * happens at about 150 layers. Docker allows 125.
 */
export const mountRootfs = ({
  image,
  dir,
  isDurable,
  isWholeLayer,
  users,
}: {
  image: Pick<ResolvedImage, "layers" | "digest">;
  dir: string;
  isDurable?: boolean;
  /** The writable layer gets all data of changed files and renamed folders, whatever the defaults of the kernel are. */
  isWholeLayer?: boolean;
  users?: UserNamespace | undefined;
}): { readonly merged: string; readonly upper: string } => {
  const [upper, work, merged, empty] = [join(dir, "upper"), join(dir, "work"), mergedPath(dir), join(dir, "empty")];
  // A volatile mount that was not unmounted cleanly leaves a directory in work/, which makes the next mount fail.
  rmSync(work, { recursive: true, force: true });
  createRootfs({ dir });
  for (const path of [work, merged]) mkdirSync(path, { recursive: true, mode: 0o755 });
  // overlayfs needs at least one lower directory, but an image may have no layers.
  if (image.layers.length === 0) mkdirSync(empty, { recursive: true });
  // overlayfs refuses a directory that occurs twice. The upper occurrence hides everything of the lower one.
  const lower = image.layers.length === 0 ? [empty] : [...new Set(image.layers.toReversed())];
  const writable = escapePath(mappedPath(dir, users));
  const whole = isWholeLayer ? ",redirect_dir=off,metacopy=off,index=off" : "";
  // "volatile" ignores fsync, and avoids a sync of the whole filesystem at unmount.
  const rest = `upperdir=${writable}/upper,workdir=${writable}/work${isDurable ? "" : ",volatile"}${whole}`;
  const tryMount = (source: string, paths: readonly string[]): boolean => {
    const options = `lowerdir=${paths.map(escapePath).join(":")},${rest}`;
    if (Buffer.byteLength(options) > MOUNT_DATA_MAX) return false;
    // overlayfs creates its own files as the user who has mounted it.
    creatingAs(users?.firstId ?? 0, () => mount(source, merged, "overlay", 0, options));
    return true;
  };
  const isMounted = users === undefined && tryMount("overlay", lower);
  if (!isMounted && !withShortPaths(lower, users, tryMount)) {
    const reason = `its ${lower.length} layers need more than the ${MOUNT_DATA_MAX} bytes of mount options that the kernel accepts`;
    throw fieldError("unsupported", image.digest, reason, "Build the image with fewer layers");
  }
  return { merged, upper };
};

/**
 * Unmounts the root filesystem in `dir` and the images of its mounts, even while files in them are open. Does nothing when it
 * is not mounted. The last reference to a durable one syncs the filesystem below it, which may take seconds. So this holds a
 * reference and releases it on another thread.
 */
export const unmountRootfs = async ({ dir }: { dir: string }): Promise<void> => {
  const images = existsSync(imagesPath(dir)) ? readdirSync(imagesPath(dir)) : [];
  for (const name of images) await unmountRootfs({ dir: join(imagesPath(dir), name) });
  if (!isRootfsMounted({ dir })) return;
  const held = await open(mergedPath(dir), constants.O_DIRECTORY);
  try {
    umount(mergedPath(dir), MNT_DETACH | UMOUNT_NOFOLLOW);
  } finally {
    await held.close();
  }
};

/** Unmounts the root filesystem in `dir`, and deletes what the container has written. */
export const removeRootfs = async ({ dir }: { dir: string }): Promise<void> => {
  await unmountRootfs({ dir });
  await removeFolders(dir);
};

/** Escapes a path for overlayfs, which splits its options at commas and colons. */
const escapePath = (path: string): string => path.replace(/[\\,:]/g, "\\$&");

/** Programs such as testcontainers learn from this empty file that they run in a container. */
export const MARKER = "/.dockerenv";

/** Creates the marker in the mounted root filesystem in `dir`. Whatever has its name stays, and a link is not followed. */
const markRootfs = ({ dir }: { dir: string }): void => {
  try {
    writeFileSync(join(mergedPath(dir), MARKER), "", { flag: "wx" });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "EEXIST") throw error;
  }
};

export const realRootfs = {
  create: createRootfs,
  mount: mountRootfs,
  mark: markRootfs,
  unmount: unmountRootfs,
  remove: removeRootfs,
  isMounted: isRootfsMounted,
};

export type Rootfs = Readonly<typeof realRootfs>;
