// The lines that `make verify` prints. Pure.
import { shellWord } from "#base/text/shell-word.ts";
import type { LongTest } from "#test-cluster/harness/runner/verify/long-tests.ts";
import type { Usage } from "#test-cluster/harness/runner/verify/records.ts";

const TAIL_LINES = 15;
const INDENT = " ".repeat(8);

export const shortId = (commit: string): string => commit.slice(0, 8);

/** @param causes the changed files that need the test */
export const planLine = (test: LongTest, causes: readonly string[], hasPassed: boolean): string => {
  const time = hasPassed ? "passed" : `${Math.ceil(test.minutes)} min`;
  const line = `${time.padStart(7)}  ${test.name}`;
  if (causes.length === 0) return line;
  const others = causes.length > 1 ? ` and ${causes.length - 1} more` : "";
  return `${line.padEnd(48)} for ${causes[0]}${others}`;
};

/** The failures and flaky tests that a log names. A log of a failure that names none is quoted from its end. */
export const excerptOf = (log: string, hasPassed: boolean): string[] => {
  const lines = log.trimEnd().split("\n");
  const reports = [...new Set(lines.filter((line) => /^(FAILED|FLAKY) /.test(line)))];
  return (reports.length > 0 || hasPassed ? reports : lines)
    .slice(-TAIL_LINES)
    .map((line) => `${INDENT}${line.slice(0, 500)}`);
};

export const resultLine = ({ name }: LongTest, hasPassed: boolean, { seconds, cpuSeconds }: Usage): string =>
  `${hasPassed ? "ok     " : "FAILED "} ${name} (${Math.round(seconds)} s, ${Math.round(cpuSeconds)} s of CPU time)`;

export const howToRepeat = ({ name, target, command }: LongTest, log: string): string[] => [
  `${INDENT}output: ${log}`,
  `${INDENT}repeat: make ${target} ONLY=${shellWord(name)}`,
  `${INDENT}in the working tree: ${command.map(shellWord).join(" ")}`,
];
