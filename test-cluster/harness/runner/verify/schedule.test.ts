import { expect } from "chai";
import { asMeasured } from "./records.ts";
import { inPackingOrder, nextToStart, totalMinutes } from "./schedule.ts";

const test = (more = {}) => ({ name: "a", cores: 0.5, spareCores: 0, minutes: 1, ...more });
const several = (count, more = {}) => Array.from({ length: count }, () => test(more));
const ALONE = { spareCores: Number.POSITIVE_INFINITY };
const CALM = { spareCores: 0.4 };

describe("the schedule of long tests on two cores", () => {
  for (const [title, next, running, idleCores, starts] of [
    ["fills the cores by the estimates", test(), several(3), 0, true],
    ["stops when they are claimed", test(), several(4), 0.4, false],
    ["goes on if they are idle all the same", test(), several(4), 0.5, true],
    ["limits the number of tests that only wait", test({ cores: 0 }), several(7, { cores: 0 }), 2, false],
    ["starts no calm test in a crowd", test(CALM), several(3), 0.8, false],
    ["starts no crowd beside a calm test", test(), [test(CALM), ...several(2)], 0.8, false],
    ["starts a test that needs the machine only alone", test(ALONE), several(1), 2, false],
    ["starts nothing beside it", test(), [test(ALONE)], 2, false],
    ["starts a test that is larger than the machine", test({ cores: 3, ...ALONE }), [], 0, true],
  ])
    it(title, () => expect(nextToStart([next], running, { cores: 2, idleCores }) === next).to.equal(starts));

  it("lets a test overtake one that waits for a lock, but not one that waits for room", () => {
    const [locked, large, small] = [test({ lock: "x" }), test({ cores: 2 }), test()];
    const running = [test({ lock: "x" })];
    expect(nextToStart([locked, small], running, { cores: 2 })).to.equal(small);
    expect(nextToStart([large, small], running, { cores: 2 })).to.equal(undefined);
  });

  it("is shorter with the longest test first", () => {
    const tests = [...several(4, { cores: 1 }), test({ cores: 1, minutes: 4 }), ...several(2, ALONE)];
    expect(totalMinutes(tests, 2)).to.equal(8);
    expect(totalMinutes(inPackingOrder(tests), 2)).to.equal(6);
    expect(totalMinutes([], 2)).to.equal(0);
  });

  it("uses the measured times, with a margin", () => {
    const { minutes, cores } = asMeasured(test(), { passes: { a: { seconds: 120, cpuSeconds: 12 } } });
    expect(minutes).to.equal(2);
    expect(cores).to.be.within(0.11, 0.13);
  });
});
