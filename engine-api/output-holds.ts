// Which clients still get the output of a container. Compose stops reading at the event `die`, so that event waits for them.
import { setTimeout as sleep } from "node:timers/promises";

/** The longest wait, as in Docker. */
const OUTPUT_MS = 2_000;

export type OutputHolds = {
  /** A client gets the container's output until it calls the result. */
  hold(id: string): () => void;
  isHeld(id: string): boolean;
  /** Compose asks for the log anew after a restart. So if a client has read the last run, the end of this one waits for a client. */
  restarted(id: string): void;
  removed(id: string): void;
  /** Gives up clients that take too long, so that they don't delay later runs too. */
  untilSent(id: string): Promise<void>;
};

export const createOutputHolds = (): OutputHolds => {
  const holds = new Map<string, Set<Promise<void>>>();
  const wasRead = new Set<string>();
  /** Ends the wait for a client. */
  const awaited = new Map<string, () => void>();

  const add = (id: string): (() => void) => {
    const { promise, resolve } = Promise.withResolvers<void>();
    holds.set(id, (holds.get(id) ?? new Set()).add(promise));
    return () => {
      resolve();
      const pending = holds.get(id);
      if (pending?.delete(promise) && pending.size === 0) holds.delete(id);
    };
  };

  return {
    hold(id) {
      const release = add(id);
      wasRead.add(id);
      awaited.get(id)?.();
      return release;
    },
    isHeld: (id) => holds.has(id),
    restarted(id) {
      if (!wasRead.delete(id)) return;
      awaited.get(id)?.();
      const release = add(id);
      const end = (): void => {
        clearTimeout(timer);
        awaited.delete(id);
        release();
      };
      const timer = setTimeout(end, OUTPUT_MS).unref();
      awaited.set(id, end);
    },
    removed(id) {
      wasRead.delete(id);
      awaited.get(id)?.();
    },
    async untilSent(id) {
      const limit = sleep(OUTPUT_MS, "late", { ref: false });
      for (let pending = holds.get(id); pending !== undefined; pending = holds.get(id))
        if ((await Promise.race([Promise.all(pending), limit])) === "late") holds.delete(id);
    },
  };
};
