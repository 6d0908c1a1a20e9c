// Stores the images of a node:
//   index.json          the list of images (image-index.ts)
//   blobs/sha256/<hex>  manifests, configurations and the archives of layers, as in an OCI layout
//   layers/<hex>/       unpacked layers by key (unpack-missing.ts), which images share and overlayfs uses as lower directories
//   l/<number>          short links to the layers
//   tmp/                loads in progress; emptied when the store is opened
//
// An image exists once the index that lists it is on disk. Its layers are written to disk before. The archives of
// layers are kept, so that images can be sent to other nodes and registries with the same digest, and so that a pull
// only transfers new layers. Changes run one after another, and reads never wait for them.
import {
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { fieldError, TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import { withLayerThread } from "#node-agent/images/layers/layer-thread.ts";
import { layersInUse } from "#node-agent/images/layers/layers-in-use.ts";
import { unpackMissing } from "#node-agent/images/layers/unpack-missing.ts";
import { createWriteGuard } from "#node-agent/images/layers/write-guard.ts";
import { syncFilesystem } from "#node-agent/runtime/overlay-whiteout.ts";
import { Image } from "#proto/gen/node.ts";
import { NodeImage } from "#proto/gen/types.ts";
import { refersTo } from "#proto/model/used-images.ts";
import { type ArchivedImage, readArchive } from "./archive.ts";
import { archiveError } from "./archive-error.ts";
import { expectImage } from "./expected-files.ts";
import { type OciImageConfig, parseImageConfig } from "./image-config.ts";
import {
  emptyIndex,
  type ImageIndex,
  type ImageSource,
  type IndexedImage,
  readIndex,
  sizeOf,
  withImage,
  withNames,
  withoutImage,
  writeIndex,
} from "./image-index.ts";
import {
  type DockerEntry,
  descriptorOf,
  indexText,
  type LayoutEntry,
  layoutArchive,
  layoutEntries,
  layoutFiles,
  OCI_LAYOUT,
} from "./layout.ts";
import { ANY_ARCHITECTURE, nodeArchitecture } from "./platform.ts";
import { assignableName, canonicalName, digestPrefix, remoteReference, requireName } from "./reference.ts";
import { sourcesOf } from "./sources.ts";
import { spoolArchive } from "./spool.ts";

export type ResolvedImage = {
  readonly digest: string;
  readonly names: readonly string[];
  /** Those of the names that were pulled from a registry. */
  readonly pulled: readonly string[];
  readonly config: OciImageConfig;
  /** Absolute paths of the unpacked layers, lowest layer first. */
  readonly layers: readonly string[];
  readonly sizeBytes: number;
  /** See `ImageStore.remove`. */
  readonly isRemoved?: true;
};

/** What decides whether an image can be removed to free space. */
export type ImageUse = Pick<NodeImage, "digest" | "names" | "indexDigests"> & {
  /** When it was last added, named, sent or looked up, in ms since the epoch. */
  readonly usedAt: number;
  /** Where registries may have it. */
  readonly sources: readonly ImageSource[];
};

export type RemovedImage = { readonly untagged: readonly string[]; readonly deleted: readonly string[] };

export type RemoveOptions = {
  readonly force: boolean;
  readonly inUse: (digest: string) => boolean;
  /** Images in use of which `force` only removes a name that is given. */
  readonly isProtected?: (digest: string) => boolean;
};

/** An image that another host sends. */
export type WantedImage = {
  /** Of the image, or of an index that lists it. Empty: unknown, because the image is made while it is received. */
  readonly digest: string;
  /** The names that it gets here. Names in the transferred data are ignored. */
  readonly names: readonly string[];
  readonly isPulled: boolean;
};

/** Files on the disk of the store. `layout` is a new folder, `blobs` has a folder "sha256" with existing blobs. */
export type ReceivingFolders = { readonly layout: string; readonly blobs: string };

export type ReceiveOptions = {
  /** Such as "arm64"; default: that of this node. */
  readonly architecture?: string;
  /** Cancels the unpacking of layers. */
  readonly signal?: AbortSignal | undefined;
};

/** `ref` is a name[:tag], a digest, or a unique prefix of a digest. */
export type ImageStore = {
  /**
   * Adds the images of a docker archive or OCI layout (tar, optionally compressed). Either all of them become visible
   * at once, or none. If another image has the same name, the name moves to the new image. Without `wanted`, the result only
   * has the names in the archive.
   * @throws TswarmError `invalid` when the archive is damaged, truncated or not an image archive
   * @param wanted adds only this image. The archive may lack blobs that the store has
   * @throws the errors of `source`, and those of write-guard.ts
   */
  load(source: AsyncIterable<Uint8Array>, wanted?: WantedImage, signal?: AbortSignal): Promise<NodeImage[]>;
  /**
   * Adds an image that `copy` writes: the missing blobs to the existing ones, and index.json to `layout`. If the copy
   * is cancelled or its source is unavailable, the next one can use the blobs that it has left. After other errors they are
   * removed. Other changes don't wait for the copy.
   */
  receive(
    wanted: WantedImage,
    copy: (folders: ReceivingFolders) => Promise<void>,
    options?: ReceiveOptions,
  ): Promise<NodeImage>;
  /**
   * Unpacks the lost layers of an image again from their archives. Returns false if there is no such image, or if archives
   * were lost too.
   */
  restore(ref: string): Promise<boolean>;
  /**
   * Yields images as an OCI layout (tar), without the blobs with the digests `omitted`. If that is undefined, Docker can load the
   * archive too. Throws `not_found` when there is
   * no such image, or when it was loaded by an earlier version, which did not keep the archives of layers.
   */
  save(refs: readonly string[], omitted?: readonly string[]): Promise<AsyncIterable<Uint8Array>>;
  /** The digests of the layers' archives. */
  blobs(): readonly string[];
  /** The content of a blob, unchecked. Undefined if it is missing or larger. */
  readBlob(digest: string, maxBytes: number): Buffer | undefined;
  /** The configuration of an image, as JSON. Throws `not_found`. */
  inspect(ref: string): { readonly digest: string; readonly config: string };
  list(inUse?: (digest: string) => boolean): Image[];
  /**
   * Undefined when there is no such image, or when its files were lost. Then it has to be added again. Throws `conflict`
   * when several images match a digest prefix.
   */
  resolve(ref: string): ResolvedImage | undefined;
  /**
   * With a name, removes this name, and deletes the image if it was the last one. REPOSITORY@DIGEST stands for the names in that
   * repository. With a digest, removes all names and deletes the image. Throws `not_found` when there is no such image.
   *
   * Throws `conflict` when this would delete an image that a container uses, or when the image is given by digest and
   * has several names. `force` removes it anyway. An image in use is then no longer listed, but its containers can still resolve
   * and inspect it.
   */
  remove(ref: string, options: RemoveOptions): Promise<RemovedImage>;
  uses(): ImageUse[];
  /** Records a use of the image, if there is one. `resolve` does that too. */
  markUsed(ref: string): void;
  /** Whether an image is being received or sent. */
  isBusy(): boolean;
  /**
   * Deletes an image with all its names if `mayRemove` agrees. Nothing can happen between the two. Also works on a full disk.
   * Returns the size of the layers that no other image has, or undefined if nothing was deleted.
   */
  removeIf(digest: string, mayRemove: (image: ImageUse) => boolean): Promise<number | undefined>;
  /** Records where a registry has an image. Does nothing if the image was removed meanwhile. */
  setOrigin(ref: string, origin: ImageSource): Promise<void>;
  /** Deletes the images that were removed by force, once they are unused. Call it when a container was removed. */
  deleteRemoved(inUse: (digest: string) => boolean): Promise<void>;
  /** Removes the layers of removed images that were still mounted then. Call it when a container was removed. */
  removeOrphanedLayers(): Promise<void>;
  tag(source: string, target: string, options?: { readonly isPulled: boolean }): Promise<void>;
  /** Records that a registry has an image as REPOSITORY@DIGEST. Does nothing if the image was removed meanwhile. */
  addRepoDigest(ref: string, repoDigest: string, pushedAs?: string): Promise<void>;
  /** Calls `use` with an OCI layout of one image, which is removed afterwards. Throws the errors of `save`. */
  withLayout<T>(ref: string, use: (folders: ReceivingFolders) => Promise<T>): Promise<T>;
  /** The images as the agent reports them to the managers. */
  describe(): NodeImage[];
  /** Calls the listener after every change. Returns a function that removes it. */
  onChange(listener: () => void): () => void;
};

/** The index on disk, and the listeners for its changes. */
type Images = {
  readonly paths: StorePaths;
  readonly logger: Logger;
  readonly index: () => ImageIndex;
  /** Replaces the index on disk and calls the listeners. */
  commit(next: ImageIndex): void;
  onChange(listener: () => void): () => void;
  /** Whether there may be layers that only mounts keep. */
  hasOrphans: boolean;
  /** Whether blobs are being received that the index does not list yet. */
  isReceiving(): boolean;
  /** Calls `receive`, and keeps all blobs until it has finished. */
  keepBlobs<T>(receive: () => Promise<T>): Promise<T>;
};

const openImages = async (dir: string, logger: Logger): Promise<Images> => {
  const paths = storePaths(dir);
  for (const path of [paths.blobs, paths.layers, paths.links, paths.tmp])
    mkdirSync(path, { recursive: true, mode: 0o700 });
  const known = readIndex(paths.index);
  if (known === undefined) reportLostIndex(paths, logger);
  try {
    await tidy(paths, known, logger);
  } catch (error) {
    // After a disk error the kernel may have made the disk read-only. The agent must be able to start there, so that
    // containers can be stopped.
    logger.warn("failed to undo interrupted image changes", { error });
  }
  let index = known ?? emptyIndex;
  const listeners = new Set<() => void>();
  let receiving = 0;
  return {
    paths,
    hasOrphans: known !== undefined,
    isReceiving: () => receiving > 0,
    async keepBlobs(receive) {
      receiving++;
      try {
        return await receive();
      } finally {
        receiving--;
      }
    },
    logger,
    index: () => index,
    commit(next) {
      writeIndex(paths.index, next);
      index = next;
      for (const listener of listeners) listener();
    },
    onChange(listener) {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
  };
};

/** The prefix of the temporary folders of pulls from a registry. */
const PULL = "pull-";

/**
 * Removes the files of interrupted changes, and creates missing links. The blobs of interrupted pulls stay until the next start
 * or the next removal of an image, so that the pulls continue.
 */
const tidy = async (paths: StorePaths, index: ImageIndex | undefined, logger: Logger): Promise<void> => {
  for (const [diffId, layer] of Object.entries(index?.layers ?? {})) linkLayer(paths, diffId, layer.link);
  const interrupted = readdirSync(paths.tmp);
  // A pull checks and flushes a blob before it gets its name. Those of other changes may be damaged after a power loss.
  const keepsBlobs = interrupted.length > 0 && interrupted.every((name) => name.startsWith(PULL));
  for (const name of interrupted) await rm(join(paths.tmp, name), { recursive: true, force: true });
  if (index === undefined) return;
  const removed = await removeUnreferenced(paths, index, keepsBlobs);
  if (removed > 0) logger.info("removed files of an interrupted image change", { files: removed });
};

/**
 * Keeps a damaged index aside. No files are removed at this start, so that the index can be repaired, and pulls don't
 * transfer the same blobs again.
 */
const reportLostIndex = (paths: StorePaths, logger: Logger): void => {
  if (readdirSync(paths.layers).length === 0) return;
  const aside = `${paths.index}.damaged`;
  try {
    renameSync(paths.index, aside);
  } catch {
    // The file is missing, or the disk is read-only.
  }
  logger.error("the list of images is lost, load or pull the images again", { path: paths.index, aside });
};

const describeImage = (index: ImageIndex, image: IndexedImage): NodeImage =>
  NodeImage.fromPartial({
    digest: image.digest,
    names: [...image.names],
    sizeBytes: sizeOf(index, image),
    indexDigests: [...image.indexes],
    pulledNames: [...image.pulled],
    pushedNames: image.names.filter((name) => image.pushed?.includes(name)),
  });

/** Selects the wanted image, which gets the wanted names. */
const only = (images: readonly ArchivedImage[], { digest, names }: WantedImage): readonly ArchivedImage[] => {
  const found = images.find(
    (image) => ["", image.digest].includes(digest) || image.indexes?.some((index) => index.digest === digest),
  );
  if (found !== undefined) return [{ ...found, names }];
  throw fieldError("invalid", "image", `the data has no image with the digest ${digest}`, "Try again");
};

/** Adds images to the store. Unpacks missing layers in `tmp`, which must be on the store's filesystem. */
const addImages = async (
  { paths, index, commit }: Images,
  images: readonly ArchivedImage[],
  tmp: string,
  isPulled: boolean,
  signal: AbortSignal | undefined,
): Promise<NodeImage[]> => {
  const { fresh, keysOf } = await unpackMissing((key) => layerPath(paths, key), images, index(), tmp, signal);
  // The disk may be full. Then existing blobs must stay whole, and there must be no part of a new one.
  const writeBlob = (digest: string, bytes: Uint8Array): void => {
    const part = join(tmp, "blob");
    writeFileSync(part, bytes);
    renameSync(part, blobPath(paths, digest));
  };
  for (const image of images) {
    writeBlob(image.digest, image.manifest);
    writeBlob(image.configDigest, image.configBytes);
    for (const { digest, bytes } of image.indexes ?? []) writeBlob(digest, bytes);
    for (const { path, digest } of image.layers)
      if (!existsSync(blobPath(paths, digest))) renameSync(path, blobPath(paths, digest));
  }
  const inUse = layersInUse(paths.links);
  for (const [diffId, layer] of fresh) {
    const path = layerPath(paths, diffId);
    if (inUse.has(path) && existsSync(path)) continue;
    // An earlier load that failed before its commit may have left the same layer.
    await rm(path, { recursive: true, force: true });
    renameSync(layer.path, path);
  }
  await syncFilesystem(paths.tmp);
  // The index may lack links that containers use.
  let link = Math.max(0, ...readdirSync(paths.links).map(Number));
  const newLayers = new Map([...fresh].map(([diffId, { sizeBytes }]) => [diffId, { link: ++link, sizeBytes }]));
  let next = index();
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
    };
    next = withImage(next, entry, newLayers);
  }
  for (const key of images.flatMap(({ layers }) => keysOf(layers))) linkLayer(paths, key, next.layers[key]!.link);
  commit(next);
  const loaded = new Set(images.map((image) => image.digest));
  return next.images.filter((image) => loaded.has(image.digest)).map((image) => describeImage(next, image));
};

/** Leaves out the names that the images only had before. */
const withArchivedNames = (added: readonly NodeImage[], archived: readonly ArchivedImage[]): NodeImage[] => {
  const names = new Set(archived.flatMap((image) => image.names));
  return added.map((image) => ({ ...image, names: image.names.filter((name) => names.has(name)) }));
};

/**
 * Spools the archive, reads its images and passes them to `add`, with a directory for temporary files.
 * @param wanted the digest of the only image in the archive, which may lack blobs that the store has
 */
const loadArchive = async (
  { paths, logger }: Images,
  source: AsyncIterable<Uint8Array>,
  add: (images: readonly ArchivedImage[], tmp: string) => Promise<NodeImage[]>,
  signal: AbortSignal | undefined,
  wanted?: string,
): Promise<NodeImage[]> => {
  const tmp = await mkdtemp(join(paths.tmp, "load-"));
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
  try {
    const spooled = await spoolArchive(
      watched(),
      tmp,
      createWriteGuard(tmp, signal),
      wanted === undefined ? undefined : expectImage(wanted),
    );
    const present = wanted === undefined ? undefined : layoutFiles("", paths.blobs);
    const archive = { get: (name: string) => spooled.get(name) ?? present?.get(name) };
    const loaded = await add(await readArchive(archive, nodeArchitecture), tmp);
    logger.info("images loaded", { images: loaded.map((image) => ({ digest: image.digest, names: image.names })) });
    return loaded;
  } catch (thrown) {
    throw sourceError ?? archiveError(thrown);
  } finally {
    await rm(tmp, { recursive: true, force: true });
  }
};

/** The time of an image's last use is that of its manifest's file, so a use does not rewrite the index. */
const markUsed = (paths: StorePaths, { digest }: IndexedImage): void => {
  try {
    utimesSync(blobPath(paths, digest), new Date(), new Date());
  } catch {
    // The image is damaged or the disk is read-only. Whoever needs the image or the disk reports that.
  }
};

const useOf = (paths: StorePaths, image: IndexedImage): ImageUse => ({
  digest: image.digest,
  names: [...image.names],
  indexDigests: [...image.indexes],
  usedAt: statSync(blobPath(paths, image.digest), { throwIfNoEntry: false })?.mtimeMs ?? 0,
  sources: sourcesOf(image),
});

const resolveImage = ({ paths, logger, index }: Images, ref: string): ResolvedImage | undefined => {
  const image = findImage(index(), ref);
  if (image === undefined) return undefined;
  markUsed(paths, image);
  const { digest, names, pulled, configDigest } = image;
  const layers = image.layers.map((diffId) => join(paths.links, String(index().layers[diffId]!.link)));
  try {
    for (const layer of layers) statSync(layer);
    const { config } = parseImageConfig(readFileSync(blobPath(paths, configDigest)), configDigest);
    return {
      digest,
      names,
      pulled,
      config,
      layers,
      sizeBytes: sizeOf(index(), image),
      ...(image.isRemoved && { isRemoved: true }),
    };
  } catch (error) {
    logger.warn("image is damaged and counts as missing", { digest, names, error });
    return undefined;
  }
};

/** Services are pinned to the digest of the image, or to that of an index. */
const isUsed = ({ digest, indexes }: IndexedImage, inUse: (digest: string) => boolean): boolean =>
  [digest, ...indexes].some(inUse);

/** The names of an image that `ref` stands for: itself, or those of its repository if it is REPOSITORY@DIGEST. None for a digest. */
const namesMeant = ({ names }: IndexedImage, ref: string): readonly string[] => {
  const { repository, tag } = remoteReference(ref) ?? {};
  if (tag !== "") return names.filter((name) => name === canonicalName(ref));
  return names.filter((name) => remoteReference(name)?.repository === repository);
};

const addRepoDigest = ({ index, commit }: Images, ref: string, repoDigest: string, pushedAs?: string): void => {
  const image = findImage(index(), ref);
  if (image === undefined || (pushedAs === undefined && image.repoDigests?.includes(repoDigest))) return;
  const repoDigests = [...new Set([...(image.repoDigests ?? []), repoDigest])];
  const pushed = new Set(image.pushed);
  if (pushedAs !== undefined) pushed.add(canonicalName(pushedAs) ?? pushedAs);
  const changed = { ...image, repoDigests, pushed: [...pushed] };
  commit({ ...index(), images: index().images.map((other) => (other === image ? changed : other)) });
};

const setOrigin = ({ index, commit }: Images, ref: string, origin: ImageSource): void => {
  const image = findImage(index(), ref);
  if (image === undefined || image.origin === origin) return;
  commit({ ...index(), images: index().images.map((other) => (other === image ? { ...image, origin } : other)) });
};

const repositoryOf = (name: string): string | undefined => remoteReference(name)?.repository;

/** The recorded REPOSITORY@DIGEST that go with `ref`: those of its repository, unless the image keeps another name there. */
const repoDigestsMeant = (image: IndexedImage, ref: string): readonly string[] => {
  const meant = namesMeant(image, ref);
  const isOfRepository = (name: string): boolean => repositoryOf(name) === repositoryOf(ref);
  if (image.names.some((name) => isOfRepository(name) && !meant.includes(name))) return [];
  return (image.repoDigests ?? []).filter(isOfRepository);
};

const deleteImage = async (store: Images, { digest, names }: IndexedImage): Promise<void> => {
  store.commit(withoutImage(store.index(), digest));
  store.hasOrphans = true;
  await removeUnreferenced(store.paths, store.index(), store.isReceiving());
  store.logger.info("image removed", { digest, names });
};

const layerBytes = ({ layers }: ImageIndex): number =>
  Object.values(layers).reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);

