// Starting a process needs memory that it does not use later, such as for parsing modules and files. V8 would keep this
// memory, because an idle process allocates too little to trigger a collection.
import { getHeapStatistics } from "node:v8";
import type { Clock } from "#base/clock.ts";
import { garbageCollector } from "#base/node/buffer-garbage.ts";

/** Managers have joined the raft group by then. */
const DELAY_MS = 4_000;
const SECOND_MS = 1_000;
/** In a quiet second, the event loop works for at most this time. */
const QUIET_BUSY_MS = 30;
const MAX_WAIT_SECONDS = 60;
/** Collecting 15 MiB takes about 20 ms. A process with a larger heap allocates enough to trigger collections itself. */
const MAX_HEAP_BYTES = 64 << 20;

export const collectGarbage = (): void => garbageCollector()?.({ type: "major", flavor: "last-resort" });

const collectSmallHeap = (): void => {
  if (getHeapStatistics().used_heap_size <= MAX_HEAP_BYTES) collectGarbage();
};

/**
 * Runs one garbage collection after a short delay, and returns the memory to the system. Call it when the process or thread is
 * ready. It waits for a quiet second, because a node that has just started often has containers to start.
 * @param busyMs the time for which the event loop has worked so far
 */
export const collectStartGarbage = (
  clock: Pick<Clock, "after">,
  busyMs = (): number => performance.eventLoopUtilization().active,
  collect = collectSmallHeap,
): void => {
  const collectIfQuiet = (secondsLeft: number): void => {
    const before = busyMs();
    clock.after(SECOND_MS, () => {
      if (secondsLeft > 1 && busyMs() - before > QUIET_BUSY_MS) collectIfQuiet(secondsLeft - 1);
      else collect();
    });
  };
  clock.after(DELAY_MS - SECOND_MS, () => collectIfQuiet(MAX_WAIT_SECONDS));
};
