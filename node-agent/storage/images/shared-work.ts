// Work that several callers want at the same time is done once. It is cancelled when no caller waits for it any more.

/** All callers get the progress that `work` reports. One that joins gets the latest at once. */
export type SharedWork<T, P = never> = (
  key: string,
  signal: AbortSignal | undefined,
  work: (signal: AbortSignal, report: (progress: P) => void) => Promise<T>,
  onProgress?: (progress: P) => void,
) => Promise<T>;

type Caller<P> = { readonly onProgress: ((progress: P) => void) | undefined };
type Running<T, P> = {
  readonly result: Promise<T>;
  readonly controller: AbortController;
  readonly callers: Set<Caller<P>>;
  readonly latest: () => P | undefined;
};

/**
 * Returns a function that calls `work`, or joins the running work with the same key. It rejects with the reason of
 * `signal` as soon as that aborts.
 */
export const createSharedWork = <T, P = never>(): SharedWork<T, P> => {
  const running = new Map<string, Running<T, P>>();

  const start = (key: string, work: Parameters<SharedWork<T, P>>[2]): Running<T, P> => {
    const controller = new AbortController();
    const callers = new Set<Caller<P>>();
    let latest: P | undefined;
    const report = (progress: P): void => {
      latest = progress;
      for (const { onProgress } of callers) onProgress?.(progress);
    };
    const started = { result: work(controller.signal, report), controller, callers, latest: () => latest };
    running.set(key, started);
    const end = (): void => {
      if (running.get(key) === started) running.delete(key);
    };
    started.result.then(end, end);
    return started;
  };

  return async (key, signal, work, onProgress) => {
    signal?.throwIfAborted();
    const shared = running.get(key) ?? start(key, work);
    const caller = { onProgress };
    shared.callers.add(caller);
    const aborted = Promise.withResolvers<never>();
    const abort = (): void => aborted.reject(signal?.reason);
    signal?.addEventListener("abort", abort, { once: true });
    try {
      const latest = shared.latest();
      if (latest !== undefined) onProgress?.(latest);
      return await Promise.race([shared.result, aborted.promise]);
    } finally {
      signal?.removeEventListener("abort", abort);
      shared.callers.delete(caller);
      if (shared.callers.size === 0) {
        // New callers must not join work that is being cancelled.
        if (running.get(key) === shared) running.delete(key);
        shared.controller.abort(signal?.reason);
      }
    }
  };
};
