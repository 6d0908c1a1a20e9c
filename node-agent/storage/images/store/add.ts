// Adds images to the store: from an archive, or from blobs that the caller writes.
import { renameSync } from "node:fs";
import { join } from "node:path";
import { fieldError, TswarmError } from "#base/errors.ts";
import { syncFilesystem } from "#base/linux/files.ts";
import type { Logger } from "#base/log.ts";
import { unpackMissing } from "#node-agent/storage/images/layers/unpack-missing.ts";
import { createWriteGuard } from "#node-agent/storage/images/layers/write-guard.ts";
import type { NodeImage } from "#proto/gen/types.ts";
import { type ArchivedImage, readArchive } from "../archive.ts";
import { archiveError } from "../archive-error.ts";
import { expectImage } from "../expected-files.ts";
import { withImage } from "../image-index.ts";
import { layoutFiles, type ReceivingFolders, setLayoutImage, writeBlob } from "../layout.ts";
import { ANY_ARCHITECTURE, nodeArchitecture } from "../platform.ts";
import { spoolArchive } from "../spool.ts";
import { PULL, type StoreDisk } from "./disk.ts";
import { findImage } from "./find.ts";
import { describeImage } from "./read.ts";

/** An image that another host sends. */
export type WantedImage = {
  /** Of the image, or of an index that lists it. Empty: unknown, because the image is made while it is received. */
  readonly digest: string;
  /** The names that it gets here. Names in the transferred data are ignored. */
  readonly names: readonly string[];
  readonly isPulled: boolean;
  /** From another node. */
  readonly isReceived?: true;
};

type ReceiveOptions = {
  /** Such as "arm64"; default: that of this node. */
  readonly architecture?: string;
  /** Cancels the unpacking of layers. */
  readonly signal?: AbortSignal | undefined;
};

/** Selects the wanted image, which gets the wanted names. */
const only = (images: readonly ArchivedImage[], { digest, names }: WantedImage): readonly ArchivedImage[] => {
  const found = images.find(
    (image) => ["", image.digest].includes(digest) || image.indexes?.some((index) => index.digest === digest),
  );
  if (found !== undefined) return [{ ...found, names }];
  throw fieldError("invalid", "image", `the data has no image with the digest ${digest}`, "Try again");
};

/** Adds images to the store. Unpacks missing layers in the temporary folder. */
const addImages = async (
  disk: StoreDisk,
  images: readonly ArchivedImage[],
  folders: ReceivingFolders,
  { isPulled = false, isReceived }: Partial<WantedImage>,
  signal: AbortSignal | undefined,
): Promise<NodeImage[]> => {
  const known = { ...disk.index, layers: { ...Object.fromEntries(disk.held), ...disk.index.layers } };
  const { fresh, keysOf } = await unpackMissing(disk.layerPath, images, known, folders.layout, signal);
  for (const image of images) {
    writeBlob(folders, image.manifest, image.digest);
    writeBlob(folders, image.configBytes, image.configDigest);
    for (const { digest, bytes } of image.indexes ?? []) writeBlob(folders, bytes, digest);
    for (const { path, digest } of image.layers) if (!disk.hasBlob(digest)) renameSync(path, disk.blobPath(digest));
  }
  await disk.placeLayers(fresh);
  await syncFilesystem(disk.paths.tmp);
  let link = disk.lastLink();
  const unpacked = [...fresh].map(([key, { sizeBytes }]) => [key, { link: ++link, sizeBytes }] as const);
  const newLayers = new Map([...unpacked, ...disk.held]);
  let next = disk.index;
  for (const { digest, names, indexes = [], configDigest, config, layers } of images) {
    const entry = {
      digest,
      names,
      configDigest,
      layers: keysOf(layers),
      createdAt: config.createdAt,
      blobs: layers.map((layer) => layer.digest),
      indexes: indexes.map((list) => list.digest),
      pulled: isPulled ? names : [],
      ...(isReceived && { isReceived }),
    };
    next = withImage(next, entry, newLayers);
  }
  for (const key of images.flatMap(({ layers }) => keysOf(layers))) disk.linkLayer(key, next.layers[key]!.link);
  disk.commit(next);
  const loaded = new Set(images.map((image) => image.digest));
  return next.images.filter((image) => loaded.has(image.digest)).map((image) => describeImage(next, image));
};

