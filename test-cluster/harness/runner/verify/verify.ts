// Plans the long tests of one commit, runs those that have not passed yet, and records the results.
import { hash } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, readFileSync } from "node:fs";
import { createServer, type Server } from "node:net";
import { join, relative } from "node:path";
import { allFiles, changedFiles, fingerprint, resolveCommit } from "#test-cluster/harness/runner/verify/checkout.ts";
import { commitWorkingTree, freeze, treeOf } from "#test-cluster/harness/runner/verify/frozen-tree.ts";
import type { LongTest, Target } from "#test-cluster/harness/runner/verify/long-tests.ts";
import { select, selectByName, type Table, unlisted } from "#test-cluster/harness/runner/verify/plan.ts";
import { asMeasured, type Records, readRecords, writeRecords } from "#test-cluster/harness/runner/verify/records.ts";
import { excerptOf, howToRepeat, planLine, resultLine, shortId } from "#test-cluster/harness/runner/verify/report.ts";
import { removeLeftovers, runCommand } from "#test-cluster/harness/runner/verify/run-command.ts";
import { runTests } from "#test-cluster/harness/runner/verify/run-tests.ts";
import { inPackingOrder, totalMinutes } from "#test-cluster/harness/runner/verify/schedule.ts";

export type VerifyOptions = {
  readonly root: string;
  /** Returns the long tests of the checkout in this folder. */
  readonly loadTable: (dir: string) => Promise<Table>;
  readonly target: Target | "verify-changed";
  /** The commit to test. For `verify-changed`, the one that the working tree is compared with. */
  readonly commit: string;
  /** See `selectByName`. */
  readonly only: string;
  readonly cores: number;
  readonly isOnlyPlan: boolean;
  readonly signal: AbortSignal;
  readonly print: (line: string) => void;
};

/** The files to test. */
type Subject = {
  readonly dir: string;
  readonly commit: string;
  /** For `verify-changed`. */
  readonly changed: readonly string[] | undefined;
};

type Plan = {
  readonly tests: readonly LongTest[];
  /** The tests that have not passed yet, in the order in which they start. */
  readonly due: readonly LongTest[];
  readonly fingerprintOf: (test: LongTest) => string;
};

/** The kernel frees the name of an abstract socket when its process ends, so no stale lock remains. */
const lockTree = async (root: string): Promise<Server> => {
  const server = createServer().listen(`\0tswarm-verify-${hash("sha256", root)}`);
  await once(server, "listening").catch((cause) => {
    throw new Error("long tests are already running in this checkout. Wait for them, or interrupt them", { cause });
  });
  return server;
};

/** A plan needs no root, so it reads the working tree. */
const subjectOf = ({ root, target, commit: name, isOnlyPlan }: VerifyOptions): Subject => {
  const isOfChanges = target === "verify-changed";
  const named = resolveCommit(root, name, isOfChanges ? "SINCE" : "COMMIT");
  const changed = isOfChanges ? changedFiles(root, named) : undefined;
  if (isOnlyPlan) return { dir: root, commit: named, changed };
  const commit = isOfChanges ? commitWorkingTree(root, resolveCommit(root, "HEAD", "COMMIT")) : named;
  return { dir: freeze(root, commit), commit, changed };
};

const requireAreas = ({ areas }: Table, files: readonly string[]): void => {
  const [gap] = unlisted(areas, files);
  if (gap !== undefined)
    throw new Error(`${gap} is in no area. Add its folder to test-cluster/harness/runner/verify/areas.ts`);
};

const causesByName = (table: Table, files: readonly string[]): Map<string, readonly string[]> =>
  new Map(select(table, files).map(({ test, causes }) => [test.name, causes]));

/**
 * `verify` and `verify-release` only count passes on the same commit.
 * `verify-changed` counts a pass on any commit, until one of the files that select the test changes.
 */
const makePlan = async (options: VerifyOptions, { dir, commit, changed }: Subject, records: Records): Promise<Plan> => {
  const { target, only, cores, isOnlyPlan, print } = options;
  const { areas, tests: estimated } = await options.loadTable(dir);
  const table = { areas, tests: estimated.map((test) => asMeasured(test, records)) };
  const files = allFiles(dir);
  if (changed)
    requireAreas(
      table,
      files.filter((file) => changed.includes(file)),
    );

  const ofTarget = changed
    ? select(table, changed).map(({ test }) => test)
    : inPackingOrder(table.tests.filter((test) => test.target === target));
  const tests = selectByName(ofTarget, only);
  const inputs = causesByName({ areas, tests }, files);
  const fingerprintOf = (test: LongTest): string => fingerprint(dir, test, inputs.get(test.name) ?? []);
  const isFailing = ({ name }: LongTest): boolean => records.failing.includes(name);
  const hasPassed = (test: LongTest): boolean =>
    changed
      ? !isFailing(test) && records.passes[test.name]?.fingerprint === fingerprintOf(test)
      : records.commits[commit]?.tests[test.name]?.at(-1) === "passed";
  // Whoever has repaired a failure learns first whether that has helped.
  const due = tests.filter((test) => !hasPassed(test)).sort((a, b) => Number(isFailing(b)) - Number(isFailing(a)));

  if (changed)
    print(`Changed files since ${options.commit}: ${changed.length}. Long tests that they need: ${tests.length}.`);
  else
    print(
      `Long tests of commit ${shortId(commit)}: ${tests.length}. They leave out uncommitted changes, and what \`make test\` runs.`,
    );
  const causes = causesByName({ areas, tests }, changed ?? []);
  if (changed || isOnlyPlan)
    for (const test of tests) print(planLine(test, causes.get(test.name) ?? [], !due.includes(test)));
  print(`Left to run: ${due.length}, in about ${Math.ceil(totalMinutes(due, cores))} min.`);
  return { tests, due, fingerprintOf };
};