const removeIf = async (
  store: Images,
  digest: string,
  mayRemove: (image: ImageUse) => boolean,
): Promise<number | undefined> => {
  const before = store.index();
  const image = before.images.find((other) => other.digest === digest);
  if (image === undefined || !mayRemove(useOf(store.paths, image))) return undefined;
  try {
    await deleteImage(store, image);
  } catch (error) {
    if (store.index() !== before || (error as NodeJS.ErrnoException).code !== "ENOSPC") throw error;
    // The new index needs room. An image stays usable without the archives of its layers.
    const shared = new Set(withoutImage(before, digest).images.flatMap(blobsOf));
    for (const blob of image.blobs) if (!shared.has(blob)) rmSync(blobPath(store.paths, blob), { force: true });
    await deleteImage(store, image);
  }
  return layerBytes(before) - layerBytes(store.index());
};

/** Keeps all blobs while the archive is being read. */
async function* keepingBlobs(store: Images, archive: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  const read = Promise.withResolvers<void>();
  void store.keepBlobs(() => read.promise);
  try {
    yield* archive;
  } finally {
    read.resolve();
  }
}

const removeImage = async (
  store: Images,
  ref: string,
  { force, inUse, isProtected = () => false }: RemoveOptions,
): Promise<RemovedImage> => {
  const { index, commit } = store;
  const image = requireImage(index(), ref);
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
    const kept = {
      ...withNames(image, (other) => names.includes(other)),
      repoDigests,
      ...(isRemoved && { isRemoved }),
    };
    const images = index().images.map((other) => (other === image ? kept : other));
    commit({ ...index(), images });
    return { untagged, deleted: isRemoved ? [image.digest] : [] };
  }
  await deleteImage(store, image);
  return { untagged, deleted: [image.digest] };
};

