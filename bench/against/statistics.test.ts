import assert from "node:assert/strict";
import type { Random } from "#base/random.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { criticalT, differenceOf, type Pair } from "./statistics.ts";

const FIGURES = 15;

const normal = (random: Random): number =>
  Math.sqrt(-2 * Math.log(1 - random.float())) * Math.cos(2 * Math.PI * random.float());

/** Each cluster is off by about 2 % for its whole life, and each value by another 5 %. The machine's speed drifts by far more. */
const simulate = (random: Random, slowdown: number, rounds: number): Pair[] =>
  Array.from({ length: 10 }, () => {
    const speeds = Array.from({ length: rounds }, () => 1 + random.float());
    const cluster = (factor: number): number[] => {
      const bias = 0.02 * normal(random);
      return speeds.map((speed) => factor * speed * Math.exp(bias + 0.05 * normal(random)));
    };
    return { base: cluster(1), changed: cluster(slowdown) };
  });

const pairsWith = (...ratios: number[]): Pair[] => ratios.map((ratio) => ({ base: [10], changed: [10 * ratio] }));

describe("the comparison of two builds", () => {
  it("has the critical values of the tables of Student's t", () => {
    const table = [
      [0.05, 1, "12.706"],
      [0.05, 2, "4.303"],
      [0.05, 9, "2.262"],
      [0.01, 4, "4.604"],
      [0.001, 7, "5.408"],
      [0.01, 30, "2.750"],
    ] as const;
    for (const [chance, degrees, t] of table) assert.equal(criticalT(chance, degrees).toFixed(3), t);
  });

  it("gives the confidence interval of the logarithms", () => {
    // The mean is 0.2, and the standard error 0.1 / √3.
    const { ratio, noise, isBeyondNoise } = differenceOf(pairsWith(...[0.1, 0.2, 0.3].map(Math.exp)), 1);
    assert.deepEqual(
      [Math.log(ratio).toFixed(3), Math.log(noise).toFixed(3), isBeyondNoise],
      ["0.200", "0.248", false],
    );
  });

  it("seldom marks any figure of equal builds, although many rounds show that their clusters differ", () => {
    const random = seededRandom(1);
    const hasAlarm = (): boolean =>
      Array.from({ length: FIGURES }, () => simulate(random, 1, 20)).some(
        (pairs) => differenceOf(pairs, FIGURES).isBeyondNoise,
      );
    const alarms = Array.from({ length: 100 }, hasAlarm).filter(Boolean).length;
    assert.ok(alarms <= 10, `${alarms} of 100 runs`);
  });

  for (const factor of [1.15, 1 / 1.15])
    it(`marks a factor of ${factor.toFixed(2)}`, () => {
      const random = seededRandom(2);
      const runs = Array.from({ length: 100 }, () => differenceOf(simulate(random, factor, 4), FIGURES));
      const found = runs.filter(({ ratio, isBeyondNoise }) => isBeyondNoise && ratio > 1 === factor > 1).length;
      assert.ok(found >= 95, `${found} of 100 runs`);
    });

  it("ignores a round that stalled", () => {
    const pair = { base: [1, 1, 1], changed: [1, 30, 1] };
    assert.equal(differenceOf([pair, pair], 1).ratio, 1);
  });

  it("marks a steady difference only above 2 %", () => {
    assert.equal(differenceOf(pairsWith(1.01, 1.01), 1).isBeyondNoise, false);
    assert.equal(differenceOf(pairsWith(1.03, 1.03), 1).isBeyondNoise, true);
  });

  it("refuses values from which no verdict follows", () => {
    assert.throws(() => differenceOf(pairsWith(2), 1), /fewer than two pairs/);
    assert.throws(() => differenceOf(pairsWith(1, 0), 1), /positive value of both/);
    assert.throws(() => differenceOf([...pairsWith(1), { base: [1, 1], changed: [1] }], 1), /positive value of both/);
    assert.throws(() => differenceOf([...pairsWith(1), { base: [], changed: [] }], 1), /no runs/);
  });
});
