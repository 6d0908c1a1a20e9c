// Repeats requests after transient failures, with exponential backoff.

import { backoffMs } from "#base/backoff.ts";
import type { Sleep } from "#base/sleep.ts";
import { RegistryFailure } from "./failure.ts";

/** The default of dockerd's --max-download-attempts. */
export const MAX_ATTEMPTS = 5;
/** If a registry asks for a longer pause, the request fails at once. */
export const MAX_RETRY_AFTER_MS = 60_000;
const BACKOFF = { firstMs: 500, longestMs: MAX_RETRY_AFTER_MS };

export type RetryOptions = {
  readonly sleep: Sleep;
  readonly signal?: AbortSignal | undefined;
  /** No attempt begins later than this after the first one. */
  readonly budgetMs?: number | undefined;
  /** Whether the registry has answered during this operation. */
  readonly hadContact?: boolean;
  /** How far the work has come. After an attempt that got further than all before, the count begins anew. */
  readonly progress?: () => number;
};

export const withRetries = async <T>(
  { sleep, signal, budgetMs = Number.POSITIVE_INFINITY, hadContact = false, progress = () => 0 }: RetryOptions,
  work: () => Promise<T>,
): Promise<T> => {
  const deadline = performance.now() + budgetMs;
  let furthest = 0;
  for (let attempt = 1; ; attempt++)
    try {
      signal?.throwIfAborted();
      return await work();
    } catch (error) {
      signal?.throwIfAborted();
      if (progress() > furthest) [furthest, attempt] = [progress(), 1];
      if (!(error instanceof RegistryFailure) || attempt === MAX_ATTEMPTS) throw error;
      const { retry, retryAfterMs = 0 } = error.details;
      if (retry === undefined || (retry === "after-contact" && !hadContact)) throw error;
      // The jitter keeps the nodes of a cluster from coming back together.
      const delayMs = Math.max(retryAfterMs, backoffMs(attempt - 1, BACKOFF) * (1 + Math.random() / 4));
      if (delayMs > MAX_RETRY_AFTER_MS || performance.now() + delayMs > deadline) throw error;
      await sleep(delayMs, signal);
    }
};
