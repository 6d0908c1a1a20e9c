// Remembers the results of steps, the files of contexts, and the folders of cache mounts. Layers are in the image store.
//   cache.json  the records. It only lists what is on the disk completely
//   files/      what records name
import { hash, randomUUID } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, rmSync, statfsSync } from "node:fs";
import { join } from "node:path";
import { attempt, succeeds } from "#base/attempt.ts";
import { Mutex } from "#base/flow-control/mutex.ts";
import { sizesOf } from "#base/linux/folder-sizes.ts";
import { removeFolders } from "#base/linux/remove-folders.ts";
import type { Logger } from "#base/log.ts";
import { listFolder, writeFileDurably } from "#base/node/files.ts";
import type { BuildLayers, ImageStore } from "#node-agent/storage/images/store.ts";

export type Result = {
  /** Its key in the image store. */
  readonly layer?: string | undefined;
  /** The name of a file or folder. */
  readonly file?: string;
  readonly digest?: string;
};

export type CacheRecord = Result & { readonly createdAt: number; usedAt: number; bytes?: number | undefined };

/** All that a result depends on. */
export type Inputs = Readonly<Record<string, unknown>>;

/** What one build sees of the cache. The results that it has seen stay until it has ended. */
export type BuildCache = {
  readonly layers: BuildLayers;
  keyOf(inputs: Inputs): string;
  find(key: string): CacheRecord | undefined;
  record(key: string, result: Result): CacheRecord;
  /** Whether this build has made it. */
  isOwn(record: CacheRecord): boolean;
  /** Call it when the folder of a record may have another size. */
  changed(key: string): void;
  /** A free name. Its file is removed after the build, unless a record has it. */
  newFile(): string;
  pathOf(file: string): string;
};

export type Cache = ReturnType<typeof openCache>;

const VERSION = 1;
/** The least recently used results are removed above these. Layers that an image has too don't count. */
export const CACHE_LIMITS = { shareOfDisk: 0.2, bytes: 50 * 2 ** 30, records: 10_000 };
/** Times of use are worth no write of their own for this long. */
const SAVE_USES_MS = 600_000;

const readRecords = (path: string): Map<string, CacheRecord> => {
  // If the list is lost, the next builds take longer.
  const saved = attempt(() => JSON.parse(readFileSync(path, "utf8")));
  return new Map(saved?.version === VERSION ? saved.records : []);
};

/** Of a running build. `seen` has keys and the names of files. */
type Use = { readonly seen: Set<string>; readonly made: Set<CacheRecord>; hasFiles: boolean };

const viewOf = (
  records: Map<string, CacheRecord>,
  use: Use,
  { layers, pathOf, keyOf }: Pick<BuildCache, "layers" | "pathOf" | "keyOf">,
): BuildCache => ({
  layers,
  pathOf,
  keyOf,
  find(key) {
    const record = records.get(key);
    if (record === undefined || (record.layer !== undefined && layers.find(record.layer) === undefined))
      return undefined;
    if (record.file !== undefined && !existsSync(pathOf(record.file))) return undefined;
    use.seen.add(key).add(record.file ?? key);
    return Object.assign(record, { usedAt: Date.now() });
  },
  record(key, result) {
    const record = { ...result, createdAt: Date.now(), usedAt: Date.now() };
    records.set(key, record);
    use.seen.add(key);
    use.made.add(record);
    return record;
  },
  isOwn: (record) => use.made.has(record),
  changed(key) {
    if (records.has(key)) records.get(key)!.bytes = undefined;
  },
  newFile() {
    const file = randomUUID();
    use.seen.add(file);
    use.hasFiles = true;
    return file;
  },
});