const removeOrphanedLayers = async (store: Images): Promise<void> => {
  if (!store.hasOrphans) return;
  const { paths, index } = store;
  const listed = listedLayers(paths, index());
  const areMounted = layersInUse(paths.links)
    .values()
    .some((path) => !listed.has(path));
  // An interrupted pull can use its blobs again.
  await removeUnreferenced(paths, index(), true);
  store.hasOrphans = areMounted;
};

const tagImage = ({ paths, index, commit }: Images, source: string, target: string, isPulled: boolean): void => {
  const image = requireImage(index(), source);
  const names = [requireName("target", target)];
  markUsed(paths, image);
  commit(withImage(index(), { ...image, names, pulled: isPulled ? names : [] }, new Map()));
};

/** The methods for the removal of unused images. `serialize` runs a change after those before it. */
const useTracking = (
  store: Images,
  serialize: <T>(change: () => Promise<T>) => Promise<T>,
): Pick<ImageStore, "uses" | "markUsed" | "isBusy" | "removeIf" | "setOrigin"> => {
  const { paths, index } = store;
  return {
    uses: () => index().images.flatMap((image) => (image.isRemoved ? [] : useOf(paths, image))),
    markUsed(ref) {
      const used = { image: ref, imageDigest: "" };
      for (const image of index().images)
        if (refersTo(used, { ...image, indexDigests: image.indexes })) markUsed(paths, image);
    },
    isBusy: store.isReceiving,
    removeIf: (digest, mayRemove) => serialize(() => removeIf(store, digest, mayRemove)),
    setOrigin: (ref, origin) => serialize(async () => setOrigin(store, ref, origin)),
  };
};

