// Plans and runs the long tests that the changes of a working tree need.
import { readFileSync } from "node:fs";
import { join, relative } from "node:path";
import { shellWord } from "#base/text/shell-word.ts";
import type { Area } from "#test-cluster/harness/runner/verify/areas.ts";
import {
  addPasses,
  allFiles,
  changedFiles,
  fingerprint,
  readPasses,
} from "#test-cluster/harness/runner/verify/checkout.ts";
import type { LongTest } from "#test-cluster/harness/runner/verify/long-tests.ts";
import { type Selected, select, type Table, totalMinutes, unlisted } from "#test-cluster/harness/runner/verify/plan.ts";
import { type Result, runTests } from "#test-cluster/harness/runner/verify/run-tests.ts";

export type VerifyOptions = {
  readonly root: string;
  readonly table: Table;
  readonly since: string;
  readonly isOnlyPlan: boolean;
  readonly signal: AbortSignal;
  readonly print: (line: string) => void;
};

const LOGS = "build/test-logs/changed";
const TAIL_LINES = 15;

/** The fingerprint of each test covers all files that select it, whether they have changed or not. */
const fingerprintsOf = (root: string, areas: readonly Area[], tests: readonly LongTest[]): Map<string, string> =>
  new Map(
    select({ areas, tests }, allFiles(root)).map(({ test, causes }) => [test.name, fingerprint(root, test, causes)]),
  );

const planLine = ({ test, causes }: Selected, hasPassed: boolean): string => {
  const time = hasPassed ? "passed" : `${Math.ceil(test.minutes)} min`;
  const others = causes.length > 1 ? ` and ${causes.length - 1} more` : "";
  return `${time.padStart(7)}  ${test.name.padEnd(34)} for ${causes[0]}${others}`;
};

/** The failures and flaky tests that a log names. A log of a failure that names none is quoted from its end. */
const excerptOf = ({ log, hasPassed }: Result): string[] => {
  const lines = readFileSync(log, "utf8").trimEnd().split("\n");
  const reports = [...new Set(lines.filter((line) => /^(FAILED|FLAKY) /.test(line)))];
  return (reports.length > 0 || hasPassed ? reports : lines)
    .slice(-TAIL_LINES)
    .map((line) => `         ${line.slice(0, 500)}`);
};

/** Returns the exit code. */
export const verifyChanged = async ({
  root,
  table,
  since,
  isOnlyPlan,
  signal,
  print,
}: VerifyOptions): Promise<number> => {
  const { areas } = table;
  const files = new Set(allFiles(root));
  const changed = changedFiles(root, since);
  const [gap] = unlisted(
    areas,
    changed.filter((file) => files.has(file)),
  );
  if (gap !== undefined)
    throw new Error(`${gap} is in no area. Add its folder to test-cluster/harness/runner/verify/areas.ts`);
  const passes = readPasses(root);
  const tests = table.tests.map((test) => ({ ...test, minutes: passes[test.name]?.minutes ?? test.minutes }));
  const plan = select({ areas, tests }, changed);
  const before = fingerprintsOf(
    root,
    areas,
    plan.map(({ test }) => test),
  );
  const hasPassed = ({ name }: LongTest): boolean => name in passes && passes[name]!.fingerprint === before.get(name);
  const due = plan.map(({ test }) => test).filter((test) => !hasPassed(test));
  print(`Changed files since ${since}: ${changed.length}. Long tests that they need: ${plan.length}.`);
  for (const selected of plan) print(planLine(selected, hasPassed(selected.test)));
  print(`Left to run: ${due.length}, in about ${Math.ceil(totalMinutes(due))} min.`);
  if (isOnlyPlan) return 0;

  const failed: string[] = [];
  let left = due.length;
  const onEnd = (result: Result): void => {
    const { test, minutes, log } = result;
    print(`${result.hasPassed ? "ok     " : "FAILED "} ${test.name} (${Math.round(minutes * 60)} s)`);
    for (const line of excerptOf(result)) print(line);
    const now = fingerprintsOf(root, areas, [test]).get(test.name);
    if (!result.hasPassed) {
      failed.push(test.name);
      print(`         command: ${test.command.map(shellWord).join(" ")}\n         output: ${relative(root, log)}`);
    } else if (now !== undefined && now === before.get(test.name)) {
      addPasses(root, { [test.name]: { fingerprint: now, minutes } });
      left--;
    } else print("         This does not count, because its files have changed meanwhile.");
  };
  const onStart = ({ name }: LongTest): void => print(`started ${name}`);
  await runTests(due, { cwd: root, logs: join(root, LOGS), signal, onStart, onEnd });

  for (const name of failed) print(`FAILED ${name}`);
  print(`${plan.length - left} passed, ${failed.length} failed`);
  if (left > failed.length) print(`Left to run: ${left}. Repeat the command to continue.`);
  if (signal.aborted) return 130;
  return left === 0 ? 0 : 1;
};
