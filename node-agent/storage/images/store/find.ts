// Finds the image and the names that a reference means. Pure.
import { fieldError, type TswarmError } from "#base/errors.ts";
import type { ImageIndex, IndexedImage } from "../image-index.ts";
import { assignableName, digestPrefix, remoteReference, requireName, storedName } from "../reference.ts";

/** If `ref` is both a name and a digest prefix, the name wins. */
export const findImage = (index: ImageIndex, ref: string): IndexedImage | undefined => {
  const name = assignableName(ref);
  const named = name === undefined ? undefined : index.images.find((image) => image.names.includes(name));
  const prefix = digestPrefix(ref);
  if (named !== undefined || prefix === undefined) return named;
  const matches = index.images.filter((image) =>
    [image.digest, ...image.indexes].some((digest) => digest.startsWith(`sha256:${prefix}`)),
  );
  if (matches.length === 1) return matches[0];
  if (matches.length === 0) {
    const { repository, digest } = remoteReference(ref) ?? {};
    return index.images.find((image) => image.repoDigests?.includes(`${repository}@${digest}`));
  }
  throw fieldError(
    "conflict",
    ref,
    `${matches.length} images match this digest prefix`,
    "Use more digits of the digest",
  );
};

export const requireImage = (index: ImageIndex, ref: string): IndexedImage => {
  const image = findImage(index, ref);
  if (image !== undefined) return image;
  if (digestPrefix(ref) === undefined && storedName(ref) === undefined) requireName("image", ref);
  throw noSuchImage(ref);
};

export const noSuchImage = (ref: string): TswarmError =>
  fieldError(
    "not_found",
    ref,
    "there is no such image on this node",
    "List the images with `tsctl image ls`, or add one with `tsctl image load`",
  );

/** The names of an image that `ref` stands for: itself, or those of its repository if it is REPOSITORY@DIGEST. None for a digest. */
export const namesMeant = ({ names }: IndexedImage, ref: string): readonly string[] => {
  const { repository, tag } = remoteReference(ref) ?? {};
  if (tag !== "") return names.filter((name) => name === storedName(ref));
  return names.filter((name) => remoteReference(name)?.repository === repository);
};
