import assert from "node:assert/strict";
import { reportFigure } from "./report.ts";

describe("a figure in the comparison of two builds", () => {
  const TIME = { title: "create", unit: "s" };
  const RATE = { title: "send", unit: "/ms", isRate: true };
  const cases = [
    [TIME, [12, 12], "create 10 s 12 s 1.200 2.0 % WORSE"],
    [TIME, [8, 8], "create 10 s 8 s 0.800 2.0 % better"],
    [RATE, [12, 12], "send 10 /ms 12 /ms 1.200 2.0 % better"],
    [RATE, [8, 8], "send 10 /ms 8 /ms 0.800 2.0 % WORSE"],
    [TIME, [9, 16], "create 10 s 12.5 s 1.200 over 100 % undecided"],
    [TIME, [10, 10], "create 10 s 10 s 1.000 2.0 %"],
  ] as const;
  for (const [figure, values, line] of cases)
    it(line, () => {
      const pairs = values.map((value) => ({ base: [10], changed: [value] }));
      assert.equal(reportFigure(figure, pairs, 1).line.trim().replace(/ +/g, " "), line);
    });
});
