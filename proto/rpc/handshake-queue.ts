// Decides when the TLS handshakes of new connections begin. After an election all agents connect at once, and a manager that
// began all handshakes would finish none in time. A waiting connection costs almost nothing.
//
// The newest connection is served first. In the order of arrival, each client would get its turn when it is about to give up.
import type { Clock } from "#base/clock.ts";
import { earliest } from "#base/flow-control/waits.ts";

/** The answers of so many clients may arrive together. They block the event loop for some 100 ms. */
export const MOST_HANDSHAKES = 64;
/** Further connections of a host come last, and only begin below this number. So one host can't keep the others out. */
export const MOST_FOR_FURTHER = 32;
/** A client that takes longer may continue, but no longer keeps others waiting. */
export const SLOW_HANDSHAKE_MS = 1_000;
/**
 * Node.js accepts one connection in each turn of the event loop, so long turns would leave the others in the kernel's backlog,
 * in the order of arrival. While connections keep arriving, only one of so many turns begins a handshake.
 */
const TURNS_FOR_ACCEPTING = 8;

export type HandshakeQueue = {
  /**
   * Calls `begin` when it is the turn of a new connection. The returned function must be called when its handshake has
   * ended, or it was closed.
   */
  add(host: string, begin: () => void): () => void;
  /** Since when the oldest connection has been waiting, by the monotonic clock. */
  waitingSince(): number | undefined;
  /** The same without the further connections of hosts, of which any client can keep some waiting. */
  hostWaitingSince(): number | undefined;
};

type Entry = {
  readonly host: string;
  readonly since: number;
  readonly begin: () => void;
  /** Set when the handshake has begun. */
  cancelTimer?: () => void;
};

/** @param nextTurn resolves in a later turn of the event loop, after the work that earlier connections have caused */
export const createHandshakeQueue = (
  clock: Clock,
  nextTurn = (): Promise<void> => new Promise((resolve) => clock.after(0, resolve)),
): HandshakeQueue => {
  /** The waiting connections, oldest first. Those whose host already had one in `firstOfHost` are further ones. */
  const [first, further]: [Entry[], Entry[]] = [[], []];
  const firstOfHost = new Map<string, Entry>();
  const running = new Set<Entry>();
  let arrivals = 0;
  let isServing = false;

  const nextStack = (): Entry[] | undefined => {
    if (first.length > 0) return running.size < MOST_HANDSHAKES ? first : undefined;
    return further.length > 0 && running.size < MOST_FOR_FURTHER ? further : undefined;
  };

  const serve = async (): Promise<void> => {
    if (isServing) return;
    isServing = true;
    while (nextStack() !== undefined) {
      for (let turns = 0, seen = -1; turns < TURNS_FOR_ACCEPTING && seen !== arrivals; turns++) {
        seen = arrivals;
        await nextTurn();
      }
      const entry = nextStack()?.pop();
      if (entry === undefined) break;
      running.add(entry);
      entry.cancelTimer = clock.after(SLOW_HANDSHAKE_MS, () => end(entry));
      entry.begin();
    }
    isServing = false;
  };

  const end = (entry: Entry): void => {
    const isFirst = firstOfHost.get(entry.host) === entry;
    if (isFirst) firstOfHost.delete(entry.host);
    entry.cancelTimer?.();
    if (running.delete(entry)) return void serve();
    const stack = isFirst ? first : further;
    const index = entry.cancelTimer ? -1 : stack.indexOf(entry);
    if (index >= 0) stack.splice(index, 1);
  };

  return {
    add(host, begin) {
      const entry = { host, since: clock.monotonic(), begin };
      const isFirst = !firstOfHost.has(host);
      if (isFirst) firstOfHost.set(host, entry);
      (isFirst ? first : further).push(entry);
      arrivals++;
      void serve();
      return () => end(entry);
    },
    waitingSince: () => earliest(first[0]?.since, further[0]?.since),
    hostWaitingSince: () => first[0]?.since,
  };
};
