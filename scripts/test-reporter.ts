// Mocha's reporter for all tests: dots, each failure as soon as it happens, and the slowest files at the end. A failure's
// first line begins with "FAILED", so that `.ci/run` can repeat it at the end of a long log.
import { relative } from "node:path";
import { type MochaOptions, Runner, reporters, type Test } from "mocha";
import { watchTests } from "./test-watchdog.ts";

const { EVENT_HOOK_END, EVENT_RUN_END, EVENT_TEST_END, EVENT_TEST_FAIL } = Runner.constants;
const SLOW_SECONDS = 30;

export default class TestReporter extends reporters.Dot {
  constructor(runner: Runner, options: MochaOptions) {
    super(runner, options);
    // In parallel mode, tests run in other processes.
    if (!options.parallel) watchTests(runner);
    const secondsOf = new Map<string, number>();
    let last = Date.now();
    const count = ({ file, parent }: Pick<Test, "file" | "parent">): void => {
      const name = relative(process.cwd(), file ?? parent?.file ?? "");
      const now = Date.now();
      secondsOf.set(name, (secondsOf.get(name) ?? 0) + (now - last) / 1000);
      last = now;
    };
    runner.on(EVENT_TEST_END, count);
    runner.on(EVENT_HOOK_END, count);
    runner.on(EVENT_TEST_FAIL, (test, error) => {
      process.stdout.write(`\nFAILED at ${new Date().toISOString()} ${test.fullTitle()}: ${error.stack ?? error}\n`);
    });
    runner.once(EVENT_RUN_END, () => {
      const slow = [...secondsOf].filter(([, seconds]) => seconds >= SLOW_SECONDS).sort(([, a], [, b]) => b - a);
      if (slow.length > 0) process.stdout.write("  Slowest files, in seconds:\n");
      for (const [name, seconds] of slow) process.stdout.write(`  ${seconds.toFixed(0).padStart(5)} ${name}\n`);
    });
  }
}