export const openCache = (
  dir: string,
  images: Pick<ImageStore, "withLayers" | "heldBytes" | "keepLayers">,
  logger: Logger,
) => {
  const [listPath, filesDir] = [join(dir, "cache.json"), join(dir, "files")];
  const pathOf = (file: string): string => join(filesDir, file);
  const records = readRecords(listPath);
  const running = new Set<Use>();
  const tidying = new Mutex();
  /** Something may have to be saved or removed. */
  let isChanged = true;
  let savedAt = 0;

  const isInUse = (name: string): boolean => running.values().some(({ seen }) => seen.has(name));
  const named = (field: "layer" | "file"): Set<string> =>
    new Set(records.values().flatMap((one) => (one[field] ? [one[field]] : [])));
  const costOf = ({ layer, bytes = 0 }: CacheRecord): number =>
    bytes + (layer === undefined ? 0 : images.heldBytes(layer));
  const totalBytes = (): number => records.values().reduce((sum, record) => sum + costOf(record), 0);

  const measure = async (): Promise<void> => {
    const unknown = [...records.values()].filter(({ file, bytes }) => file !== undefined && bytes === undefined);
    const sizes = await sizesOf(unknown.map(({ file }) => pathOf(file!)));
    for (const record of unknown) record.bytes = sizes.get(pathOf(record.file!));
  };

  /** Returns the bytes that become free. */
  const evict = (bytes: number, count: number): number => {
    let freed = 0;
    if (bytes <= 0 && records.size <= count) return freed;
    for (const [key, record] of [...records].sort((a, b) => a[1].usedAt - b[1].usedAt)) {
      const cost = costOf(record);
      if (isInUse(key) || (records.size <= count && (freed >= bytes || cost === 0))) continue;
      records.delete(key);
      freed += cost;
      isChanged = true;
    }
    return freed;
  };

  const save = async (): Promise<void> => {
    [isChanged, savedAt] = [false, Date.now()];
    const [text, listed] = [JSON.stringify({ version: VERSION, records: [...records] }), named("file")];
    await images.keepLayers(() => named("layer"));
    // On a full disk, the files must still be removed, and no list may name them then.
    if (records.size === 0 || !succeeds(() => writeFileDurably(listPath, text))) rmSync(listPath, { force: true });
    const kept = listed.union(named("file"));
    await removeFolders(
      ...listFolder(filesDir).flatMap((file) => (kept.has(file) || isInUse(file) ? [] : pathOf(file))),
    );
  };

  const trim = (bytes: () => number, count: number): Promise<number> =>
    tidying.run(async () => {
      await measure();
      const freed = evict(bytes(), count);
      if (isChanged || Date.now() - savedAt > SAVE_USES_MS) await save();
      return freed;
    });

  const excessBytes = (): number => {
    if (records.size === 0) return 0;
    const { blocks, bsize } = statfsSync(dir);
    return totalBytes() - Math.min(CACHE_LIMITS.bytes, CACHE_LIMITS.shareOfDisk * blocks * bsize);
  };

  const tidy = (): Promise<unknown> =>
    trim(excessBytes, CACHE_LIMITS.records).catch((error) => logger.warn("failed to trim the build cache", { error }));
  if (existsSync(filesDir)) void tidy();

  return {
    /**
     * Runs a build.
     * @param owner each has results of its own. Otherwise one user's steps could become a part of another one's image
     */
    use: <T>(owner: string, build: (cache: BuildCache) => Promise<T>): Promise<T> => {
      const use: Use = { seen: new Set(), made: new Set(), hasFiles: false };
      const keyOf = (inputs: Inputs): string => hash("sha256", JSON.stringify([owner, inputs]));
      mkdirSync(filesDir, { recursive: true, mode: 0o700 });
      running.add(use);
      return images
        .withLayers((layers) => build(viewOf(records, use, { layers, pathOf, keyOf })))
        .finally(() => {
          running.delete(use);
          isChanged ||= use.hasFiles || use.made.size > 0;
          void tidy();
        });
    },
    isInUse: (): boolean => running.size > 0,
    bytes: (): Promise<number> => tidying.run(measure).then(totalBytes),
    /** Removes what no running build uses. */
    prune: (): Promise<number> => trim(() => 0, 0),
    /** Removes the least recently used results until this much is free, and returns how much that is. */
    free: (bytes: number): Promise<number> => trim(() => bytes, CACHE_LIMITS.records),
  };
};
