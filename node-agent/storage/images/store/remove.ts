// Removes names and images from the store, and tells the garbage collection which images were used when.
import { rmSync, statSync } from "node:fs";
import { fieldError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import type { ImageRemoval } from "#proto/gen/dispatcher.ts";
import type { NodeImage } from "#proto/gen/types.ts";
import { refersTo } from "#proto/model/used-images.ts";
import {
  blobsOf,
  type ImageIndex,
  type ImageSource,
  type IndexedImage,
  isUsed,
  withChanged,
  withNames,
  withoutImages,
} from "../image-index.ts";
import { repositoryOf } from "../reference.ts";
import { sourcesOf } from "../sources.ts";
import type { StoreDisk } from "./disk.ts";
import { namesMeant, noSuchImage, requireImage } from "./find.ts";

/** What decides whether an image can be removed to free space. */
export type ImageUse = Pick<NodeImage, "digest" | "names" | "indexDigests"> & {
  /** When it was last added, named, sent or looked up, in ms since the epoch. */
  readonly usedAt: number;
  /** Where registries may have it. */
  readonly sources: readonly ImageSource[];
};

type RemovedImage = { readonly untagged: readonly string[]; readonly deleted: readonly string[] };

type RemoveOptions = {
  readonly force: boolean;
  readonly inUse: (digest: string) => boolean;
  /** Images in use of which `force` only removes a name that is given. */
  readonly isProtected?: (digest: string) => boolean;
};

const useOf = (disk: StoreDisk, image: IndexedImage): ImageUse => ({
  digest: image.digest,
  names: [...image.names],
  indexDigests: [...image.indexes],
  usedAt: statSync(disk.blobPath(image.digest), { throwIfNoEntry: false })?.mtimeMs ?? 0,
  sources: sourcesOf(image),
});

/** The recorded REPOSITORY@DIGEST that go with `ref`: those of its repository, unless the image keeps another name there. */
const repoDigestsMeant = (image: IndexedImage, ref: string): readonly string[] => {
  const meant = namesMeant(image, ref);
  const isOfRepository = (name: string): boolean => repositoryOf(name) === repositoryOf(ref);
  if (image.names.some((name) => isOfRepository(name) && !meant.includes(name))) return [];
  return (image.repoDigests ?? []).filter(isOfRepository);
};

const deleteImage = async (disk: StoreDisk, logger: Logger, { digest, names }: IndexedImage): Promise<void> => {
  await disk.deleteImages([digest]);
  logger.info("image removed", { digest, names });
};

const layerBytes = ({ layers }: ImageIndex): number =>
  Object.values(layers).reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);

const removeImage = async (
  disk: StoreDisk,
  logger: Logger,
  ref: string,
  { force, inUse, isProtected = () => false }: RemoveOptions,
): Promise<RemovedImage> => {
  const image = requireImage(disk.index, ref);
  if (image.isRemoved) throw noSuchImage(ref);
  const meant = [...namesMeant(image, ref), ...repoDigestsMeant(image, ref)];
  const untagged = meant.length > 0 ? meant : image.names;
  const names = image.names.filter((other) => !untagged.includes(other));
  if (meant.length === 0 && untagged.length > 1 && !force) {
    throw fieldError(
      "conflict",
      ref,
      `the image has ${untagged.length} names: ${untagged.join(", ")}`,
      "Remove it by name, or use force",
    );
  }
  const used = names.length === 0 && isUsed(image, inUse);
  const isRemoved = used && !isUsed(image, isProtected);
  const canForce = meant.length > 0 || isRemoved;
  if (used && !(force && canForce)) {
    throw fieldError(
      "conflict",
      ref,
      "a container on this node uses the image",
      "Remove the container or the service first",
    );
  }
  if (names.length > 0 || used) {
    const repoDigests = (image.repoDigests ?? []).filter((other) => !untagged.includes(other));
    const kept = withNames(image, (other) => names.includes(other));
    disk.commit(withChanged(disk.index, { ...kept, repoDigests, ...(isRemoved && { isRemoved }) }));
    return { untagged, deleted: isRemoved ? [image.digest] : [] };
  }
  await deleteImage(disk, logger, image);
  return { untagged, deleted: [image.digest] };
};

