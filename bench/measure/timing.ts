// Times operations whose end can only be observed by polling.
import { sleep } from "#test-cluster/harness/namespaces/system.ts";

const SHORTEST_PAUSE_MS = 10;
/** Pauses grow with the time waited. Long waits then cause little load, and a pause adds at most 2% to them. */
const PAUSE_SHARE = 0.02;

export const secondsSince = (start: number): number => (performance.now() - start) / 1000;

export const secondsFor = async (work: () => Promise<unknown>): Promise<number> => {
  const start = performance.now();
  await work();
  return secondsSince(start);
};

/** Polls until `holds` returns true. Errors count as false, and the last one is reported after `limitMs`. */
export const until = async (what: string, holds: () => Promise<boolean>, limitMs = 120_000): Promise<void> => {
  const start = performance.now();
  for (;;) {
    let reason = "";
    try {
      if (await holds()) return;
    } catch (error) {
      reason = ` (${(error as Error).message})`;
    }
    const waitedMs = performance.now() - start;
    if (waitedMs > limitMs) throw new Error(`not within ${limitMs / 1000} s: ${what}${reason}`);
    await sleep(Math.max(SHORTEST_PAUSE_MS, waitedMs * PAUSE_SHARE));
  }
};
