// The agent's side of the worker thread that unpacks and removes layers. The thread only runs while images are changed,
// because an idle thread costs as much memory as a small container.
import { availableParallelism } from "node:os";
import { createThread } from "#base/node/thread.ts";
import type { Inherited } from "./inherit-files.ts";
import type { UnpackedLayer } from "./unpack-layer.ts";

/** Wait for the end of a call before the next one. */
export type LayerThread = {
  /**
   * Unpacks the archive at the path `archive` (tar, optionally compressed) into the existing, empty directory `dir`.
   * @throws TswarmError `invalid` when the archive is damaged or unsafe, `internal` when the disk or the thread fails, and the
   * errors of write-guard.ts
   */
  unpack(archive: string, dir: string): Promise<UnpackedLayer>;
  /** Returns the digest of what such an archive has without its compression. Throws like `unpack`. */
  diffId(archive: string): Promise<string>;
  /** See `inheritFiles`. */
  inherit(dir: string, inherited: Inherited, lower: readonly string[]): Promise<number>;
  /** Removes files and whole directories. Ignores missing ones. */
  remove(paths: readonly string[]): Promise<void>;
};

/** `cancelled` is shared memory, because a busy thread receives no messages. Its only number becomes 1. */
export type LayerCalls = Pick<LayerThread, "remove"> & {
  unpack(archive: string, dir: string, cancelled: Int32Array): Promise<UnpackedLayer>;
  inherit(dir: string, inherited: Inherited, lower: readonly string[], cancelled: Int32Array): Promise<number>;
  diffId(archive: string, cancelled: Int32Array): Promise<string>;
};

/**
 * Calls `use`. The thread starts with its first request, and ends when `use` has finished.
 * @param signal cancels all calls but `remove`
 */
export const withLayerThread = async <T>(
  use: (thread: LayerThread) => Promise<T>,
  signal?: AbortSignal,
): Promise<T> => {
  const { bind, end } = createThread<LayerCalls>(
    import.meta.resolve("#node-agent/storage/images/layers/layer-worker.ts"),
    "image layers",
  );
  const cancelled = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  const cancel = (): void => void Atomics.store(cancelled, 0, 1);
  if (signal?.aborted) cancel();
  signal?.addEventListener("abort", cancel);
  try {
    return await use({
      unpack: (archive, dir) => bind("unpack")(archive, dir, cancelled),
      diffId: (archive) => bind("diffId")(archive, cancelled),
      inherit: (dir, inherited, lower) => bind("inherit")(dir, inherited, lower, cancelled),
      remove: bind("remove"),
    });
  } finally {
    signal?.removeEventListener("abort", cancel);
    await end();
  }
};

/** `bytes`: the size of the archive that it reads. */
export type LayerJob = { readonly bytes: number; readonly run: (thread: LayerThread) => Promise<void> };

/** A thread takes some time and memory to start, which only pays for this much of an archive. */
const BYTES_FOR_THREAD = 8 << 20;
const MAX_THREADS = 4;

/** Runs the jobs, large ones on several threads. The first failure cancels the others, and is thrown when all have ended. */
export const runLayerJobs = async (jobs: readonly LayerJob[], signal?: AbortSignal): Promise<void> => {
  const large = jobs.filter(({ bytes }) => bytes >= BYTES_FOR_THREAD).length;
  const threads = Math.max(1, Math.min(large, availableParallelism(), MAX_THREADS));
  const failed = new AbortController();
  const ending = signal === undefined ? failed.signal : AbortSignal.any([signal, failed.signal]);
  const waiting = [...jobs];
  const work = async (thread: LayerThread): Promise<void> => {
    try {
      while (waiting.length > 0 && !failed.signal.aborted) await waiting.shift()!.run(thread);
    } catch (error) {
      failed.abort(error);
    }
  };
  await Promise.all(Array.from({ length: threads }, () => withLayerThread(work, ending)));
  failed.signal.throwIfAborted();
};