const removeMany = async (
  disk: StoreDisk,
  logger: Logger,
  removals: readonly ImageRemoval[],
  inUse: (digest: string) => boolean,
): Promise<RemovedImage> => {
  const byDigest = Map.groupBy(removals, ({ digest }) => digest);
  const untagged: string[] = [];
  const deleted: string[] = [];
  const images = disk.index.images.map((image) => {
    const own = byDigest.get(image.digest) ?? [];
    const isUnused = own.some((removal) => removal.isUnused);
    if (own.length === 0 || (isUnused && isUsed(image, inUse))) return image;
    const kept = withNames(image, (name) => !own.some(({ names }) => names.includes(name)));
    untagged.push(...image.names.filter((name) => !kept.names.includes(name)));
    if (isUnused && kept.names.length === 0) deleted.push(image.digest);
    return kept;
  });
  if (untagged.length + deleted.length > 0) {
    await disk.deleteImages(deleted, { ...disk.index, images });
    logger.info("images removed", { images: deleted.length, names: untagged.length });
  }
  return { untagged, deleted };
};

export const imageRemoval = (disk: StoreDisk, logger: Logger) => ({
  /**
   * With a name, removes this name, and deletes the image if it was the last one. REPOSITORY@DIGEST stands for the names in that
   * repository. With a digest, removes all names and deletes the image. Throws `not_found` when there is no such image.
   *
   * Throws `conflict` when this would delete an image that a container uses, or when the image is given by digest and
   * has several names. `force` removes it anyway. An image in use is then no longer listed, but its containers can still resolve
   * and inspect it.
   */
  remove: (ref: string, options: RemoveOptions): Promise<RemovedImage> =>
    disk.serialize(() => removeImage(disk, logger, ref, options)),

  /** Writes the index only once. An image that has got another name or a container meanwhile stays. */
  removeMany: (removals: readonly ImageRemoval[], presentUse: () => RemoveOptions["inUse"]): Promise<RemovedImage> =>
    disk.serialize(() => removeMany(disk, logger, removals, presentUse())),

  /**
   * Deletes an image with all its names if `mayRemove` agrees. Nothing can happen between the two. Also works on a full disk.
   * Returns the size of the layers that no other image has, or undefined if nothing was deleted.
   */
  removeIf: (digest: string, mayRemove: (image: ImageUse) => boolean): Promise<number | undefined> =>
    disk.serialize(async () => {
      const before = disk.index;
      const image = before.images.find((other) => other.digest === digest);
      if (image === undefined || !mayRemove(useOf(disk, image))) return undefined;
      try {
        await deleteImage(disk, logger, image);
      } catch (error) {
        if (disk.index !== before || (error as NodeJS.ErrnoException).code !== "ENOSPC") throw error;
        // The new index needs room. An image stays usable without the archives of its layers.
        const shared = new Set(withoutImages(before, [digest]).images.flatMap(blobsOf));
        for (const blob of image.blobs) if (!shared.has(blob)) rmSync(disk.blobPath(blob), { force: true });
        await deleteImage(disk, logger, image);
      }
      return layerBytes(before) - layerBytes(disk.index);
    }),

  /** Deletes the images that were removed by force, once they are unused. Call it when a container was removed. */
  deleteRemoved: (inUse: (digest: string) => boolean): Promise<void> =>
    disk.serialize(async () => {
      for (const image of disk.index.images)
        if (image.isRemoved && !isUsed(image, inUse)) await deleteImage(disk, logger, image);
    }),

  /** Removes the layers of removed images that were still mounted then. Call it when a container was removed. */
  removeOrphanedLayers: (): Promise<void> => disk.serialize(() => disk.removeOrphanedLayers()),

  uses: (): ImageUse[] => disk.index.images.flatMap((image) => (image.isRemoved ? [] : useOf(disk, image))),

  /** Records a use of the image, if there is one. `resolve` does that too. */
  markUsed(ref: string): void {
    const used = { image: ref, imageDigest: "" };
    for (const image of disk.index.images)
      if (refersTo(used, { ...image, indexDigests: image.indexes })) disk.markUsed(image);
  },
});
