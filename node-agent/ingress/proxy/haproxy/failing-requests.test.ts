import { expect } from "chai";
import { seededRandom } from "#base/testing/seeded-random.ts";
import type { Answers } from "./counters.ts";
import { RequestWatch, verdictOf } from "./failing-requests.ts";

const answers = (all: number, serverErrors = 0, rejected = 0): Answers => ({
  all,
  open: 0,
  "5xx": serverErrors,
  "4xx": rejected,
});

describe("the verdict on the requests of a pool", () => {
  for (const [name, samples, expected] of [
    ["no requests", [], undefined],
    ["a few errors", [answers(9, 9)], undefined],
    ["rare errors of a busy route", [answers(1_000, 50), answers(1_000, 50)], undefined],
    ["a short burst of a busy route", [answers(1_000), answers(50, 50)], undefined],
    ["only errors", [answers(4, 4), answers(6, 6)], "5xx 10/10"],
    ["one broken task of three", [answers(60, 20)], "5xx 20/60"],
    ["one good answer after only errors", [answers(50, 50), answers(1)], undefined],
    ["good answers that may be chance", [answers(60, 20), answers(3)], "5xx 20/63"],
    ["more good answers than chance gives", [answers(60, 20), answers(12)], undefined],
    ["rare errors after the failures", [answers(500, 500), answers(500, 1)], undefined],
    ["only rejections", [answers(20, 0, 19)], "4xx 19/20"],
    ["rejections of one client among others", [answers(100, 0, 80)], undefined],
    ["rejections beside open WebSockets", [{ ...answers(20, 0, 20), open: 5 }], undefined],
    ["a rejection that has not ended", [answers(10, 0, 11)], "4xx 10/10"],
  ] as const)
    it(`is ${expected ?? "none"} for ${name}`, () => {
      const verdict = verdictOf(
        samples.map((sample, at) => ({ ...sample, at })),
        2,
      );
      expect(verdict && `${verdict.statusClass} ${verdict.failed}/${verdict.requests}`).to.equal(expected);
    });
});

describe("a lasting rate of errors", () => {
  /** For each reading, whether requests fail. `rates` has the share of errors for each minute. */
  const verdicts = (perReading, rates) => {
    const [watch, random] = [new RequestWatch(), seededRandom(1)];
    const pools = new Map([[0, { serviceId: "web", port: 80, servers: new Map() }]]);
    let errors = 0;
    return rates
      .flatMap((rate) => Array(6).fill(rate))
      .map((rate, i) => {
        for (let request = 0; request < perReading; request++) errors += Number(random.float() < rate);
        watch.add(new Map([["pool0", answers((i + 1) * perReading, errors)]]), pools, i * 10_000);
        return watch.failing().length;
      })
      .join("");
  };
  const minutes = (count, rate) => Array(count).fill(rate);

  for (const perReading of [4, 10, 100, 5_000])
    it(`of 5 % is one finding with ${perReading / 10} requests a second`, () =>
      expect(verdicts(perReading, [...minutes(10, 0), ...minutes(90, 0.05), ...minutes(30, 0)])).to.match(
        /^0+1{300,}0+$/,
      ));

  it("of 13 % is a finding within 90 s", () =>
    expect(verdicts(100, [...minutes(10, 0), ...minutes(2, 0.13)])[68]).to.equal("1"));

  it("of 2 % is none", () => expect(verdicts(20, minutes(1_440, 0.02))).to.match(/^0+$/));
});

describe("the watch of requests", () => {
  let watch: RequestWatch;
  const read = (second: number, totals: Answers, task = "a"): number[] => {
    const pool = { serviceId: "web", port: 80, servers: new Map([[task, ""]]) };
    watch.add(new Map([["pool0", totals]]), new Map([[0, pool]]), second * 1_000);
    return watch.failing().map(({ failed }) => failed);
  };

  beforeEach(() => {
    watch = new RequestWatch();
    expect(read(0, answers(100, 100))).to.eql([]);
    expect(read(10, answers(120, 120))).to.eql([20]);
  });

  it("forgets failures two minutes after the last request", () => {
    expect(read(129, answers(120, 120))).to.eql([20]);
    expect(read(130, answers(120, 120))).to.eql([]);
  });

  it("goes on counting with a new process", () => {
    watch.processReplaced();
    expect(read(20, answers(5, 5))).to.eql([25]);
  });

  it("does not blame new tasks", () => expect(read(20, answers(140, 140), "b")).to.eql([]));

  it("does not bring back failures that are over", () => {
    expect(read(20, answers(121, 120))).to.eql([]);
    expect(read(30, answers(122, 121))).to.eql([]);
  });
});
