// Turns a check into a component of the agent. While the check keeps failing, the supervisor reports the node as degraded.
import type { Clock } from "#base/clock.ts";
import { sleepWith } from "#base/sleep.ts";
import type { Component } from "#base/supervisor.ts";

const CHECK_PERIOD_MS = 5_000;

export type Check = () => Promise<void>;

export const repeatCheck =
  (check: Check, clock: Clock): Component =>
  async (signal) => {
    const sleep = sleepWith(clock);
    while (!signal.aborted) {
      await check();
      await sleep(CHECK_PERIOD_MS, signal);
    }
  };

/**
 * For checks that are too expensive to repeat without a reason. After a success, the check is skipped until `evidence` returns
 * something else.
 * @param passed the evidence that needs no first check
 */
export const onNewEvidence = (evidence: () => string, check: Check, passed?: string): Check => {
  let last = passed;
  return async () => {
    const current = evidence();
    if (current === last) return;
    last = undefined;
    await check();
    last = current;
  };
};
