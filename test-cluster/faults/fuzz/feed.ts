// Feeds one decoder a fixed number of inputs.
import { seededRandom } from "#base/testing/seeded-random.ts";
import { mutate } from "#test-cluster/faults/fuzz/mutate.ts";
import { isClear, type OpenTarget, type Target } from "#test-cluster/faults/fuzz/target.ts";

export const MAX_INPUT = 1 << 16;
/** The CPU time that one input may take. */
const SLOW_MS = 1_000;

export type FeedOptions = {
  readonly seed: number;
  /** The number of mutated inputs, which follow the unchanged samples. */
  readonly mutations: number;
  /** Called before the decoder gets the input. */
  readonly onInput?: (input: Buffer) => void;
};
export type Report = {
  readonly inputs: number;
  readonly refused: number;
  readonly finding: { readonly input: string; readonly what: string } | null;
};

const cpuMs = (): number => {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
};

const feedOpen = async (
  { dictionary, strict }: Target,
  { samples, run }: OpenTarget,
  { seed, mutations, onInput }: FeedOptions,
): Promise<Report> => {
  if (samples.length === 0) throw new Error("the target has no samples");
  const random = seededRandom(seed);
  const total = samples.length + mutations;
  let refused = 0;
  for (let i = 0; i < total; i++) {
    // Start with the unchanged samples. A target that rejects them would test nothing.
    const sample = samples[i];
    const input = sample ? Buffer.from(sample) : mutate(random, samples, dictionary).subarray(0, MAX_INPUT);
    onInput?.(input);
    let what: string | undefined;
    const began = cpuMs();
    try {
      await run(input);
    } catch (error) {
      refused++;
      if (!isClear(error)) what = `unclear error: ${(error as Error).stack}`;
      else if (sample && strict !== false) what = `valid input refused: ${(error as Error).message}`;
    }
    const tookMs = cpuMs() - began;
    if (tookMs > SLOW_MS) what ??= `input took ${Math.round(tookMs)} ms of CPU time`;
    if (what !== undefined) return { inputs: i + 1, refused, finding: { input: input.toString("hex"), what } };
  }
  if (refused === total) throw new Error("the target refused every input, so its decoder may not have been reached");
  return { inputs: total, refused, finding: null };
};

/** Stops at the first finding. Rejects if the run proves nothing about the decoder. */
export const feed = async (target: Target, options: FeedOptions): Promise<Report> => {
  const open = await target.open();
  try {
    return await feedOpen(target, open, options);
  } finally {
    open.close?.();
  }
};
