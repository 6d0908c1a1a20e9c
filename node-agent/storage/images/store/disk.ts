// The files of the image store:
//   index.json          the list of images (image-index.ts)
//   blobs/sha256/<hex>  manifests, configurations and the archives of layers, as in an OCI layout
//   layers/<hex>/       unpacked layers by key (unpack-missing.ts), which images share and overlayfs uses as lower directories
//   l/<number>          short links to the layers
//   held.json           the layers that the cache of builds keeps (build-layers.ts)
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
  readlinkSync,
  renameSync,
  rmSync,
  symlinkSync,
  utimesSync,
} from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { attempt, succeeds } from "#base/attempt.ts";
import { Mutex } from "#base/flow-control/mutex.ts";
import type { Logger } from "#base/log.ts";
import { writeFileDurably } from "#base/node/files.ts";
import { createTopic } from "#base/topic.ts";
import { withLayerThread } from "#node-agent/storage/images/layers/layer-thread.ts";
import { layersInUse } from "#node-agent/storage/images/layers/layers-in-use.ts";
import {
  blobsOf,
  emptyIndex,
  type ImageIndex,
  type IndexedImage,
  type IndexedLayer,
  readIndex,
  withoutImages,
  writeIndex,
} from "../image-index.ts";
import type { ReceivingFolders } from "../layout.ts";
import { hexOf } from "../oci.ts";

type StorePaths = ReturnType<typeof storePaths>;
const storePaths = (dir: string) => ({
  index: join(dir, "index.json"),
  held: join(dir, "held.json"),
  blobs: join(dir, "blobs", "sha256"),
  layers: join(dir, "layers"),
  links: join(dir, "l"),
  tmp: join(dir, "tmp"),
});

/** The prefix of the temporary folders of pulls from a registry. */
export const PULL = "pull-";

/**
 * Keeps a damaged index aside. No files are removed at this start, so that the index can be repaired, and pulls don't
 * transfer the same blobs again.
 */
const reportLostIndex = (paths: StorePaths, logger: Logger): void => {
  if (readdirSync(paths.layers).length === 0) return;
  const aside = `${paths.index}.damaged`;
  // Fails if the file is missing, or the disk is read-only.
  succeeds(() => renameSync(paths.index, aside));
  logger.error("the list of images is lost, load or pull the images again", { path: paths.index, aside });
};

export class StoreDisk {
  readonly paths: StorePaths;
  /** Layers of builds, by their keys. They stay with their archives, also if no image has them. */
  readonly held = new Map<string, IndexedLayer>();
  /** The paths that each running build uses. */
  readonly leases = new Set<ReadonlySet<string>>();
  readonly #commits = createTopic();
  #index = emptyIndex;
  readonly #changes = new Mutex();
  #transfers = 0;
  /** Whether there may be layers that only mounts keep. */
  #hasOrphans = false;

  constructor(dir: string) {
    this.paths = storePaths(dir);
  }

  /** Creates the folders or reads the index, and removes the files of interrupted changes. */
  async open(logger: Logger): Promise<void> {
    const { paths } = this;
    for (const path of [paths.blobs, paths.layers, paths.links, paths.tmp])
      mkdirSync(path, { recursive: true, mode: 0o700 });
    const known = readIndex(paths.index);
    if (known === undefined) reportLostIndex(paths, logger);
    this.#index = known ?? emptyIndex;
    this.#hasOrphans = known !== undefined;
    const held: [string, IndexedLayer][] = attempt(() => JSON.parse(readFileSync(paths.held, "utf8")).layers) ?? [];
    // An agent that does not know this list may have given a link to another layer.
    for (const [key, layer] of held)
      if (attempt(() => basename(readlinkSync(this.linkPath(layer.link)))) === hexOf(key)) this.held.set(key, layer);
    try {
      await this.#tidy(known !== undefined, logger);
    } catch (error) {
      // After a disk error the kernel may have made the disk read-only. The agent must be able to start there, so that
      // containers can be stopped.
      logger.warn("failed to undo interrupted image changes", { error });
    }
  }

  get index(): ImageIndex {
    return this.#index;
  }

  /** Replaces the index on disk and calls the listeners. */
  commit(next: ImageIndex): void {
    writeIndex(this.paths.index, next);
    this.#index = next;
    void this.#commits.publish();
  }

  /** Calls the listener after every change. Returns a function that removes it. */
  readonly onChange = this.#commits.subscribe;

  /** Runs changes one after another. */
  serialize<T>(change: () => T | Promise<T>): Promise<T> {
    return this.#changes.run(change);
  }

  /** Whether an image is being received or sent. */
  readonly isBusy = (): boolean => this.#transfers > 0;

