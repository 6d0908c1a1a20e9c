// Looks up and lists the images of the store.
import { readFileSync, statSync } from "node:fs";
import { attempt } from "#base/attempt.ts";
import type { Logger } from "#base/log.ts";
import { Image } from "#proto/gen/node.ts";
import { NodeImage } from "#proto/gen/types.ts";
import { pinOf } from "#proto/model/image.ts";
import { type OciImageConfig, parseImageConfig } from "../image-config.ts";
import { type ImageIndex, type IndexedImage, isUsed, sizeOf } from "../image-index.ts";
import { nodeArchitecture } from "../platform.ts";
import type { StoreDisk } from "./disk.ts";
import { findImage, requireImage } from "./find.ts";

export type ResolvedImage = Pick<IndexedImage, "digest" | "names" | "pulled" | "isRemoved"> & {
  readonly config: OciImageConfig;
  /** Absolute paths of the unpacked layers, lowest layer first. */
  readonly layers: readonly string[];
  readonly sizeBytes: number;
};

export const describeImage = (index: ImageIndex, image: IndexedImage): NodeImage =>
  NodeImage.fromPartial({
    digest: image.digest,
    names: [...image.names],
    sizeBytes: sizeOf(index, image),
    indexDigests: [...image.indexes],
    pulledNames: [...image.pulled],
    pushedNames: image.names.filter((name) => image.pushed?.includes(name)),
  });

/** The labels of an image, and from which one it was made. Empty if its configuration was lost. */
const describeConfig = (disk: StoreDisk, { configDigest }: IndexedImage): Pick<Image, "labels" | "parent"> => {
  const file = attempt(() => parseImageConfig(readFileSync(disk.blobPath(configDigest)), configDigest));
  return { parent: file?.parent ?? "", labels: file?.config.labels ?? {} };
};

const listedImage = (disk: StoreDisk, image: IndexedImage, inUse: (digest: string) => boolean): Image =>
  Image.fromPartial({
    ...describeImage(disk.index, image),
    // Programs in Go write the year 1 for an unknown time.
    createdAt: Math.max(0, image.createdAt),
    layers: image.layers.length,
    inUse: isUsed(image, inUse),
    repoDigests: [...(image.repoDigests ?? [])],
    layerSizes: image.layers.map((digest) => ({ digest, sizeBytes: disk.index.layers[digest]?.sizeBytes ?? 0 })),
    ...describeConfig(disk, image),
  });

export const imageReading = (disk: StoreDisk, logger: Logger) => ({
  /**
   * Undefined when there is no such image, or when its files were lost. Then it has to be added again. Throws `conflict`
   * when several images match a digest prefix.
   */
  resolve(ref: string): ResolvedImage | undefined {
    const image = findImage(disk.index, ref);
    if (image === undefined) return undefined;
    disk.markUsed(image);
    const { digest, names, pulled, configDigest } = image;
    const layers = image.layers.map((diffId) => disk.linkPath(disk.index.layers[diffId]!.link));
    try {
      for (const layer of layers) statSync(layer);
      const { config } = parseImageConfig(readFileSync(disk.blobPath(configDigest)), configDigest);
      return {
        digest,
        names,
        pulled,
        config,
        layers,
        sizeBytes: sizeOf(disk.index, image),
        ...(image.isRemoved && { isRemoved: true }),
      };
    } catch (error) {
      logger.warn("image is damaged and counts as missing", { digest, names, error });
      return undefined;
    }
  },

  /** The configuration of an image, as JSON. Throws `not_found`. */
  inspect(ref: string): { readonly digest: string; readonly config: string; readonly isReceived?: true } {
    const { digest, configDigest, isReceived } = requireImage(disk.index, ref);
    return { digest, config: readFileSync(disk.blobPath(configDigest), "utf8"), ...(isReceived && { isReceived }) };
  },

  /** The digest to which services are pinned, and the image's architecture. Throws `not_found`. */
  identify(ref: string): { readonly digest: string; readonly architecture: string } {
    const image = disk.index.images.find(({ digest }) => digest === ref) ?? requireImage(disk.index, ref);
    const { architecture } = JSON.parse(readFileSync(disk.blobPath(image.configDigest), "utf8"));
    return { digest: pinOf(describeImage(disk.index, image)), architecture: String(architecture || nodeArchitecture) };
  },

  list: (inUse: (digest: string) => boolean = () => false): Image[] =>
    disk.index.images.filter((image) => !image.isRemoved).map((image) => listedImage(disk, image, inUse)),

  /** The images as the agent reports them to the managers. */
  describe: (): NodeImage[] => disk.index.images.map((image) => describeImage(disk.index, image)),

  /** The digests of the layers' archives. */
  blobs: (): readonly string[] => [...new Set(disk.index.images.flatMap((image) => image.blobs))].filter(disk.hasBlob),

  /** The content of a blob, unchecked. Undefined if it is missing or larger. */
  readBlob(digest: string, maxBytes: number): Buffer | undefined {
    const path = disk.blobPath(digest);
    return attempt(() => (statSync(path).size <= maxBytes ? readFileSync(path) : undefined));
  },
});
