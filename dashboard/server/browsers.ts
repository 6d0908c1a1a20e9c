// Collects the data while at least one browser is connected, and sends it to all of them.

import { CHECK_MS, createPacer, watchSeconds } from "#base/flow-control/pacer.ts";
import { untilNextMultiple } from "#base/next-multiple.ts";
import type { Feed, IdentifiedMessage } from "#diagnosis/sources/feed.ts";
import { type Cluster, runSource, type Source } from "#diagnosis/sources/sources.ts";

/** The nodes count connections by full seconds. Their answers are here after this time, and are sent on at once. */
const ANSWERS_MS = 150;
/** A reload of the page should not begin with an empty feed. */
const LINGER_MS = 10_000;

export type Browser = {
  send(message: IdentifiedMessage): void;
  /** Disconnects it. */
  end(): void;
};

export type Browsers = {
  /**
   * Sends the current state, or what changed since the message `lastId`, and then all changes. The returned function
   * ends it.
   */
  add(browser: Browser, lastId: string | undefined): () => void;
  /** Disconnects all browsers. */
  stop(): void;
};

/** @param makeSources is called each time that the first browser connects */
export const createBrowsers = (cluster: Cluster, feed: Feed, makeSources: () => readonly Source[]): Browsers => {
  const browsers = new Set<Browser>();
  let running: AbortController | undefined;

  /** Collects changes, so that a browser redraws only once a second. */
  const sendChanges = async (signal: AbortSignal): Promise<void> => {
    const countedAt = (): number => cluster.now() - ANSWERS_MS;
    const hasSecondBegun = watchSeconds(countedAt());
    const pacer = createPacer();
    let isDue = true;
    while (!signal.aborted) {
      const next = isDue ? feed.next(cluster.now()) : undefined;
      if (next !== undefined) for (const browser of browsers) browser.send(next);
      await cluster.sleep(untilNextMultiple(countedAt(), CHECK_MS), signal);
      if (feed.isUrgent()) pacer.hurry();
      isDue = pacer.isDue(hasSecondBegun(countedAt()));
    }
  };
  const start = (): void => {
    running = new AbortController();
    const { signal } = running;
    for (const source of makeSources()) void runSource(source, { cluster, feed, signal });
    void sendChanges(signal);
  };
  const stop = (): void => {
    running?.abort();
    running = undefined;
  };
  return {
    add(browser, lastId) {
      if (running === undefined) start();
      browsers.add(browser);
      browser.send(feed.catchUp(lastId, cluster.now()));
      return () => {
        browsers.delete(browser);
        if (browsers.size === 0)
          void cluster.sleep(LINGER_MS).then(() => {
            if (browsers.size === 0) stop();
          });
      };
    },
    stop() {
      stop();
      for (const { end } of browsers) end();
    },
  };
};
