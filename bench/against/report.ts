// The table that compares the working tree with a commit.
import { spread } from "../measure/figures.ts";
import type { Figure } from "./group.ts";
import { type Difference, differenceOf, type Pair } from "./statistics.ts";

const TITLE_WIDTH = 58;
const CELL_WIDTH = 14;

const formatLine = (title: string, cells: readonly string[], mark = ""): string =>
  `${title.padEnd(TITLE_WIDTH)}${cells.map((cell) => cell.padStart(CELL_WIDTH)).join("")}  ${mark}`.trimEnd();

export const formatHead = (title: string, commit: string): string =>
  formatLine(title, [commit, "working tree", "ratio", "noise"]);

/** A slowdown of this size must be found. */
const MOST_NOISE = 1.15;

/** "undecided": the noise could hide a large difference. */
type Verdict = "WORSE" | "better" | "undecided" | "";

const verdictOf = ({ isRate }: Figure, { ratio, noise, isBeyondNoise }: Difference): Verdict => {
  if (!isBeyondNoise) return noise > MOST_NOISE ? "undecided" : "";
  return (isRate ? ratio < 1 : ratio > 1) ? "WORSE" : "better";
};

/** @param figures how many figures the run compares */
export const reportFigure = (
  figure: Figure,
  pairs: readonly Pair[],
  figures: number,
): { readonly line: string; readonly verdict: Verdict } => {
  const difference = differenceOf(pairs, figures);
  const { ratio, noise } = difference;
  const median = (role: keyof Pair): string =>
    `${Number(spread(pairs.flatMap((pair) => pair[role])).median.toPrecision(3))} ${figure.unit}`;
  // Two or three pairs can give any width.
  const width = noise < 2 ? `${(100 * (noise - 1)).toFixed(1)} %` : "over 100 %";
  const cells = [median("base"), median("changed"), ratio.toFixed(3), width];
  const verdict = verdictOf(figure, difference);
  return { line: formatLine(`  ${figure.title}`, cells, verdict), verdict };
};
