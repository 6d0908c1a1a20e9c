// Small files are read and written with synchronous calls, because a trip to the thread pool takes longer than they do.
import { setImmediate as nextTurn } from "node:timers/promises";

export const SMALL_FILE_BYTES = 64 << 10;
const TURN_MS = 1;

/** Returns a function to await between files. It lets the other work of the agent run every millisecond. */
export const createTimeSharing = (): (() => Promise<void>) => {
  let began = performance.now();
  return async () => {
    if (performance.now() - began < TURN_MS) return;
    await nextTurn();
    began = performance.now();
  };
};
