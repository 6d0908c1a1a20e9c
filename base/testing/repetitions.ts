// THOROUGH=1, as in `make verify-release`, runs all repetitions of a test. Without it, tests run a part of them.

const IS_THOROUGH = process.env.THOROUGH === "1";

/** How often a random test is repeated: `all` times, or a fifth of that. */
export const repetitions = (all: number): number => (IS_THOROUGH ? all : Math.ceil(all / 5));

/** All pairs, or as few as contain each row and each column. */
export const combinations = <R, C>(rows: readonly R[], columns: readonly C[]): [R, C][] => {
  if (IS_THOROUGH) return rows.flatMap((row) => columns.map((column): [R, C] => [row, column]));
  const length = Math.max(rows.length, columns.length);
  return Array.from({ length }, (_, i) => [rows[i % rows.length]!, columns[i % columns.length]!]);
};
