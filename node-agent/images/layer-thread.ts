// The agent's side of the worker thread that unpacks and removes layers. The thread only runs while images are changed,
// because an idle thread costs as much memory as a small container.
import { createThread } from "#base/node/thread.ts";
import type { UnpackedLayer } from "./unpack-layer.ts";

/** Wait for the end of a call before the next one. */
export type LayerThread = {
  /**
   * Unpacks the archive at the path `archive` (tar, optionally gzip or zstd) into the existing, empty directory `dir`.
   * @throws TswarmError `invalid` when the archive is damaged or unsafe, `internal` when the disk or the thread fails
   */
  unpack(archive: string, dir: string): Promise<UnpackedLayer>;
  /** Returns the digest of what such an archive has without its compression. Throws like `unpack`. */
  diffId(archive: string): Promise<string>;
  /** Removes files and whole directories. Ignores missing ones. */
  remove(paths: readonly string[]): Promise<void>;
};

/** Calls `use`. The thread starts with its first request, and ends when `use` has finished. */
export const withLayerThread = async <T>(use: (thread: LayerThread) => Promise<T>): Promise<T> => {
  const { bind, end } = createThread<LayerThread>(
    import.meta.resolve("#node-agent/images/layer-worker.ts"),
    "image layers",
  );
  try {
    return await use({ unpack: bind("unpack"), diffId: bind("diffId"), remove: bind("remove") });
  } finally {
    await end();
  }
};
