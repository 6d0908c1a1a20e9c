// Each byte of a stream is copied into several short-lived buffers. V8 counts them towards the limit of its heap, which is only a
// few MiB above the size of a small one. So full garbage collections would take half of the time of a transfer.
// During heavy traffic, this raises the limit and frees the buffers by collecting the young generation, which costs far less.
import { createTopic } from "#base/topic.ts";

/** After this much traffic, the buffers have four to five times as much. */
const COLLECT_BYTES = 4 << 20;
/** Traffic is heavy while it has that much in this time. */
const HEAVY_MS = 2_000;
/** For the buffers that are still in use during two collections, and therefore become old. */
const HEADROOM_BYTES = 96 << 20;

// Loading it takes 2 ms, which most commands of tsctl need not spend.
const v8 = (): typeof import("node:v8") => process.getBuiltinModule("node:v8");

/** V8's function `gc`. Undefined if another thread has just cleared the flag, which all of them share. */
export const garbageCollector = (): NodeJS.GCFunction | undefined => {
  v8().setFlagsFromString("--expose-gc");
  const found = process.getBuiltinModule("node:vm").runInNewContext("globalThis.gc");
  v8().setFlagsFromString("--no-expose-gc");
  return found;
};

/** In percent of the heap. 0 lets V8 decide. */
const growth = { usual: 0, heavy: 0 };

const setGrowth = (kind: keyof typeof growth, percent: number): void => {
  growth[kind] = percent;
  v8().setFlagsFromString(`--heap-growing-percent=${Math.max(growth.usual, growth.heavy)}`);
};

/** Sets by how many percent the heap may grow between full collections, except during heavy traffic. */
export const limitHeapGrowth = (percent: number): void => setGrowth("usual", percent);

/** Gets true when heavy traffic begins, and false when it has ended. */
export const heavyTraffic = createTopic<boolean>();

let uncollected = 0;
let countedSince = 0;
let collect: NodeJS.GCFunction | undefined;
let endOfHeavy: NodeJS.Timeout | undefined;

const beginHeavy = (): NodeJS.Timeout => {
  collect ??= garbageCollector();
  const heapBytes = v8().getHeapStatistics().used_heap_size;
  const isSmall = heapBytes < HEADROOM_BYTES;
  if (isSmall) setGrowth("heavy", Math.round((100 * HEADROOM_BYTES) / heapBytes));
  void heavyTraffic.publish(true);
  return setTimeout(() => {
    endOfHeavy = undefined;
    setGrowth("heavy", 0);
    // An idle process would keep the old buffers, and the raised limit.
    if (isSmall) collect?.({ type: "major" });
    void heavyTraffic.publish(false);
  }, HEAVY_MS).unref();
};

/** Call it for the bytes that this thread sends or receives. */
export const noteTraffic = (bytes: number): void => {
  uncollected += bytes;
  if (uncollected < COLLECT_BYTES) return;
  const isHeavy = performance.now() - countedSince < HEAVY_MS;
  uncollected = 0;
  countedSince = performance.now();
  if (!isHeavy) return;
  endOfHeavy = endOfHeavy?.refresh() ?? beginHeavy();
  collect?.({ type: "minor" });
};
