// Runs one fuzz target in a separate thread, so that it can be watched and terminated if it hangs or uses too much
// memory.
import { parentPort, workerData } from "node:worker_threads";
import { feed } from "#test-cluster/faults/fuzz/feed.ts";
import type { Target } from "#test-cluster/faults/fuzz/target.ts";

export type Job = {
  /** The module that exports `targets`. */
  readonly module: string;
  readonly target: string;
  readonly seed: number;
  readonly mutations: number;
};
/** Memory that the watching thread reads. */
export type Progress = {
  /** The number of the current input, and its length. */
  readonly counters: Int32Array;
  readonly bytes: Uint8Array;
};

const { module, target: name, seed, mutations, counters, bytes }: Job & Progress = workerData;
const { targets }: { targets: readonly Target[] } = await import(module);
const onInput = (input: Buffer): void => {
  counters[0]!++;
  counters[1] = input.length;
  bytes.set(input);
};
const report = await feed(targets.find((target) => target.name === name)!, { seed, mutations, onInput });
// Let connections close first: Node aborts when data arrives for a thread that is being terminated.
await new Promise((resolve) => setTimeout(resolve, 300));
parentPort!.postMessage(report);
process.exit(0);
