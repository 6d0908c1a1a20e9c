// Messages for a peer that may read slowly. Only the newest message of each kind is kept, so the number of waiting
// messages is limited by the number of kinds.
import { createQueue } from "#base/queue.ts";

export type Outbox<T> = AsyncIterable<T> & {
  /**
   * Adds a message. If one of the same kind is waiting, the new message takes its position. `make` creates the message
   * when the reader is ready for it, so that it contains everything up to that time. If `make` returns undefined, none
   * is sent.
   * @param bytes memory that the message holds while it waits, if that can be much
   */
  put(kind: string, make: () => T | undefined, bytes?: number): void;
  /** Sum of the `bytes` of all waiting messages. */
  readonly bytes: number;
  /** Ends the reader's loop after the waiting messages. */
  end(): void;
  /** Drops the waiting messages and makes the reader's loop throw. Only the first call of `end` or `fail` counts. */
  fail(error: unknown): void;
};

export const createOutbox = <T>(): Outbox<T> => {
  const kinds = createQueue<string>();
  const waiting = new Map<string, { readonly make: () => T | undefined; readonly bytes: number }>();
  let bytes = 0;
  let closed = false;
  const remove = (kind: string) => {
    const entry = waiting.get(kind);
    waiting.delete(kind);
    bytes -= entry?.bytes ?? 0;
    return entry;
  };
  const clear = (): void => {
    waiting.clear();
    bytes = 0;
  };
  return {
    get bytes() {
      return bytes;
    },
    put(kind, make, size = 0) {
      if (closed) return;
      if (!waiting.has(kind)) kinds.push(kind);
      remove(kind);
      waiting.set(kind, { make, bytes: size });
      bytes += size;
    },
    end() {
      closed = true;
      kinds.end();
    },
    fail(error) {
      closed = true;
      clear();
      kinds.abort(error);
    },
    [Symbol.asyncIterator]() {
      const reader = kinds[Symbol.asyncIterator]();
      const leave = (): void => {
        closed = true;
        clear();
        void reader.return?.();
      };
      return {
        async next() {
          for (;;) {
            const step = await reader.next();
            if (step.done) return { done: true, value: undefined };
            try {
              const message = remove(step.value)?.make();
              if (message !== undefined) return { done: false, value: message };
            } catch (error) {
              leave();
              throw error;
            }
          }
        },
        async return() {
          leave();
          return { done: true, value: undefined };
        },
      };
    },
  };
};
