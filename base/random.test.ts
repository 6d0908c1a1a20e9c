import { expect } from "chai";
import { newId } from "#base/ids.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";

describe("seeded random", () => {
  it("gives the same numbers for the same seed, and different ones for similar seeds", () => {
    const draw = (seed: number) => Array.from({ length: 50 }, (_, __, r = seededRandom(seed)) => r.int(1e9))[0];
    expect(draw(7)).to.equal(draw(7));
    expect(new Set(Array.from({ length: 1000 }, (_, seed) => draw(seed))).size).to.be.greaterThan(995);
  });

  it("creates 100,000 different ids", () => {
    for (const seed of [0, 0xffffffff]) {
      const random = seededRandom(seed);
      expect(new Set(Array.from({ length: 100_000 }, () => newId(random))).size).to.equal(100_000);
    }
  });

  it("is uniformly distributed", () => {
    const random = seededRandom(3);
    const buckets = new Array<number>(10).fill(0);
    for (let i = 0; i < 100_000; i++) buckets[random.int(10)]!++;
    for (const count of buckets) expect(count).to.be.within(9_500, 10_500);
  });
});
