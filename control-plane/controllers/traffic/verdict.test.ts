import { expect } from "chai";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { noSides } from "#proto/model/canary.ts";
import { baselineOf, judgeCanary } from "./verdict.ts";

/** A canary with a tenth of the requests, which is judged every 3 s for five minutes. */
const simulate = (random, { perSecond, former, canary, maxErrorsPercent = 1 }) => {
  const seen = { requests: noSides(), connections: noSides() };
  for (let seconds = 3; ; seconds += 3) {
    for (let i = 0; i < 3 * perSecond; i++) {
      const [tally, errors] = random.float() < 0.1 ? [seen.requests.canary, canary] : [seen.requests.former, former];
      tally.total++;
      if (random.float() < errors) tally.failed++;
    }
    const { kind } = judgeCanary({ maxErrorsPercent }, seen);
    if (kind === "bad" || seconds >= 300) return { kind, seconds };
  }
};

describe("the verdict on a canary", () => {
  const many = (count, settingsOf) => {
    const random = seededRandom(1);
    return Array.from({ length: count }, (_, i) => simulate(random, settingsOf(i)));
  };
  const judge = ([failed, total], former, kind = "requests") => {
    const sides = { canary: { failed, total }, former: { failed: former[0], total: former[1] } };
    return judgeCanary({ maxErrorsPercent: 1 }, { requests: noSides(), connections: noSides(), [kind]: sides });
  };

  for (const maxErrorsPercent of [0, 1])
    it(`rolls back at most 1 % of 1,000 releases that are as good as the former one, with max_errors ${maxErrorsPercent}%`, () => {
      const results = many(1_000, (i) => {
        const errors = [0.001, 0.01, 0.05, 0.2, 0.5][i % 5];
        return { perSecond: [1, 5, 20, 100][i % 4], former: errors, canary: errors, maxErrorsPercent };
      });
      expect(results.filter(({ kind }) => kind === "bad").length).to.be.at.most(10);
    });

  it("finds within 30 s that a third of the requests fail, at 50 requests a second", () => {
    const results = many(1_000, () => ({ perSecond: 50, former: 0.005, canary: 1 / 3 }));
    expect(Math.max(...results.map(({ seconds }) => seconds))).to.be.at.most(24);
  });

  it("promotes only with enough requests, and with failures within the margin", () => {
    const kinds = [
      judge([0, 0], [0, 0]),
      judge([0, 99], [0, 900]),
      judge([1, 1], [0, 9]),
      judge([3, 100], [9, 900]),
      judge([9, 200], [0, 0]),
    ];
    expect(new Set(kinds.map(({ kind }) => kind))).to.deep.equal(new Set(["undecided"]));
    expect([judge([0, 100], [0, 900]).kind, judge([50, 100], [450, 900]).kind]).to.deep.equal(["good", "good"]);
  });

  it("names the figures", () => {
    expect(judge([10, 10], [0, 90], "connections")).to.deep.equal({
      kind: "bad",
      text: "the canary failed 10 of 10 connections (100.0%), and the former version 0 of 90 connections (0.0%). max_errors is 1%",
    });
  });
});

describe("a canary that accepts connections and answers no request", () => {
  it("is not promoted while the former version answers requests", () => {
    const sides = (canary, former) => ({ canary: { total: canary, failed: 0 }, former: { total: former, failed: 0 } });
    const seen = { requests: sides(0, 1_000), connections: sides(120, 10) };
    expect(judgeCanary({ maxErrorsPercent: 1 }, seen).kind).to.equal("undecided");
  });
});

describe("a canary and the requests before its update", () => {
  const tally = (percent, total = 200) => ({ total, failed: (total * percent) / 100 });

  for (const [before, former, canary, kind] of [
    [0, 100, 100, "bad"],
    [0, 20, 20, "bad"],
    [0, 100, 30, "bad"],
    [0, 100, 0, "good"],
    [3, 5, 5, "good"],
    [30, 30, 30, "good"],
    [100, 100, 70, "good"],
    [100, 70, 70, "good"],
    [100, 0, 30, "bad"],
    [100, 100, 100, "undecided"],
    [undefined, 100, 100, "undecided"],
    [undefined, 100, 70, "good"],
    [undefined, 20, 20, "good"],
  ])
    it(`is ${kind} with ${canary}% of errors, ${former}% of the former version, and ${before ?? "no "}% before`, () => {
      const seen = { requests: { canary: tally(canary), former: tally(former) }, connections: noSides() };
      const baseline = before === undefined ? tally(0, 0) : tally(before);
      expect(judgeCanary({ maxErrorsPercent: 1 }, seen, { baseline }).kind).to.equal(kind);
    });

  it("is not promoted if both versions fail much more than before, although that is not proven", () => {
    for (const [before, percent] of [
      [0, 65],
      [5, 60],
      [12, 40],
      [3_000, 5],
    ]) {
      const seen = { requests: { canary: tally(percent, 100), former: tally(percent, 100) }, connections: noSides() };
      expect(judgeCanary({ maxErrorsPercent: 1 }, seen, { baseline: tally(0, before) }).kind).to.equal("undecided");
    }
  });

  it("looks back only as far as the rate of errors was the same", () => {
    expect(baselineOf([tally(0, 0), tally(2, 100), tally(1, 1_000)])).to.deep.equal(tally(1, 1_000));
    expect(baselineOf([tally(100, 50), tally(100, 100), tally(10, 1_000)])).to.deep.equal(tally(100, 100));
    expect(baselineOf([tally(0, 100), tally(90, 1_000)])).to.deep.equal(tally(0, 100));
  });
});
