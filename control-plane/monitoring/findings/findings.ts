// What is wrong in the cluster, and what changes: the same list as in `tsctl status` and on the dashboard. Only the leader
// makes it, and only while somebody asks.
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { sleepWith } from "#base/sleep.ts";
import type { Finding } from "#diagnosis/findings/findings.ts";

/** Making the list takes each node about 0.2 s of CPU time with 100 containers. */
const MAX_AGE_MS = 60_000;
/** Whoever reads the metrics does not wait longer for the first list. */
const FIRST_MS = 400;

export type Findings = {
  /**
   * Returns the latest list, and makes a new one in the background if it is older than a minute. Waits a moment for the first
   * one. Undefined if there is none yet, or if the last attempt has failed.
   */
  latest(): Promise<readonly Finding[] | undefined>;
};

export const createFindings = (
  read: () => Promise<readonly Finding[]>,
  clock: Pick<Clock, "monotonic" | "after">,
  logger: Logger,
): Findings => {
  let findings: readonly Finding[] | undefined;
  let askedAt = Number.NEGATIVE_INFINITY;
  let reading = Promise.resolve();
  const sleep = sleepWith(clock);
  const refresh = async (): Promise<void> => {
    try {
      findings = await read();
    } catch (error) {
      findings = undefined;
      logger.warn("failed to find out what is wrong in the cluster", { error });
    }
  };
  return {
    async latest() {
      if (clock.monotonic() - askedAt >= MAX_AGE_MS) {
        askedAt = clock.monotonic();
        reading = refresh();
      }
      if (findings === undefined) await Promise.race([reading, sleep(FIRST_MS)]);
      return findings;
    },
  };
};