  /** Calls `transfer`, and keeps all blobs until it has finished, also those that the index does not list. */
  keepBlobs<T>(transfer: () => Promise<T>): Promise<T> {
    this.#transfers++;
    return transfer().finally(() => this.#transfers--);
  }

  /** Calls `use` with a new temporary folder, which is removed afterwards. */
  async withFolders<T>(prefix: string, use: (folders: ReceivingFolders) => Promise<T>): Promise<T> {
    const layout = await mkdtemp(join(this.paths.tmp, prefix));
    try {
      return await use({ layout, blobs: dirname(this.paths.blobs) });
    } finally {
      await rm(layout, { recursive: true, force: true });
    }
  }

  readonly blobPath = (digest: string): string => join(this.paths.blobs, hexOf(digest));
  readonly layerPath = (key: string): string => join(this.paths.layers, hexOf(key));
  readonly linkPath = (link: number): string => join(this.paths.links, String(link));
  readonly hasBlob = (digest: string): boolean => existsSync(this.blobPath(digest));

  readonly layerOf = (key: string): IndexedLayer | undefined => this.#index.layers[key] ?? this.held.get(key);

  /** The index may lack links that containers use. */
  readonly lastLink = (): number => Math.max(0, ...readdirSync(this.paths.links).map(Number));

  /** Moves unpacked layers to their places, by their keys. */
  async placeLayers(fresh: ReadonlyMap<string, { readonly path: string }>): Promise<void> {
    for (const [key, layer] of fresh) {
      const path = this.layerPath(key);
      if (existsSync(path) && this.#inUse().has(path)) continue;
      // An earlier load that failed before its commit may have left the same layer.
      await rm(path, { recursive: true, force: true });
      renameSync(layer.path, path);
    }
  }

  /** Stops holding the layers besides `keys` that no build uses. @param written those that are on the disk completely */
  async keepHeld(keys: ReadonlySet<string>, written: ReadonlySet<string>): Promise<void> {
    const isLeased = (key: string): boolean => this.leases.values().some((lease) => lease.has(this.layerPath(key)));
    const dropped = [...this.held.keys()].filter((key) => !keys.has(key) && !isLeased(key));
    for (const key of dropped) this.held.delete(key);
    const layers = [...this.held].filter(([key]) => written.has(key));
    const write = (): void => writeFileDurably(this.paths.held, JSON.stringify({ version: 1, layers }));
    // On a full disk, the layers must still be removed, and no list may name them then.
    if (layers.length === 0 || !succeeds(write)) rmSync(this.paths.held, { force: true });
    if (dropped.length > 0) await this.removeUnreferenced();
  }

  linkLayer(key: string, link: number): void {
    const path = this.linkPath(link);
    if (lstatSync(path, { throwIfNoEntry: false }) === undefined) symlinkSync(join("..", "layers", hexOf(key)), path);
  }

  /** Whether the store has all blobs of an image. */
  isComplete(image: IndexedImage): boolean {
    return image.blobs.length === image.layers.length && blobsOf(image).every(this.hasBlob);
  }

  /** The time of an image's last use is that of its manifest's file, so a use does not rewrite the index. */
  markUsed({ digest }: IndexedImage): void {
    // Fails if the image is damaged or the disk is read-only. Whoever needs the image or the disk reports that.
    succeeds(() => utimesSync(this.blobPath(digest), new Date(), new Date()));
  }

  async deleteImages(digests: readonly string[], from = this.#index): Promise<void> {
    this.commit(withoutImages(from, digests));
    this.#hasOrphans = true;
    await this.removeUnreferenced();
  }

  async removeOrphanedLayers(): Promise<void> {
    if (!this.#hasOrphans) return;
    const listed = new Set(this.#listedLayers());
    const areMounted = [...this.#inUse()].some((path) => !listed.has(path));
    // An interrupted pull can use its blobs again.
    await this.removeUnreferenced(true);
    this.#hasOrphans = areMounted;
  }

  /**
   * Removes the blobs, layers and links that neither the index refers to nor a container uses. Returns their number. A layer
   * may have 100,000 files, so the removal runs on the layer thread.
   */
  async removeUnreferenced(keepBlobs = this.isBusy()): Promise<number> {
    const { paths } = this;
    const blobs = [...this.#index.images.flatMap(blobsOf), ...this.held.keys()].map(this.blobPath);
    const kept = new Set([...this.#inUse(), ...blobs, ...this.#listedLayers()]);
    const present = [...(keepBlobs ? [] : [paths.blobs]), paths.layers, paths.links].flatMap((dir) =>
      readdirSync(dir).map((name) => join(dir, name)),
    );
    const unreferenced = present.filter((path) => !kept.has(path));
    if (unreferenced.length > 0) await withLayerThread((thread) => thread.remove(unreferenced));
    return unreferenced.length;
  }

  /** The paths that containers and running builds use. */
  #inUse(): ReadonlySet<string> {
    return this.leases.values().reduce((all, lease) => all.union(lease), layersInUse(this.paths.links));
  }

  /** The paths of the listed and the held layers, and of their links. */
  #listedLayers(): string[] {
    return [...Object.entries(this.#index.layers), ...this.held].flatMap(([key, { link }]) => [
      this.layerPath(key),
      this.linkPath(link),
    ]);
  }

  /**
   * Removes the files of interrupted changes, and creates missing links. The blobs of interrupted pulls stay until the next start
   * or the next removal of an image, so that the pulls continue.
   */
  async #tidy(hasIndex: boolean, logger: Logger): Promise<void> {
    for (const [key, { link }] of Object.entries(this.#index.layers)) this.linkLayer(key, link);
    const interrupted = readdirSync(this.paths.tmp);
    // A pull checks and flushes a blob before it gets its name. Those of other changes may be damaged after a power loss.
    const keepsBlobs = interrupted.length > 0 && interrupted.every((name) => name.startsWith(PULL));
    for (const name of interrupted) await rm(join(this.paths.tmp, name), { recursive: true, force: true });
    if (!hasIndex) return;
    const removed = await this.removeUnreferenced(keepsBlobs);
    if (removed > 0) logger.info("removed files of an interrupted image change", { files: removed });
  }
}
