// Tells clients when volumes are created and removed.
import { TswarmError } from "#base/errors.ts";
import { createQueue, type Queue } from "#base/queue.ts";
import type { WatchVolumesResponse } from "#proto/gen/node.ts";

/** A client that has not read this many changes is disconnected, so that it can't fill the agent's memory. */
const MOST_UNREAD = 10_000;

export const createChanges = () => {
  const watchers = new Set<Queue<WatchVolumesResponse>>();
  return {
    report(name: string, removed: boolean): void {
      for (const queue of watchers) {
        queue.push({ name, removed, at: Date.now() });
        if (queue.size > MOST_UNREAD)
          queue.abort(new TswarmError("unavailable", "the client has not read the changes of volumes"));
      }
    },
    /** The changes from now on, until `signal` is aborted. */
    watch(signal: AbortSignal): AsyncIterable<WatchVolumesResponse> {
      const queue = createQueue<WatchVolumesResponse>();
      const end = (): void => {
        watchers.delete(queue);
        queue.end();
      };
      watchers.add(queue);
      signal.addEventListener("abort", end, { once: true });
      if (signal.aborted) end();
      return queue;
    },
  };
};
