// Prints the results of several runs as minimum, median and maximum.

export type Spread = { readonly min: number; readonly median: number; readonly max: number };

/** Throws RangeError for an empty list. */
export const spread = (values: readonly number[]): Spread => {
  const sorted = [...values].sort((a, b) => a - b);
  if (sorted.length === 0) throw new RangeError("no runs to summarize");
  const middle = (sorted.length - 1) / 2;
  const median = (sorted[Math.floor(middle)]! + sorted[Math.ceil(middle)]!) / 2;
  return { min: sorted[0]!, median, max: sorted.at(-1)! };
};

/** The rounds are summarized in so many parts, which show how steady the result is. */
const PARTS = 5;

export const mediansOfParts = (values: readonly number[]): number[] =>
  [...Map.groupBy(values, (_, i) => Math.floor((i * PARTS) / values.length)).values()].map(
    (part) => spread(part).median,
  );

/** Prints min / median / max of `values`. */
export const printFigures = (what: string, values: readonly number[], unit: string, digits = 2): void => {
  const { min, median, max } = spread(values);
  const figures = [min, median, max].map((v) => v.toFixed(digits)).join(" / ");
  console.log(`${what.padEnd(44)} ${figures.padStart(24)} ${unit}`);
};
