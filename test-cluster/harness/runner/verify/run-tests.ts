// Runs long tests in their order, as many at a time as fit on the machine.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdirSync, openSync } from "node:fs";
import { join } from "node:path";
import type { LongTest } from "#test-cluster/harness/runner/verify/long-tests.ts";
import { fitsBeside } from "#test-cluster/harness/runner/verify/plan.ts";

export type Result = {
  readonly test: LongTest;
  readonly hasPassed: boolean;
  readonly minutes: number;
  readonly log: string;
};

export type RunOptions = {
  readonly cwd: string;
  /** The folder for the output of the tests. */
  readonly logs: string;
  readonly signal: AbortSignal;
  readonly onStart: (test: LongTest) => void;
  /** It is not called for a test that was interrupted. */
  readonly onEnd: (result: Result) => void;
};

/** These would make a test shorter or another one, and it would be recorded as passed all the same. */
const SETTINGS =
  /^(MAKEFLAGS|PERCENT|FILES|DATASTORE|THOROUGH|NODES|SEEDS?|FUZZ_.*|REWRITE|UPDATE_GOLDENS|TSWARM_TEST_CLUSTER)$/;

const runTest = async (test: LongTest, { cwd, logs, signal, onStart, onEnd }: RunOptions): Promise<void> => {
  const log = join(logs, `${test.name.replaceAll(/[/:]/g, "_")}.log`);
  const output = openSync(log, "w");
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !SETTINGS.test(name)));
  const [program, ...args] = test.command;
  const began = performance.now();
  onStart(test);
  // In a process group of its own, so that all its processes get one signal and can remove their clusters.
  const child = spawn(program!, args, { cwd, env, detached: true, stdio: ["ignore", output, output] });
  closeSync(output);
  const stop = (): void => void process.kill(-child.pid!, "SIGTERM");
  signal.addEventListener("abort", stop);
  const [code] = await once(child, "exit").finally(() => signal.removeEventListener("abort", stop));
  if (!signal.aborted) onEnd({ test, hasPassed: code === 0, minutes: (performance.now() - began) / 60_000, log });
};

export const runTests = async (tests: readonly LongTest[], options: RunOptions): Promise<void> => {
  mkdirSync(options.logs, { recursive: true });
  const running = new Map<LongTest, Promise<unknown>>();
  for (const test of tests) {
    while (!fitsBeside([...running.keys()], test)) await Promise.race(running.values());
    if (options.signal.aborted) break;
    running.set(
      test,
      runTest(test, options).finally(() => running.delete(test)),
    );
  }
  await Promise.all(running.values());
};
