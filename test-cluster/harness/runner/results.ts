// What a run of mocha has found. `scripts/test-reporter.ts` writes it to a file.

/** `file` is missing if the failure belongs to the whole process. */
export type Failure = { readonly file?: string | undefined; readonly title: string; readonly error: string };

export type TestResults = {
  /** The number of tests that have passed, for each file that has any. */
  readonly passed: Readonly<Record<string, number>>;
  readonly failures: readonly Failure[];
};

export const countPassed = ({ passed }: TestResults): number => Object.values(passed).reduce((sum, n) => sum + n, 0);