/** Leaves out the names that the images only had before. */
const withArchivedNames = (added: readonly NodeImage[], archived: readonly ArchivedImage[]): NodeImage[] => {
  const names = new Set(archived.flatMap((image) => image.names));
  return added.map((image) => ({ ...image, names: image.names.filter((name) => names.has(name)) }));
};

const isInterruption = (error: unknown): boolean => ["cancelled", "unavailable"].includes(TswarmError.from(error).code);

export const imageAdding = (disk: StoreDisk, logger: Logger) => {
  /**
   * Adds the images of a docker archive or OCI layout (tar, optionally compressed). Either all of them become visible
   * at once, or none. If another image has the same name, the name moves to the new image. Without `wanted`, the result only
   * has the names in the archive.
   * @throws TswarmError `invalid` when the archive is damaged, truncated or not an image archive
   * @param wanted adds only this image. The archive may lack blobs that the store has
   * @throws the errors of `source`, and those of write-guard.ts
   */
  const load = (
    source: AsyncIterable<Uint8Array>,
    wanted?: WantedImage,
    signal?: AbortSignal,
  ): Promise<NodeImage[]> => {
    let sourceError: unknown;
    // Remember errors of the source: they must not be reported as a damaged archive.
    const watched = async function* () {
      try {
        yield* source;
      } catch (thrown) {
        sourceError = thrown;
        throw thrown;
      }
    };
    const loadInto = async (folders: ReceivingFolders): Promise<NodeImage[]> => {
      const guard = createWriteGuard(folders.layout, signal);
      const spooled = await spoolArchive(watched(), folders.layout, guard, wanted && expectImage(wanted.digest));
      const present = wanted && layoutFiles("", disk.paths.blobs);
      const archived = await readArchive({ get: (name) => spooled.get(name) ?? present?.get(name) }, nodeArchitecture);
      const images = wanted ? only(archived, wanted) : archived;
      const added = await disk.serialize(() => addImages(disk, images, folders, wanted ?? {}, signal));
      const loaded = wanted ? added : withArchivedNames(added, images);
      logger.info("images loaded", { images: loaded.map(({ digest, names }) => ({ digest, names })) });
      return loaded;
    };
    const run = (): Promise<NodeImage[]> => disk.withFolders("load-", loadInto);
    return (wanted ? disk.keepBlobs(run) : run()).catch((thrown) => {
      throw sourceError ?? archiveError(thrown);
    });
  };

  /**
   * Adds an image that `copy` writes: the missing blobs to the existing ones, and index.json to `layout`. If the copy
   * is cancelled or its source is unavailable, the next one can use the blobs that it has left. After other errors they are
   * removed. Other changes don't wait for the copy.
   */
  const receive = async (
    wanted: WantedImage,
    copy: (folders: ReceivingFolders) => Promise<void>,
    { architecture = nodeArchitecture, signal }: ReceiveOptions = {},
  ): Promise<NodeImage> => {
    const receiveInto = async (folders: ReceivingFolders): Promise<NodeImage> => {
      await copy(folders);
      const images = await readArchive(layoutFiles(join(folders.layout, "index.json"), disk.paths.blobs), architecture);
      const [added] = await disk.serialize(() => addImages(disk, only(images, wanted), folders, wanted, signal));
      logger.info("image received", { image: wanted.names, digest: wanted.digest });
      return added!;
    };
    try {
      return await disk.keepBlobs(async () => {
        // A removal that began before may still remove blobs.
        await disk.serialize(() => {});
        return disk.withFolders(wanted.isPulled ? PULL : "receive-", receiveInto);
      });
    } catch (error) {
      if (!isInterruption(error)) await disk.serialize(() => disk.removeUnreferenced());
      throw error;
    }
  };

  /**
   * Unpacks the lost layers of an image again from their archives. Returns false if there is no such image, or if archives
   * were lost too.
   */
  const restore = async (ref: string): Promise<boolean> => {
    const image = findImage(disk.index, ref);
    if (image === undefined || !disk.isComplete(image)) return false;
    const wanted = { digest: image.digest, names: [], isPulled: false };
    await receive(wanted, async (folders) => setLayoutImage(folders, image.digest), { architecture: ANY_ARCHITECTURE });
    return true;
  };

  return { load, receive, restore };
};
