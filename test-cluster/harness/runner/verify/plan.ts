// Selects and orders the long tests for changed files, and finds the gaps in the table of areas. Pure.
import { dirname } from "node:path";
import { matchesPath, withoutBraces } from "#test-cluster/harness/runner/matches-path.ts";
import { type Area, NOT_PRODUCT } from "#test-cluster/harness/runner/verify/areas.ts";
import { isTestFile, type LongTest } from "#test-cluster/harness/runner/verify/long-tests.ts";

export type Table = { readonly areas: readonly Area[]; readonly tests: readonly LongTest[] };

export type Selected = {
  readonly test: LongTest;
  /** Its best position in a row of the table. 0 is the most relevant. */
  readonly rank: number;
  /** The files that need it. */
  readonly causes: readonly string[];
};

/** Tests, and what only they use, are no part of the area around them. */
const isOnlyForTests = (file: string): boolean =>
  isTestFile(file) || (!file.startsWith("test-cluster/") && /\/(testing|testdata)\//.test(file));

const matching = (files: readonly string[], paths: readonly string[]): string[] =>
  files.filter((file) => !isOnlyForTests(file) && paths.some((path) => matchesPath(file, path)));

const testsOf = (area: Area): readonly string[] => ("tests" in area ? area.tests : []);

/** Returns the tests that these files need. Each area gets its first test before any gets its second. */
export const select = ({ areas, tests }: Table, files: readonly string[]): Selected[] => {
  const rows = areas.map((area) => ({ globs: testsOf(area), causes: matching(files, area.paths) }));
  const selected = tests.flatMap((test) => {
    const own = { rank: 0, causes: test.files.filter((file) => files.includes(file)) };
    const others = rows.map(({ globs, causes }) => ({
      rank: globs.findIndex((glob) => matchesPath(test.name, glob)),
      causes,
    }));
    const reasons = [own, ...others]
      .filter(({ rank, causes }) => rank >= 0 && causes.length > 0)
      .sort((a, b) => a.rank - b.rank);
    if (reasons.length === 0) return [];
    return { test, rank: reasons[0]!.rank, causes: [...new Set(reasons.flatMap(({ causes }) => causes))] };
  });
  // Tests that can share the machine stay together.
  return selected.sort((a, b) => a.rank - b.rank || a.test.share - b.test.share || a.test.minutes - b.test.minutes);
};

/** Whether a test can start beside those that run. */
export const fitsBeside = (running: readonly LongTest[], test: LongTest): boolean =>
  running.reduce((sum, { share }) => sum + share, test.share) <= 1 + Number.EPSILON;

/** How long these tests take, if each starts in this order as soon as it fits. */
export const totalMinutes = (tests: readonly LongTest[]): number => {
  let now = 0;
  let running: (LongTest & { readonly endsAt: number })[] = [];
  for (const test of tests) {
    while (!fitsBeside(running, test)) {
      now = Math.min(...running.map(({ endsAt }) => endsAt));
      running = running.filter(({ endsAt }) => endsAt > now);
    }
    running.push({ ...test, endsAt: now + test.minutes });
  }
  return Math.max(now, ...running.map(({ endsAt }) => endsAt));
};

const isProduct = (file: string): boolean =>
  file.includes("/") && !NOT_PRODUCT.includes(file.split("/", 1)[0]!) && !isOnlyForTests(file) && !file.endsWith(".md");

/** The files of the product that no row mentions. */
export const unlisted = (areas: readonly Area[], files: readonly string[]): string[] => {
  const listed = new Set(
    matching(
      files,
      areas.flatMap(({ paths }) => paths),
    ),
  );
  return files.filter((file) => isProduct(file) && !listed.has(file));
};

/**
 * Returns a sentence for each gap in the table.
 * @param files all files of the repository
 * @param targets the targets of `make verify`
 */
export const gapsIn = (table: Table, files: readonly string[], targets: readonly string[]): string[] => {
  const { areas, tests } = table;
  const folders = Map.groupBy(unlisted(areas, files), (file) => dirname(file));
  // An alternative that matches nothing must not hide among the others.
  const globs = areas.flatMap(testsOf).flatMap(withoutBraces);
  const paths = areas.flatMap((area) => area.paths).flatMap(withoutBraces);
  return [
    ...[...folders].map(
      ([folder, [file]]) => `${folder}/ selects no long test for ${file}. Add it to an area, or say why it needs none`,
    ),
    ...tests
      .filter(({ name }) => !globs.some((glob) => matchesPath(name, glob)))
      .map(({ name }) => `no folder selects the long test ${name}. Add it to an area`),
    ...targets
      .filter((target) => !tests.some((test) => test.target === target))
      .map((target) => `no long test belongs to make ${target}. Add one to long-tests.ts, and to an area`),
    ...paths
      .filter((path) => matching(files, [path]).length === 0)
      .map((path) => `${path} matches no file. Correct or remove it`),
    ...globs
      .filter((glob) => !tests.some(({ name }) => matchesPath(name, glob)))
      .map((glob) => `${glob} matches no long test. Correct or remove it`),
  ];
};
