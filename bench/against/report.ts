// The table that compares the working tree with a commit.
import { spread } from "../measure/figures.ts";
import type { Figure } from "./group.ts";
import { differenceOf, type Pair } from "./statistics.ts";

const TITLE_WIDTH = 58;
const CELL_WIDTH = 14;

const formatLine = (title: string, cells: readonly string[], mark = ""): string =>
  `${title.padEnd(TITLE_WIDTH)}${cells.map((cell) => cell.padStart(CELL_WIDTH)).join("")}  ${mark}`.trimEnd();

export const formatHead = (title: string, commit: string): string =>
  formatLine(title, [commit, "working tree", "ratio", "noise"]);

/** @param figures how many figures the run compares */
export const formatFigure = ({ title, unit, isRate }: Figure, pairs: readonly Pair[], figures: number): string => {
  const { ratio, noise, isBeyondNoise } = differenceOf(pairs, figures);
  const median = (role: keyof Pair): string =>
    `${Number(spread(pairs.flatMap((pair) => pair[role])).median.toPrecision(3))} ${unit}`;
  const isWorse = isRate ? ratio < 1 : ratio > 1;
  const verdict = isWorse ? "WORSE" : "better";
  // Two or three pairs can give any width.
  const width = noise < 2 ? `${(100 * (noise - 1)).toFixed(1)} %` : "over 100 %";
  const cells = [median("base"), median("changed"), ratio.toFixed(3), width];
  return formatLine(`  ${title}`, cells, isBeyondNoise ? verdict : "");
};
