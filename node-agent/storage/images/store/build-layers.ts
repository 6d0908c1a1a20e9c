// The layers of builds. They are stored like those of images, so an image that gets them needs no copy.
import { createReadStream, existsSync, mkdirSync, renameSync, statSync } from "node:fs";
import { mkdtemp } from "node:fs/promises";
import { join } from "node:path";
import { syncFilesystem } from "#base/linux/files.ts";
import { withLayerThread } from "#node-agent/storage/images/layers/layer-thread.ts";
import { layerType } from "#node-agent/storage/images/layers/layer-type.ts";
import { unpackLayer } from "#node-agent/storage/images/layers/unpack-layer.ts";
import { createWriteGuard } from "#node-agent/storage/images/layers/write-guard.ts";
import type { Descriptor } from "../oci.ts";
import { spoolFile } from "../spool.ts";
import type { StoreDisk } from "./disk.ts";
import { requireComplete } from "./export.ts";

export type StoredLayer = {
  /** That of a build's own layer is its diff ID, and the digest of its archive. */
  readonly key: string;
  /** Its unpacked files. */
  readonly path: string;
  readonly archive: Descriptor;
};

/** The layers that it returns stay until the build has ended. */
export type BuildLayers = {
  /** Throws `not_found` if the image or some of its data is missing. */
  ofImage(digest: string): Promise<StoredLayer[]>;
  /** Undefined if the store has lost it. */
  find(key: string): StoredLayer | undefined;
  /** @param archive without compression, and with all folders above its files */
  add(archive: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<StoredLayer>;
};

/** Starting a thread takes longer than unpacking this much. Small pieces let the agent's other work go on meanwhile. */
const WITHOUT_THREAD = { bytes: 1 << 20, pieceBytes: 8 << 10 };

const unpack = (path: string, size: number, dir: string, signal: AbortSignal): Promise<{ sizeBytes: number }> => {
  mkdirSync(dir);
  if (size > WITHOUT_THREAD.bytes) return withLayerThread((thread) => thread.unpack(path, dir), signal);
  return unpackLayer(
    createReadStream(path, { highWaterMark: WITHOUT_THREAD.pieceBytes }),
    dir,
    createWriteGuard(dir, signal),
  );
};

const layersOf = (disk: StoreDisk, lease: Set<string>, tmp: string): BuildLayers => {
  const use = (key: string, blob: string): StoredLayer => {
    const [path, file] = [disk.linkPath(disk.layerOf(key)!.link), disk.blobPath(blob)];
    lease.add(path).add(file).add(disk.layerPath(key));
    return { key, path, archive: { mediaType: layerType(file), digest: blob, size: statSync(file).size } };
  };
  const hold = (key: string, layer = disk.layerOf(key)!): StoredLayer => {
    disk.held.set(key, layer);
    return use(key, key);
  };
  const isUnpacked = (key: string): boolean => disk.layerOf(key) !== undefined && existsSync(disk.layerPath(key));
  const find: BuildLayers["find"] = (key) => (isUnpacked(key) && disk.hasBlob(key) ? hold(key) : undefined);
  return {
    ofImage: (digest) =>
      disk.serialize(() => {
        const { layers, blobs } = requireComplete(disk, digest);
        return layers.map((key, i) => use(key, blobs[i]!));
      }),
    find,
    async add(archive, signal) {
      const dir = await mkdtemp(join(tmp, "layer-"));
      const { path, digest, size } = await spoolFile(archive, join(dir, "archive"), createWriteGuard(dir, signal));
      const same = find(digest);
      if (same !== undefined) return same;
      const { sizeBytes } = await unpack(path, size, join(dir, "files"), signal);
      return disk.serialize(async () => {
        if (!isUnpacked(digest)) await disk.placeLayers(new Map([[digest, { path: join(dir, "files") }]]));
        if (!disk.hasBlob(digest)) renameSync(path, disk.blobPath(digest));
        const layer = disk.layerOf(digest) ?? { link: disk.lastLink() + 1, sizeBytes };
        disk.linkLayer(digest, layer.link);
        return hold(digest, layer);
      });
    },
  };
};

export const buildLayers = (disk: StoreDisk) => ({
  /** Runs a build. */
  withLayers: <T>(build: (layers: BuildLayers) => Promise<T>): Promise<T> =>
    disk.withFolders("build-", async ({ layout }) => {
      const lease = new Set<string>();
      disk.leases.add(lease);
      return build(layersOf(disk, lease, layout)).finally(() => disk.leases.delete(lease));
    }),

  /** The disk space that a layer takes only for builds. */
  heldBytes(key: string): number {
    if (key in disk.index.layers) return 0;
    return (disk.held.get(key)?.sizeBytes ?? 0) + (statSync(disk.blobPath(key), { throwIfNoEntry: false })?.size ?? 0);
  },

  /** Keeps these layers of ended builds, also after a restart, and removes the others. All written files are on the disk then. */
  async keepLayers(keys: () => ReadonlySet<string>): Promise<void> {
    const written = keys();
    await syncFilesystem(disk.paths.tmp);
    await disk.serialize(() => disk.keepHeld(keys(), written));
  },
});