const isInterruption = (error: unknown): boolean => ["cancelled", "unavailable"].includes(TswarmError.from(error).code);

/** Opens the store in the directory `dir`, or creates it there. Removes the files of interrupted changes. */
export const openImageStore = async ({ dir, logger }: { dir: string; logger: Logger }): Promise<ImageStore> => {
  const store = await openImages(dir, logger);
  const { paths, index } = store;
  let lastChange: Promise<unknown> = Promise.resolve();
  /** Runs changes one after another. */
  const serialize = <T>(change: () => Promise<T>): Promise<T> => {
    const result = lastChange.then(change);
    lastChange = result.catch(() => {});
    return result;
  };
  const tryToReceive: ImageStore["receive"] = (wanted, copy, { architecture = nodeArchitecture, signal } = {}) =>
    store.keepBlobs(async () => {
      // A removal that began before may still remove blobs.
      await serialize(async () => {});
      const layout = await mkdtemp(join(paths.tmp, wanted.isPulled ? PULL : "receive-"));
      try {
        await copy({ layout, blobs: dirname(paths.blobs) });
        const images = await readArchive(layoutFiles(join(layout, "index.json"), paths.blobs), architecture);
        const [added] = await serialize(() => addImages(store, only(images, wanted), layout, wanted.isPulled, signal));
        logger.info("image received", { image: wanted.names, digest: wanted.digest });
        return added!;
      } finally {
        await rm(layout, { recursive: true, force: true });
      }
    });
  const receive: ImageStore["receive"] = (...args) =>
    tryToReceive(...args).catch(async (error) => {
      if (!isInterruption(error)) await serialize(() => removeUnreferenced(paths, index(), store.isReceiving()));
      throw error;
    });
  return {
    receive,

    load(source, wanted, signal) {
      const add = (images: readonly ArchivedImage[], tmp: string) =>
        serialize(async () =>
          wanted === undefined
            ? withArchivedNames(await addImages(store, images, tmp, false, signal), images)
            : addImages(store, only(images, wanted), tmp, wanted.isPulled, signal),
        );
      if (wanted === undefined) return loadArchive(store, source, add, signal);
      return store.keepBlobs(() => loadArchive(store, source, add, signal, wanted.digest));
    },

    blobs: () =>
      [...new Set(index().images.flatMap((image) => image.blobs))].filter((digest) =>
        existsSync(blobPath(paths, digest)),
      ),

    readBlob: (digest, maxBytes) => readSmallFile(blobPath(paths, digest), maxBytes),

    save: async (refs, omitted) => keepingBlobs(store, await saveImages(paths, index(), refs, omitted)),

    withLayout: (ref, use) =>
      store.keepBlobs(async () => {
        const { digest } = requireComplete(paths, index(), ref);
        const layout = await mkdtemp(join(paths.tmp, "push-"));
        try {
          writeFileSync(join(layout, "oci-layout"), OCI_LAYOUT);
          writeFileSync(join(layout, "index.json"), indexText([await descriptorOf(blobPath(paths, digest))]));
          return await use({ layout, blobs: dirname(paths.blobs) });
        } finally {
          await rm(layout, { recursive: true, force: true });
        }
      }),

    async restore(ref) {
      const image = findImage(index(), ref);
      if (image === undefined || !isComplete(paths, image)) return false;
      const { digest } = image;
      await receive(
        { digest, names: [], isPulled: false },
        async ({ layout }) =>
          writeFileSync(join(layout, "index.json"), indexText([await descriptorOf(blobPath(paths, digest))])),
        { architecture: ANY_ARCHITECTURE },
      );
      return true;
    },

    inspect(ref) {
      const { digest, configDigest } = requireImage(index(), ref);
      return { digest, config: readFileSync(blobPath(paths, configDigest), "utf8") };
    },

    list: (inUse = () => false) =>
      index()
        .images.filter((image) => !image.isRemoved)
        .map((image) => listedImage(store, image, inUse)),

    resolve: (ref) => resolveImage(store, ref),

    remove: (ref, options) => serialize(() => removeImage(store, ref, options)),

    ...useTracking(store, serialize),

    deleteRemoved: (inUse) =>
      serialize(async () => {
        for (const image of index().images)
          if (image.isRemoved && !isUsed(image, inUse)) await deleteImage(store, image);
      }),

    removeOrphanedLayers: () => serialize(() => removeOrphanedLayers(store)),

    tag: (source, target, { isPulled } = { isPulled: false }) =>
      serialize(async () => tagImage(store, source, target, isPulled)),

    addRepoDigest: (ref, repoDigest, pushedAs) =>
      serialize(async () => addRepoDigest(store, ref, repoDigest, pushedAs)),

    describe: () => index().images.map((image) => describeImage(index(), image)),

    onChange: store.onChange,
  };
};

