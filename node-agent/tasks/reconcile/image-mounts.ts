import { fieldError } from "#base/errors.ts";
import { resolveBelow } from "#base/linux/files.ts";
import type { UserNamespace } from "#node-agent/containers/userns/namespace.ts";
import { imageFolder, mergedPath, type Rootfs } from "#node-agent/storage/images/rootfs.ts";
import type { ImageStore } from "#node-agent/storage/images/store.ts";
import type { Mount } from "#proto/gen/types.ts";

/** The path of a file or folder of an image. Links in the image can't lead to files of the node. */
const pathInImage = (merged: string, { source, subpath }: Mount): string => {
  const path = subpath === "" ? merged : resolveBelow(merged, subpath);
  if (path !== undefined) return path;
  throw fieldError("not_found", "subpath", `image ${source} has no ${subpath}`, "Correct the path of the mount");
};

export type MountImages = (mounts: readonly Mount[], rootfsDir: string, users?: UserNamespace) => Mount[];

/**
 * Returns a function that replaces the images in a list of mounts by read-only folders of this node. It throws `not_found` if
 * the node does not have an image, or the image does not have the subpath.
 */
export const createImageMounts =
  (images: Pick<ImageStore, "resolve">, rootfs: Pick<Rootfs, "mount" | "isMounted">): MountImages =>
  (mounts, rootfsDir, users) =>
    mounts.map((mount, i) => {
      if (mount.type !== "image") return mount;
      const image = images.resolve(mount.imageDigest || mount.source);
      if (image === undefined)
        throw fieldError("not_found", "image mount", `${mount.source} is not on this node`, "Pull or load it again");
      const dir = imageFolder(rootfsDir, i);
      if (!rootfs.isMounted({ dir })) rootfs.mount({ image, dir, users });
      return { ...mount, type: "bind", source: pathInImage(mergedPath(dir), mount), readOnly: true };
    });
