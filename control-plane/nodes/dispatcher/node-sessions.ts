// Keeps track of which nodes have a session, so that callers can wait for a node to reconnect.
import type { TswarmError } from "#base/errors.ts";

export type NodeSessions = {
  begin(nodeId: string): void;
  end(nodeId: string): void;
  /**
   * Resolves when the node has a session, with a signal that aborts when that session ends. Resolves with undefined
   * when `signal` aborts. Rejects after `stop`.
   * @param onWait called if the node currently has no session
   */
  next(nodeId: string, signal: AbortSignal, onWait: () => void): Promise<AbortSignal | undefined>;
  start(): void;
  /** Makes all calls of `next` fail with `error` until `start` is called. */
  stop(error: TswarmError): void;
};

export const createSessions = (): NodeSessions => {
  const present = new Map<string, AbortController>();
  const waiters = new Set<{ readonly nodeId: string; readonly wake: () => void }>();
  let stopped: TswarmError | undefined;

  const arrival = (nodeId: string, signal: AbortSignal): Promise<void> =>
    new Promise((resolve) => {
      const wake = (): void => {
        waiters.delete(waiter);
        signal.removeEventListener("abort", wake);
        resolve();
      };
      const waiter = { nodeId, wake };
      waiters.add(waiter);
      signal.addEventListener("abort", wake, { once: true });
    });

  const end = (nodeId: string): void => {
    present.get(nodeId)?.abort();
    present.delete(nodeId);
  };

  return {
    begin(nodeId) {
      end(nodeId);
      present.set(nodeId, new AbortController());
      for (const waiter of [...waiters]) if (waiter.nodeId === nodeId) waiter.wake();
    },
    end,
    async next(nodeId, signal, onWait) {
      while (!signal.aborted) {
        if (stopped !== undefined) throw stopped;
        const session = present.get(nodeId);
        if (session !== undefined) return session.signal;
        onWait();
        if (!signal.aborted) await arrival(nodeId, signal);
      }
      return undefined;
    },
    start() {
      stopped = undefined;
    },
    stop(error) {
      stopped = error;
      for (const waiter of [...waiters]) waiter.wake();
    },
  };
};
