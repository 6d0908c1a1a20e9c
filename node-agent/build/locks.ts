// Locks by name, of which a step can wait for several at once, until its build is cancelled.
import { addAbortListener } from "node:events";

export type Locks = {
  isHeld(name: string): boolean;
  take(names: readonly string[], signal: AbortSignal): Promise<Disposable>;
};

export const createLocks = (): Locks => {
  const held = new Map<string, Set<() => void>>();
  return {
    isHeld: (name) => held.has(name),
    async take(names, signal) {
      for (;;) {
        signal.throwIfAborted();
        const waiters = names.map((name) => held.get(name)).find(Boolean);
        if (waiters === undefined) break;
        const { promise, resolve } = Promise.withResolvers<void>();
        waiters.add(resolve);
        using _ = addAbortListener(signal, () => resolve());
        await promise;
      }
      const waiters = new Set<() => void>();
      for (const name of names) held.set(name, waiters);
      return {
        [Symbol.dispose]() {
          for (const name of names) held.delete(name);
          for (const wake of waiters) wake();
        },
      };
    },
  };
};
