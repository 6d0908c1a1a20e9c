// Runs code that uses the timers and clocks of Node.js in simulated time.
import { syncBuiltinESMExports } from "node:module";
import timers from "node:timers/promises";
import { VirtualTime } from "#test-cluster/simulators/kit/virtual-time.ts";

const LONGEST_MS = 600_000;

/** Returns a function that restores the properties. */
const replace = (target: object, values: object): (() => void) => {
  const before = Object.fromEntries(Object.keys(values).map((key) => [key, Reflect.get(target, key)]));
  Object.assign(target, values);
  return () => Object.assign(target, before);
};

/** No other code may use timers meanwhile. `startedAt` is the time of day at the beginning. */
export const inVirtualTime = async <T>(startedAt: number, work: () => Promise<T>): Promise<T> => {
  const time = new VirtualTime((property, detail) => {
    throw new Error(`${property}: ${detail}`);
  });
  const actor = { name: "client", dead: false, pausedUntil: 0 };
  const after = (callback: () => void, ms = 0) => ({ cancel: time.after(ms, actor, callback), unref() {} });
  const timeout = (ms: number): AbortSignal => {
    const controller = new AbortController();
    after(() => controller.abort(), ms);
    return controller.signal;
  };
  let restorers: (() => void)[] = [];
  let result: Promise<T> | undefined;
  let isOver = false;
  after(() => {
    restorers = [
      replace(globalThis, { setTimeout: after, clearTimeout: (timer?: { cancel(): void }) => timer?.cancel() }),
      replace(timers, { setTimeout: (ms: number, value?: unknown) => time.wait(ms, actor).then(() => value) }),
      replace(performance, { now: () => time.now }),
      replace(Date, { now: () => startedAt + Math.floor(time.now) }),
      replace(AbortSignal, { timeout }),
    ];
    syncBuiltinESMExports();
    result = work();
    const end = (): boolean => (isOver = true);
    result.then(end, end);
  });
  try {
    await time.run(LONGEST_MS, () => isOver);
  } finally {
    for (const restore of restorers) restore();
    syncBuiltinESMExports();
  }
  if (!isOver) throw new Error("the work has not ended in simulated time");
  return result!;
};
