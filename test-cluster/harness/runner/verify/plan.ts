// Selects and orders the long tests for changed files, and finds the gaps in the table of areas. Pure.
import { dirname } from "node:path";
import { matchesPath, withoutBraces } from "#test-cluster/harness/runner/matches-path.ts";
import { type Area, NOT_PRODUCT } from "#test-cluster/harness/runner/verify/areas.ts";
import { isTestFile, isVariant, type LongTest } from "#test-cluster/harness/runner/verify/long-tests.ts";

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
  return selected.sort(
    (a, b) => a.rank - b.rank || a.test.spareCores - b.test.spareCores || a.test.minutes - b.test.minutes,
  );
};

/** @param only globs of names with spaces between them. One that begins with "!" excludes tests */
export const selectByName = (tests: readonly LongTest[], only: string): LongTest[] => {
  const words = only.split(/\s+/).filter((word) => word !== "");
  const excluded = words.filter((word) => word.startsWith("!")).map((word) => word.slice(1));
  const included = words.filter((word) => !word.startsWith("!"));
  const unknown = [...included, ...excluded].find((glob) => !tests.some(({ name }) => matchesPath(name, glob)));
  if (unknown !== undefined)
    throw new Error(
      `invalid ONLY: ${unknown} matches no test of this target. PLAN=1 lists the tests of \`make verify\` and \`make verify-release\``,
    );
  const isIn = (globs: readonly string[], { name }: LongTest): boolean => globs.some((glob) => matchesPath(name, glob));
  return tests.filter((test) => (included.length === 0 || isIn(included, test)) && !isIn(excluded, test));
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
 */
export const gapsIn = (table: Table, files: readonly string[]): string[] => {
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
      .filter((test) => !isVariant(test) && !globs.some((glob) => matchesPath(test.name, glob)))
      .map(({ name }) => `no folder selects the long test ${name}. Add it to an area`),
    ...paths
      .filter((path) => matching(files, [path]).length === 0)
      .map((path) => `${path} matches no file. Correct or remove it`),
    ...globs
      .filter((glob) => !tests.some(({ name }) => matchesPath(name, glob)))
      .map((glob) => `${glob} matches no long test. Correct or remove it`),
  ];
};
