// Starts long tests in their order, as many at a time as fit on the machine.
import { cpus } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import type { LongTest } from "#test-cluster/harness/runner/verify/long-tests.ts";
import { nextToStart } from "#test-cluster/harness/runner/verify/schedule.ts";

/** A cluster computes most while it starts, so a shorter look would mislead. */
const WINDOW_MS = 8_000;
const LOOK_EVERY_MS = 1_000;

type Sample = { readonly atMs: number; readonly busyMs: number };

const sample = (): Sample => ({
  atMs: performance.now(),
  busyMs: cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys + times.irq, 0),
});

/** Undefined until the samples cover a whole window. */
const idleCoresIn = (samples: readonly Sample[], cores: number): number | undefined => {
  const last = samples.at(-1)!;
  const first = samples.findLast(({ atMs }) => last.atMs - atMs >= WINDOW_MS);
  return first && cores - (last.busyMs - first.busyMs) / (last.atMs - first.atMs);
};

/** After an interruption, it starts no further test and waits for the running ones. `run` must not reject. */
export const runTests = async (
  tests: readonly LongTest[],
  cores: number,
  signal: AbortSignal,
  run: (test: LongTest) => Promise<void>,
): Promise<void> => {
  const waiting = new Set(tests);
  const running = new Map<LongTest, Promise<unknown>>();
  let samples: Sample[] = [];
  while (waiting.size > 0 && !signal.aborted) {
    samples.push(sample());
    const next = nextToStart([...waiting], [...running.keys()], { cores, idleCores: idleCoresIn(samples, cores) });
    if (next === undefined) {
      await Promise.race([...running.values(), sleep(LOOK_EVERY_MS)]);
      continue;
    }
    waiting.delete(next);
    running.set(
      next,
      run(next).finally(() => running.delete(next)),
    );
    samples = [];
  }
  await Promise.all(running.values());
};
