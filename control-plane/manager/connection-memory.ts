// A leader with many sessions spends some CPU time to need less memory for each of them.
import { setFlagsFromString } from "node:v8";
import type { Logger } from "#base/log.ts";
import { releaseBufferPages } from "#base/node/buffer-pages.ts";
import { LARGE_LEADER_HEAP_GROWTH } from "#base/node/manager-heap.ts";

/** With fewer sessions, loading the native code would take more memory than it saves. */
export const MIN_SESSIONS = 400;

/** Returns the listener's `beforeBuffer`. After a failure it does nothing, because connections work without it. */
export const saveConnectionMemory = (
  sessions: () => number,
  logger: Logger,
  release: () => void = releaseBufferPages,
  setFlag: (flag: string) => void = setFlagsFromString,
): (() => void) => {
  let hasBegun = false;
  let hasFailed = false;
  return () => {
    if (hasFailed || sessions() < MIN_SESSIONS) return;
    if (!hasBegun) setFlag(LARGE_LEADER_HEAP_GROWTH);
    hasBegun = true;
    try {
      release();
    } catch (error) {
      hasFailed = true;
      logger.warn("failed to release unused pages, so connections need more memory", { error });
    }
  };
};
