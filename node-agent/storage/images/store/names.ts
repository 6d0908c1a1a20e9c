// Records the names of images, and where registries have them.
import { type ImageSource, withChanged, withImage } from "../image-index.ts";
import { requireName, storedName } from "../reference.ts";
import type { StoreDisk } from "./disk.ts";
import { findImage, requireImage } from "./find.ts";

export const imageNaming = (disk: Pick<StoreDisk, "index" | "commit" | "serialize" | "markUsed">) => ({
  tag: (source: string, target: string, { isPulled } = { isPulled: false }): Promise<void> =>
    disk.serialize(() => {
      const image = requireImage(disk.index, source);
      const names = [requireName("target", target)];
      disk.markUsed(image);
      disk.commit(withImage(disk.index, { ...image, names, pulled: isPulled ? names : [] }, new Map()));
    }),

  /** Records that a registry has an image as REPOSITORY@DIGEST. Does nothing if the image was removed meanwhile. */
  addRepoDigest: (ref: string, repoDigest: string, pushedAs?: string): Promise<void> =>
    disk.serialize(() => {
      const image = findImage(disk.index, ref);
      if (image === undefined || (pushedAs === undefined && image.repoDigests?.includes(repoDigest))) return;
      const repoDigests = [...new Set([...(image.repoDigests ?? []), repoDigest])];
      const pushed = new Set(image.pushed);
      if (pushedAs !== undefined) pushed.add(storedName(pushedAs) ?? pushedAs);
      disk.commit(withChanged(disk.index, { ...image, repoDigests, pushed: [...pushed] }));
    }),

  /** Records where a registry has an image. Does nothing if the image was removed meanwhile. */
  setOrigin: (ref: string, origin: ImageSource): Promise<void> =>
    disk.serialize(() => {
      const image = findImage(disk.index, ref);
      if (image !== undefined && image.origin !== origin) disk.commit(withChanged(disk.index, { ...image, origin }));
    }),
});