const listedImage = ({ paths, index }: Images, image: IndexedImage, inUse: (digest: string) => boolean): Image =>
  Image.fromPartial({
    digest: image.digest,
    names: [...image.names],
    sizeBytes: sizeOf(index(), image),
    // Programs in Go write the year 1 for an unknown time.
    createdAt: Math.max(0, image.createdAt),
    layers: image.layers.length,
    inUse: isUsed(image, inUse),
    indexDigests: [...image.indexes],
    pulledNames: [...image.pulled],
    repoDigests: [...(image.repoDigests ?? [])],
    layerSizes: image.layers.map((digest) => ({ digest, sizeBytes: index().layers[digest]?.sizeBytes ?? 0 })),
    ...describeConfig(paths, image),
  });

const saveImages = async (
  paths: StorePaths,
  index: ImageIndex,
  refs: readonly string[],
  omitted: readonly string[] | undefined,
): Promise<AsyncIterable<Uint8Array>> => {
  const entries: LayoutEntry[] = [];
  const archived: DockerEntry[] = [];
  const blobs = new Set<string>();
  for (const ref of refs) {
    const image = requireComplete(paths, index, ref);
    markUsed(paths, image);
    const top = image.indexes.includes(ref) ? ref : (image.indexes.at(-1) ?? image.digest);
    const descriptor = await descriptorOf(blobPath(paths, top));
    const names = namesMeant(image, ref);
    entries.push(...layoutEntries(descriptor, names));
    archived.push({ config: image.configDigest, names, layers: image.blobs });
    for (const digest of blobsOf(image)) if (!omitted?.includes(digest)) blobs.add(blobPath(paths, digest));
  }
  return layoutArchive(entries, [...blobs], omitted === undefined ? archived : undefined);
};

