// index.json of the image store lists the images with their names and layers. It is the only source of truth: it is
// replaced atomically, and when the store is opened, files that it does not refer to are removed.
import { readFileSync } from "node:fs";
import { TswarmError } from "#base/errors.ts";
import { repairFromCopy, writeWithCopy } from "#base/node/copied-file.ts";

/** A place in a registry: REPOSITORY@DIGEST. */
export type ImageSource = string;

export type IndexedImage = {
  readonly digest: string;
  readonly names: readonly string[];
  readonly configDigest: string;
  /** The keys of its layers (unpack-missing.ts), lowest layer first. */
  readonly layers: readonly string[];
  readonly createdAt: number;
  /** Digests of the blobs that `layers` were unpacked from, in the same order. Empty if they are unknown. */
  readonly blobs: readonly string[];
  /** Digests of the indexes that list the image among those for other platforms. */
  readonly indexes: readonly string[];
  /** Those of the names that were pulled from a registry. */
  readonly pulled: readonly string[];
  /** The names under which it was pushed. It may have lost them since. */
  readonly pushed?: readonly string[];
  /** REPOSITORY@DIGEST under which it was pushed, or pulled by digest. The registry may have it with another manifest. */
  readonly repoDigests?: readonly string[];
  /** Where it was last pulled from, by this node or by the one that sent it. Stays when its name goes to a newer version. */
  readonly origin?: ImageSource;
  /** Another node has sent it. */
  readonly isReceived?: true;
  /** It was removed by force, and is only kept for the containers that were created from it. */
  readonly isRemoved?: true;
};

export type IndexedLayer = {
  /** The name of the layer's link below l/. It is short because the kernel accepts only one page of mount options. */
  readonly link: number;
  readonly sizeBytes: number;
};

export type ImageIndex = {
  readonly version: 1;
  readonly images: readonly IndexedImage[];
  readonly layers: Readonly<Record<string, IndexedLayer>>;
};

export const emptyIndex: ImageIndex = { version: 1, images: [], layers: {} };

const requireVersion = (text: string): void => {
  if (typeof JSON.parse(text).version !== "number") throw new TypeError("it has no version");
};

/** Reads the index. Returns undefined if it and its copy are missing or damaged. Throws `unsupported` for an unknown version. */
export const readIndex = (path: string): ImageIndex | undefined => {
  let index: ImageIndex;
  try {
    repairFromCopy(path, requireVersion, "Load or pull the images again.");
    index = JSON.parse(readFileSync(path, "utf8")) as ImageIndex;
  } catch {
    return undefined;
  }
  if (index.version !== 1) {
    throw new TswarmError(
      "unsupported",
      `${path} has version ${index.version}, this agent knows version 1. Use a newer agent.`,
    );
  }
  return index;
};

/** Replaces the index. When this returns, the new one is on disk. */
export const writeIndex = (path: string, index: ImageIndex): void =>
  writeWithCopy(path, `${JSON.stringify(index, null, 1)}\n`);

/** Adds an image to the index. Its names are removed from other images. `newLayers` has those that the index lacks. */
export const withImage = (
  index: ImageIndex,
  image: IndexedImage,
  newLayers: ReadonlyMap<string, IndexedLayer>,
): ImageIndex => {
  const present = index.images.find((other) => other.digest === image.digest);
  const names = [...new Set([...(present?.names ?? []), ...image.names])];
  const indexes = [...new Set([...(present?.indexes ?? []), ...image.indexes])];
  // A name that is given again is only a pulled one if it was pulled again.
  const pulled = (present?.pulled ?? []).filter((name) => !image.names.includes(name)).concat(image.pulled);
  const others = index.images
    .filter((other) => other !== present)
    .map((other) => withNames(other, (name) => !names.includes(name)));
  const layers = { ...index.layers };
  for (const diffId of image.layers) layers[diffId] ??= newLayers.get(diffId)!;
  const { isRemoved: _, ...added } = { ...present, ...image };
  return { ...index, images: [...others, { ...added, names, indexes, pulled }], layers };
};

/** The image without the names that `isKept` rejects. */
export const withNames = (image: IndexedImage, isKept: (name: string) => boolean): IndexedImage => ({
  ...image,
  names: image.names.filter(isKept),
  pulled: image.pulled.filter(isKept),
});

/** Removes images from the index, with the layers that no other image uses. */
export const withoutImages = (index: ImageIndex, digests: readonly string[]): ImageIndex => {
  const removed = new Set(digests);
  const images = index.images.filter(({ digest }) => !removed.has(digest));
  const kept = new Set(images.flatMap((image) => image.layers));
  return { ...index, images, layers: Object.fromEntries(Object.entries(index.layers).filter(([id]) => kept.has(id))) };
};

export const sizeOf = (index: ImageIndex, image: IndexedImage): number =>
  image.layers.reduce((sum, diffId) => sum + (index.layers[diffId]?.sizeBytes ?? 0), 0);

export const blobsOf = ({ digest, configDigest, blobs, indexes }: IndexedImage): readonly string[] => [
  // The outermost first, because a receiving node only expects what an earlier file lists.
  ...indexes.toReversed(),
  digest,
  configDigest,
  ...blobs,
];

/** Services are pinned to the digest of the image, or to that of an index. */
export const isUsed = ({ digest, indexes }: IndexedImage, inUse: (digest: string) => boolean): boolean =>
  [digest, ...indexes].some(inUse);

export const withChanged = (index: ImageIndex, image: IndexedImage): ImageIndex => ({
  ...index,
  images: index.images.map((other) => (other.digest === image.digest ? image : other)),
});
