import { expect } from "chai";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { createTimeMerge } from "./time-merge.ts";

describe("merging by time", () => {
  type Value = { readonly from: string; readonly at: number };
  const setup = () => {
    const passed: Value[] = [];
    return {
      passed,
      join: createTimeMerge<Value>(
        ({ at }) => at,
        (values) => void passed.push(...values),
      ),
    };
  };
  const of = (from: string, ...times: number[]): Value[] => times.map((at) => ({ from, at }));
  const settle = () => new Promise((resolve) => setImmediate(resolve));

  it("waits for sources that may have older values, until they have caught up", async () => {
    const { passed, join } = setup();
    const [a, b] = [join(), join()];
    let isPassedOn = false;
    void a.push(of("a", 1, 5)).then(() => (isPassedOn = true));
    expect(passed).to.deep.equal([]);
    void b.push(of("b", 2, 3));
    expect(passed).to.deep.equal([...of("a", 1), ...of("b", 2, 3)]);
    await settle();
    expect(isPassedOn).to.equal(false);
    b.caughtUp();
    await settle();
    expect(isPassedOn).to.equal(true);
    // New values of b still wait for old values of a.
    void b.push(of("b", 4));
    expect(passed.slice(3)).to.deep.equal(of("a", 5));
    a.caughtUp();
    expect(passed.slice(4)).to.deep.equal(of("b", 4));
  });

  it("passes on all values, sorted by time, in the order of each source", async () => {
    for (let seed = 1; seed <= 50; seed++) {
      const random = seededRandom(seed);
      const { passed, join } = setup();
      const inputs = ["a", "b", "c", "d"].map((from) => {
        let at = 0;
        const times = Array.from({ length: random.int(30) }, () => (at += random.int(3)));
        return { from, values: of(from, ...times), source: join() };
      });
      await Promise.all(
        inputs.map(async ({ values, source }) => {
          for (let next = 0; next < values.length;) {
            const count = 1 + random.int(5);
            await source.push(values.slice(next, next + count));
            next += count;
            if (random.int(2) === 0) await settle();
          }
          source.caughtUp();
        }),
      );
      for (const { from, values } of inputs)
        expect(passed.filter((value) => value.from === from)).to.deep.equal(values);
      const times = passed.map(({ at }) => at);
      expect(times).to.deep.equal(times.toSorted((x, y) => x - y));
    }
  });
});
