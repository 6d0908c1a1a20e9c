// Runs one batch of test files, repeats those that fail, and keeps the logs of each run that has failed.
import { rmSync } from "node:fs";
import { countPassed, type Failure, filesToRepeat } from "#test-cluster/runner/results.ts";
import { type MochaRun, runMocha } from "#test-cluster/runner/run-mocha.ts";

export type Outcome = {
  readonly passed: number;
  readonly failed: number;
  /** One text for each failure, which begins with FAILED or FLAKY. */
  readonly reports: readonly string[];
};

const report = (word: "FAILED" | "FLAKY", logs: string, { file, title, error }: Failure): string =>
  `${word} ${file === undefined ? "" : `${file}: `}${title}: ${error}\n    logs: ${logs}`;

export const runBatch = async (run: MochaRun, isRetried: boolean): Promise<Outcome> => {
  const first = await runMocha(run);
  if (first.failures.length === 0) rmSync(run.logs, { recursive: true });
  if (first.failures.length === 0 || !isRetried || run.signal.aborted) {
    const reports = first.failures.map((failure) => report("FAILED", run.logs, failure));
    return { passed: countPassed(first), failed: reports.length, reports };
  }

  const logs = `${run.logs}.again`;
  const files = filesToRepeat(run.files, first);
  const second = await runMocha({ ...run, files, logs });
  const kept = Object.entries(first.passed).filter(([file]) => !files.includes(file));
  const passed = countPassed({ ...second, passed: { ...Object.fromEntries(kept), ...second.passed } });
  if (second.failures.length > 0) {
    const reports = second.failures.map((failure) => report("FAILED", logs, failure));
    return { passed, failed: reports.length, reports };
  }
  rmSync(logs, { recursive: true });
  return { passed, failed: 0, reports: [report("FLAKY", run.logs, first.failures[0]!)] };
};
