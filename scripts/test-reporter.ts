// Mocha's reporter for all tests: dots, and each failure as soon as it happens. With the option `results=FILE`, it also
// writes the results for test-cluster/harness/runner.
import { writeFileSync } from "node:fs";
import { relative } from "node:path";
import { inspect } from "node:util";
import { type MochaOptions, Runner, reporters, type Test } from "mocha";
import type { Failure, TestResults } from "#test-cluster/harness/runner/results.ts";
import { watchTests } from "./test-watchdog.ts";

const { EVENT_RUN_END, EVENT_TEST_FAIL, EVENT_TEST_PASS } = Runner.constants;

const fileOf = ({ file, parent }: Test): string | undefined => {
  const path = file ?? parent?.file;
  return path ? relative(process.cwd(), path) : undefined;
};

const describeError = (error: Error): string =>
  `${error.stack ?? error}${error.cause === undefined ? "" : `\n    caused by ${inspect(error.cause, { depth: 0 })}`}`;

export default class TestReporter extends reporters.Dot {
  constructor(runner: Runner, options: MochaOptions) {
    super(runner, options);
    // In parallel mode, tests run in other processes.
    if (!options.parallel) watchTests(runner);
    const passed: Record<string, number> = {};
    const failures: Failure[] = [];
    runner.on(EVENT_TEST_PASS, (test) => {
      const file = fileOf(test) ?? "";
      passed[file] = (passed[file] ?? 0) + 1;
    });
    runner.on(EVENT_TEST_FAIL, (test, error) => {
      const failure = { file: fileOf(test), title: test.fullTitle(), error: describeError(error) };
      failures.push(failure);
      process.stdout.write(`\nFAILED at ${new Date().toISOString()} ${failure.title}: ${failure.error}\n`);
    });
    runner.once(EVENT_RUN_END, () => {
      const path: string | undefined = options.reporterOptions?.results;
      if (path !== undefined) writeFileSync(path, JSON.stringify({ passed, failures } satisfies TestResults));
    });
  }
}
