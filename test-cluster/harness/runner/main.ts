// Runs suites of tests, one after the other, and ends with "N passed, N failed".
//   node test-cluster/harness/runner/main.ts SUITE...        a test file stands for its part of its suite
//   node test-cluster/harness/runner/main.ts --long FILE...  each in a process of its own, without a timeout
import { globSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { ROOT } from "#test-cluster/harness/namespaces/cluster.ts";
import { type Outcome, runBatch } from "#test-cluster/harness/runner/run-batch.ts";
import { SECOND_TRIES } from "#test-cluster/harness/runner/second-tries.ts";
import { batchesOf, SUITES, type Suite, type SuiteName, suiteOf } from "#test-cluster/harness/runner/suites.ts";

const options = { long: { type: "boolean" } } as const;
const { values, positionals } = parseArgs({ allowPositionals: true, options });

const SLOW_SECONDS = 20;
/** After a run as root, other users can't write to build/. */
const LOG_PREFIX = process.getuid?.() === 0 ? join(ROOT, "build/test-logs/") : join(tmpdir(), "tswarm-test-logs-");
const LOGS = `${LOG_PREFIX}${new Date().toISOString().replaceAll(":", "")}-${process.pid}`;

const testFiles = globSync("**/*.test.ts", { cwd: ROOT, exclude: ["node_modules", "build", "dist"] }).sort();
const filesOf = (name: string): string[] => testFiles.filter((file) => suiteOf(file) === name);

const bytesOf = (files: readonly string[]): number =>
  files.reduce((sum, file) => sum + statSync(join(ROOT, file)).size, 0);
const secondsSince = (start: number): number => Math.round((performance.now() - start) / 1000);

const runSuite = async (name: SuiteName, files: readonly string[], signal: AbortSignal): Promise<Outcome[]> => {
  const suite: Suite = values.long ? { ...SUITES[name], batchSize: 1, timeoutMs: 0 } : SUITES[name];
  // Large files tend to take longest, and should not be the last to start.
  const waiting = batchesOf(files, suite).sort((a, b) => bytesOf(b) - bytesOf(a));
  if (waiting.length === 0) throw new Error(`the suite ${name} has no test files`);
  console.log(`== ${name}`);
  const began = performance.now();
  const outcomes: Outcome[] = [];
  const work = async (): Promise<void> => {
    for (let files = waiting.shift(); files !== undefined && !signal.aborted; files = waiting.shift()) {
      const start = performance.now();
      const logs = join(LOGS, files[0]!.replaceAll("/", "_"));
      const outcome = await runBatch({ files, logs, timeoutMs: suite.timeoutMs, signal }, Object.keys(SECOND_TRIES));
      if (signal.aborted) return;
      outcomes.push(outcome);
      const what = files.length === 1 ? files[0] : `${files[0]} and ${files.length - 1} more`;
      if (secondsSince(start) >= SLOW_SECONDS) console.log(`${String(secondsSince(start)).padStart(6)} s  ${what}`);
      for (const text of outcome.reports) console.log(text);
    }
  };
  await Promise.all(Array.from({ length: suite.jobs }, work));
  console.log(`${String(secondsSince(began)).padStart(6)} s  in all, for ${total(outcomes, "passed")} tests that pass`);
  return outcomes;
};

const total = (outcomes: readonly Outcome[], key: "passed" | "failed"): number =>
  outcomes.reduce((sum, outcome) => sum + outcome[key], 0);

/** The files that these suites and files stand for, by suite. */
const selection = (names: readonly string[]): Map<SuiteName, string[]> => {
  const selected = new Map<SuiteName, string[]>();
  for (const name of names) {
    const isSuite = Object.hasOwn(SUITES, name);
    const suite = (isSuite ? name : suiteOf(name)) as SuiteName;
    selected.set(suite, [...(selected.get(suite) ?? []), ...(isSuite ? filesOf(name) : [name])]);
  }
  return selected;
};

const runSuites = async (names: readonly string[]): Promise<number> => {
  const interruption = new AbortController();
  for (const name of ["SIGHUP", "SIGINT", "SIGTERM"] as const) process.on(name, () => interruption.abort());
  const outcomes: Outcome[] = [];
  for (const [name, files] of selection(names)) {
    outcomes.push(...(await runSuite(name, files, interruption.signal)));
    if (interruption.signal.aborted) return 130;
  }
  if (outcomes.every(({ reports }) => reports.length === 0)) rmSync(LOGS, { recursive: true });
  // The end of a long log has the first line of each report.
  for (const { reports } of outcomes) for (const text of reports) console.log(text.split("\n", 1)[0]!.slice(0, 1000));
  console.log(`${total(outcomes, "passed")} passed, ${total(outcomes, "failed")} failed`);
  return total(outcomes, "failed") === 0 ? 0 : 1;
};

const known = Object.keys(SUITES);
const isFile = (name: string): boolean => testFiles.includes(name) && suiteOf(name) !== "vm";
if (positionals.length === 0 || !positionals.every((name) => known.includes(name) || isFile(name))) {
  console.error(`usage: runner/main.ts SUITE|FILE...\nThe suites are ${known.join(", ")}.`);
  process.exitCode = 2;
} else process.exitCode = await runSuites(positionals);
