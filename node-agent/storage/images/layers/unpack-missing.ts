// Unpacks the layers of images that the store lacks, several at once.
//
// Most layers give the same files on any base. Their key in the store is their diff ID, and all images share them. A layer that
// takes something from those below it (inherit-files.ts) has a key that depends on these too.
import { hash } from "node:crypto";
import { existsSync, mkdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { fieldError } from "#base/errors.ts";
import type { ArchivedImage } from "#node-agent/storage/images/archive.ts";
import type { ImageIndex } from "#node-agent/storage/images/image-index.ts";
import type { Inherited } from "./inherit-files.ts";
import { type LayerJob, runLayerJobs, withLayerThread } from "./layer-thread.ts";

type Layer = ArchivedImage["layers"][number];
/** A layer at its place in an image. */
type ChainedLayer = Layer & { readonly chainKey: string };
type Folder = { readonly path: string; sizeBytes: number };

export type UnpackedLayers = {
  /** The new layers, by key. */
  readonly fresh: ReadonlyMap<string, Readonly<Folder>>;
  /** The keys of the layers of one of the images. */
  keysOf(layers: readonly Layer[]): string[];
};

const chained = (layers: readonly Layer[]): ChainedLayer[] => {
  let chainKey = "";
  return layers.map((layer) => {
    chainKey = `sha256:${hash("sha256", `${chainKey} ${layer.diffId}`)}`;
    return { ...layer, chainKey };
  });
};

const requireDiffId = ({ diffId }: Layer, found: string): void => {
  if (found === diffId) return;
  const remedy = "The archive is damaged: copy or save it again";
  throw fieldError("invalid", diffId, `the layer's content has the digest ${found}`, remedy);
};

const jobFor = ({ path }: Layer, run: LayerJob["run"]): LayerJob => ({ bytes: statSync(path).size, run });

const firstOfEach = (layers: readonly ChainedLayer[], keyOf: (layer: ChainedLayer) => string): ChainedLayer[] =>
  [...Map.groupBy(layers, keyOf).values()].map(([first]) => first!);

/** Checks the new archives that are not unpacked. They are kept all the same, for builds and for other nodes. */
const checkJobs = (layers: readonly ChainedLayer[], unpacked: readonly Layer[], index: ImageIndex): LayerJob[] => {
  const pairOf = ({ digest, diffId }: Layer): string => `${digest} ${diffId}`;
  const stored = index.images.flatMap((image) => image.blobs.map((blob, i) => `${blob} ${image.layers[i]}`));
  const checked = new Set([...stored, ...unpacked.map(pairOf)]);
  const isChecked = (layer: ChainedLayer): boolean =>
    layer.digest === layer.diffId || checked.has(pairOf(layer)) || checked.has(`${layer.digest} ${layer.chainKey}`);
  return firstOfEach(layers, pairOf)
    .filter((layer) => !isChecked(layer))
    .map((layer) => jobFor(layer, async (thread) => requireDiffId(layer, await thread.diffId(layer.path))));
};

/**
 * Unpacks into folders below `tmp`. Throws the errors of `LayerThread`.
 * @param storedPath returns the folder that a layer has in the store
 */
export const unpackMissing = async (
  storedPath: (key: string) => string,
  images: readonly Pick<ArchivedImage, "layers">[],
  index: ImageIndex,
  tmp: string,
  signal: AbortSignal | undefined,
): Promise<UnpackedLayers> => {
  const chains = images.map(({ layers }) => chained(layers));
  const fresh = new Map<string, Folder>();
  const incomplete = new Map<string, Inherited>();
  const created: string[] = [];
  const exists = (key: string): boolean =>
    fresh.has(key) || (index.layers[key] !== undefined && existsSync(storedPath(key)));
  const keyOf = ({ chainKey, diffId }: ChainedLayer): string => (exists(chainKey) ? chainKey : diffId);
  const missing = (): ChainedLayer[] => chains.flat().filter((layer) => !exists(keyOf(layer)));

  const unpackJob = (layer: ChainedLayer): LayerJob => {
    const path = join(tmp, `layer-${created.length}`);
    mkdirSync(path);
    created.push(path);
    return jobFor(layer, async (thread) => {
      const { digest, sizeBytes, inherited } = await thread.unpack(layer.path, path);
      requireDiffId(layer, digest);
      const inherits = inherited.folders.length + inherited.links.length > 0;
      fresh.set(inherits ? layer.chainKey : layer.diffId, { path, sizeBytes });
      if (inherits) incomplete.set(layer.chainKey, inherited);
    });
  };

  const complete: LayerJob["run"] = async (thread) => {
    for (const chain of chains) {
      const lower: string[] = [];
      for (const key of chain.map(keyOf)) {
        const [folder, inherited] = [fresh.get(key), incomplete.get(key)];
        incomplete.delete(key);
        if (folder && inherited && lower.length + inherited.links.length > 0)
          folder.sizeBytes += await thread.inherit(folder.path, inherited, lower);
        lower.push(folder?.path ?? storedPath(key));
      }
    }
  };

  try {
    const distinct = firstOfEach(missing(), ({ diffId }) => diffId);
    await runLayerJobs([...distinct.map(unpackJob), ...checkJobs(chains.flat(), distinct, index)], signal);
    // Only now it is known which layers need a folder for each of their places.
    await runLayerJobs(firstOfEach(missing(), ({ chainKey }) => chainKey).map(unpackJob), signal);
    await withLayerThread(complete, signal);
  } catch (thrown) {
    // These may be many files, so remove them on a thread. If that fails, the caller removes them with `tmp`.
    await withLayerThread((thread) => thread.remove(created)).catch(() => {});
    throw thrown;
  }
  return { fresh, keysOf: (layers) => chained(layers).map(keyOf) };
};
