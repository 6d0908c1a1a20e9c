import { expect } from "chai";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { createGathering } from "#node-agent/cluster/session/gathering.ts";

describe("gathering of requests", () => {
  const start = () => {
    const clock = createManualClock(0);
    const runs: number[] = [];
    return { clock, runs, gathering: createGathering(clock, () => runs.push(clock.monotonic())) };
  };

  it("runs the action once, at the earliest time that was asked for", async () => {
    const { clock, runs, gathering } = start();
    gathering.within(500);
    await clock.pass(100);
    gathering.within(500);
    gathering.within(200);
    await clock.pass(1_000);
    gathering.within(50);
    await clock.pass(1_000);
    expect(runs).to.deep.equal([300, 1_150]);
  });

  it("takes waiting requests along with those that can't wait", async () => {
    const { clock, runs, gathering } = start();
    for (const ms of [500, 0, 0, 10]) gathering.within(ms);
    expect(runs).to.deep.equal([]);
    await clock.pass(1_000);
    expect(runs).to.deep.equal([0]);
  });

  it("can be cancelled, and used again", async () => {
    const { clock, runs, gathering } = start();
    gathering.within(100);
    gathering.cancel();
    gathering.within(300);
    await clock.pass(1_000);
    expect(runs).to.deep.equal([300]);
  });
});
