// Clients of BuildKit send the parts of a build over several connections at the same time, so any of them may arrive first.
import { EventEmitter, once } from "node:events";
import { TswarmError } from "#base/errors.ts";

export type Rendezvous<T> = {
  /** Makes a value available, until the returned function is called. Throws `conflict` if another one has this id. */
  offer(id: string, value: T): () => void;
  /** Waits for the value with this id. Rejects with `not_found` if it does not arrive in time. */
  find(id: string, signal: AbortSignal): Promise<T>;
};

/** @param what the kind of the values, for errors */
export const createRendezvous = <T>(what: string, waitMs = 60_000): Rendezvous<T> => {
  const values = new Map<string, T>();
  const arrivals = new EventEmitter().setMaxListeners(0);
  // The client chooses the ids, and the event "error" has a meaning.
  const eventOf = (id: string): string => `id:${id}`;
  return {
    offer(id, value) {
      if (values.has(id)) throw new TswarmError("conflict", `another ${what} has the id "${id}". Choose a random one.`);
      values.set(id, value);
      arrivals.emit(eventOf(id), value);
      return () => void values.delete(id);
    },
    async find(id, signal) {
      const present = values.get(id);
      if (present !== undefined) return present;
      const timeout = AbortSignal.timeout(waitMs);
      try {
        const [value] = await once(arrivals, eventOf(id), { signal: AbortSignal.any([signal, timeout]) });
        return value;
      } catch (cause) {
        if (!timeout.aborted) throw new TswarmError("cancelled", "the build was cancelled", { cause });
        throw new TswarmError("not_found", `the ${what} "${id}" did not arrive within ${waitMs / 1000} s. Try again.`);
      }
    },
  };
};