/** Builds the frozen tree, and installs what the tests need. */
const setUp = async (tests: readonly LongTest[], tree: string, logs: string, signal: AbortSignal): Promise<void> => {
  const words = ["make", ...new Set(tests.map(({ setup }) => setup))];
  const log = join(logs, "setup.log");
  const { hasPassed } = await runCommand({ words, tree, id: "setup", log, signal });
  if (!hasPassed && !signal.aborted)
    throw new Error(
      [`${words.join(" ")} failed in ${tree}:`, ...excerptOf(readFileSync(log, "utf8"), false)].join("\n"),
    );
};

/** Returns the exit code. */
const runPlan = async (options: VerifyOptions, subject: Subject, records: Records, plan: Plan): Promise<number> => {
  const { root, target, cores, signal, print } = options;
  const { dir: tree, commit } = subject;
  const logs = join(root, "build/test-logs", `verify-${shortId(commit)}`);
  mkdirSync(logs, { recursive: true });
  records.commits[commit] ??= { tests: {}, seconds: {} };
  const record = records.commits[commit];
  const earlierSeconds = record.seconds[target] ?? 0;
  const began = performance.now();
  const save = (): void => {
    record.seconds[target] = earlierSeconds + (performance.now() - began) / 1000;
    writeRecords(root, records);
  };

  const failed: string[] = [];
  let passed = plan.tests.length - plan.due.length;
  const run = async (test: LongTest): Promise<void> => {
    const { name } = test;
    const id = name.replaceAll(/[/:]/g, "_");
    const log = join(logs, `${id}.log`);
    print(`started ${name}`);
    const { hasPassed, ...usage } = await runCommand({ words: test.command, tree, id, log, signal });
    if (signal.aborted) return;
    record.tests[name] = [...(record.tests[name] ?? []), hasPassed ? "passed" : "failed"];
    records.failing = records.failing.filter((other) => other !== name);
    if (hasPassed) records.passes[name] = { ...usage, fingerprint: plan.fingerprintOf(test) };
    else records.failing.push(name);
    save();
    print(resultLine(test, hasPassed, usage));
    for (const line of excerptOf(readFileSync(log, "utf8"), hasPassed)) print(line);
    if (hasPassed) passed++;
    else {
      failed.push(name);
      for (const line of howToRepeat(test, relative(root, log))) print(line);
    }
  };
  if (plan.due.length > 0 && !signal.aborted) {
    await setUp(plan.due, tree, logs, signal);
    await runTests(plan.due, cores, signal, (test) =>
      run(test).catch((error: Error) => {
        failed.push(test.name);
        print(`FAILED  ${test.name}: ${error.message}`);
      }),
    );
    save();
  }

  for (const { name } of plan.tests) {
    const results = record.tests[name] ?? [];
    if (results.includes("failed") && results.at(-1) === "passed") print(`FLAKY ${name} failed before it passed`);
  }
  for (const name of failed) print(`FAILED ${name}`);
  const notRun = plan.tests.length - passed - failed.length;
  const minutes = Math.ceil((record.seconds[target] ?? 0) / 60);
  const selection = options.only === "" ? "" : ` with ONLY=${options.only}`;
  print(
    `make ${target}${selection} on commit ${shortId(commit)}: ${passed} passed, ${failed.length} failed, ${minutes} min in all`,
  );
  const again = subject.changed ? "repeat the command" : `repeat the command with COMMIT=${shortId(commit)}`;
  if (notRun > 0) print(`Not run: ${notRun}. To continue, ${again}.`);
  if (signal.aborted) return 130;
  return passed === plan.tests.length ? 0 : 1;
};

/** Returns the exit code. */
export const verify = async (options: VerifyOptions): Promise<number> => {
  const { root } = options;
  if (options.isOnlyPlan) {
    await makePlan(options, subjectOf(options), readRecords(root));
    return 0;
  }
  await using _lock = await lockTree(root);
  await removeLeftovers(treeOf(root));
  try {
    const records = readRecords(root);
    const subject = subjectOf(options);
    return await runPlan(options, subject, records, await makePlan(options, subject, records));
  } finally {
    await removeLeftovers(treeOf(root));
  }
};
