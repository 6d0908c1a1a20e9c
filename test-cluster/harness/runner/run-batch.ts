// Runs one batch of test files, repeats it if only files with a second try fail, and keeps the logs of each run that has failed.
import { rmSync } from "node:fs";
import { countPassed, type Failure, type TestResults } from "#test-cluster/harness/runner/results.ts";
import { type MochaRun, runMocha } from "#test-cluster/harness/runner/run-mocha.ts";

export type Outcome = {
  readonly passed: number;
  readonly failed: number;
  /** One text for each failure, which begins with FAILED or FLAKY. */
  readonly reports: readonly string[];
};

const report = (word: "FAILED" | "FLAKY", logs: string, { file, title, error }: Failure): string =>
  `${word} ${file === undefined ? "" : `${file}: `}${title}: ${error}\n    logs: ${logs}`;

const outcomeOf = (results: TestResults, logs: string): Outcome => {
  if (results.failures.length === 0) rmSync(logs, { recursive: true });
  const reports = results.failures.map((failure) => report("FAILED", logs, failure));
  return { passed: countPassed(results), failed: reports.length, reports };
};

/**
 * The second run has all files of the batch, so that a file that always breaks the next one is not called flaky.
 * @param retried the files that get a second try
 */
export const runBatch = async (run: MochaRun, retried: readonly string[]): Promise<Outcome> => {
  const first = await runMocha(run);
  const isRetried = first.failures.every(({ file }) => file !== undefined && retried.includes(file));
  if (first.failures.length === 0 || !isRetried || run.signal.aborted) return outcomeOf(first, run.logs);

  const logs = `${run.logs}.again`;
  const second = outcomeOf(await runMocha({ ...run, logs }), logs);
  if (second.failed > 0) return second;
  const byFile = Map.groupBy(first.failures, ({ file }) => file);
  return { ...second, reports: [...byFile.values()].map(([failure]) => report("FLAKY", run.logs, failure!)) };
};