/** The labels of an image, and from which one it was made. Empty if its configuration was lost. */
const describeConfig = (paths: StorePaths, { configDigest }: IndexedImage): Pick<Image, "labels" | "parent"> => {
  try {
    const { parent, config } = parseImageConfig(readFileSync(blobPath(paths, configDigest)), configDigest);
    return { parent, labels: config.labels };
  } catch {
    return { parent: "", labels: {} };
  }
};

const blobsOf = ({ digest, configDigest, blobs, indexes }: IndexedImage): readonly string[] => [
  // The outermost first, because a receiving node only expects what an earlier file lists.
  ...indexes.toReversed(),
  digest,
  configDigest,
  ...blobs,
];

/** If `ref` is both a name and a digest prefix, the name wins. */
const findImage = (index: ImageIndex, ref: string): IndexedImage | undefined => {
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

const requireImage = (index: ImageIndex, ref: string): IndexedImage => {
  const image = findImage(index, ref);
  if (image !== undefined) return image;
  if (digestPrefix(ref) === undefined && canonicalName(ref) === undefined) requireName("image", ref);
  throw noSuchImage(ref);
};

const noSuchImage = (ref: string): TswarmError =>
  fieldError(
    "not_found",
    ref,
    "there is no such image on this node",
    "List the images with `tsctl image ls`, or add one with `tsctl image load`",
  );

/** Whether the store has all blobs of an image. */
const isComplete = (paths: StorePaths, image: IndexedImage): boolean =>
  image.blobs.length === image.layers.length && blobsOf(image).every((digest) => existsSync(blobPath(paths, digest)));

/** Like `requireImage`, but also throws when blobs of the image are missing. */
const requireComplete = (paths: StorePaths, index: ImageIndex, ref: string): IndexedImage => {
  const image = requireImage(index, ref);
  if (isComplete(paths, image)) return image;
  const reason = "this node does not have all of its data";
  throw fieldError("not_found", ref, reason, "Load or pull it again");
};

type StorePaths = ReturnType<typeof storePaths>;
const storePaths = (dir: string) => ({
  index: join(dir, "index.json"),
  blobs: join(dir, "blobs", "sha256"),
  layers: join(dir, "layers"),
  links: join(dir, "l"),
  tmp: join(dir, "tmp"),
});

const readSmallFile = (path: string, maxBytes: number): Buffer | undefined => {
  try {
    return statSync(path).size <= maxBytes ? readFileSync(path) : undefined;
  } catch {
    return undefined;
  }
};

const hexOf = (digest: string): string => digest.slice("sha256:".length);
const blobPath = (paths: StorePaths, digest: string): string => join(paths.blobs, hexOf(digest));
const layerPath = (paths: StorePaths, diffId: string): string => join(paths.layers, hexOf(diffId));

const linkLayer = (paths: StorePaths, diffId: string, link: number): void => {
  const path = join(paths.links, String(link));
  if (lstatSync(path, { throwIfNoEntry: false }) === undefined) symlinkSync(join("..", "layers", hexOf(diffId)), path);
};

/** The paths of the layers of an index, and of their links. */
const listedLayers = (paths: StorePaths, { layers }: ImageIndex): ReadonlySet<string> =>
  new Set([
    ...Object.keys(layers).map((diffId) => layerPath(paths, diffId)),
    ...Object.values(layers).map((layer) => join(paths.links, String(layer.link))),
  ]);

/**
 * Removes the blobs, layers and links that neither the index refers to nor a container uses. Returns their number. A layer
 * may have 100,000 files, so the removal runs on the layer thread.
 */
const removeUnreferenced = async (paths: StorePaths, index: ImageIndex, keepBlobs: boolean): Promise<number> => {
  const kept = new Set([
    ...layersInUse(paths.links),
    ...index.images.flatMap((image) => blobsOf(image).map((digest) => blobPath(paths, digest))),
    ...listedLayers(paths, index),
  ]);
  const present = [...(keepBlobs ? [] : [paths.blobs]), paths.layers, paths.links].flatMap((dir) =>
    readdirSync(dir).map((name) => join(dir, name)),
  );
  const unreferenced = present.filter((path) => !kept.has(path));
  if (unreferenced.length > 0) await withLayerThread((thread) => thread.remove(unreferenced));
  return unreferenced.length;
};
