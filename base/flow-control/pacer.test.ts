import { expect } from "chai";
import { CHECK_MS, createPacer, watchSeconds } from "#base/flow-control/pacer.ts";

/** The times of the messages of four seconds. */
const messagesOf = (isUrgent: (now: number) => boolean): number[] => {
  const pacer = createPacer();
  const isNewSecond = watchSeconds(0);
  const times: number[] = [];
  for (let now = CHECK_MS; now <= 4_000; now += CHECK_MS) {
    if (isUrgent(now)) pacer.hurry();
    if (pacer.isDue(isNewSecond(now))) times.push(now);
  }
  return times;
};

describe("the pacer", () => {
  const CASES: readonly (readonly [what: string, urgent: number[], sent: number[]])[] = [
    ["sends once a second", [], [1_000, 2_000, 3_000, 4_000]],
    ["sends an urgent message instead of the next one", [1_250], [1_000, 1_250, 3_000, 4_000]],
    ["changes nothing if an urgent message is due anyway", [2_000], [1_000, 2_000, 3_000, 4_000]],
    ["sends a second urgent message at the usual time", [1_250, 1_500], [1_000, 1_250, 2_000, 4_000]],
  ];
  for (const [what, urgent, sent] of CASES)
    it(what, () => expect(messagesOf((now) => urgent.includes(now))).to.deep.equal(sent));

  it("is at most one message ahead if everything is urgent", () => {
    expect(messagesOf(() => true)).to.deep.equal([250, 1_000, 2_000, 3_000, 4_000]);
  });

  it("notices each second once, with early and late timers and a clock that is set back", () => {
    const times = [750, 998, 1_250, 2_300, 2_500, 500];
    expect(times.map(watchSeconds(0))).to.deep.equal([false, true, false, true, false, true]);
  });
});
