import { expect } from "chai";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { createHeartbeats } from "./heartbeats.ts";

const setup = () => {
  const clock = createManualClock();
  let stalledMs = 0;
  const down: string[] = [];
  const silences: number[] = [];
  const waits: { since?: number | undefined } = {};
  const heartbeats = createHeartbeats({
    clock: { ...clock, monotonic: () => clock.monotonic() + stalledMs },
    periodMs: () => 1000,
    waitingSince: () => waits.since,
    onSilent: (nodeId, silentMs) => {
      down.push(nodeId);
      silences.push(silentMs);
    },
  });
  const beat = (nodeId: string, periodMs = 1000) => heartbeats.beat(nodeId, periodMs);
  /** Simulates that this process is stopped for `ms`, so that its timers are late. */
  const stall = (ms: number) => {
    stalledMs += ms;
  };
  return { clock, down, silences, heartbeats, beat, stall, waits };
};

describe("heartbeats", () => {
  it("reports a node once after three silent periods, and again only after another heartbeat", async () => {
    const { clock, down, silences, beat } = setup();
    beat("n1");
    beat("n2");
    await clock.pass(2000);
    beat("n2");
    await clock.pass(999);
    expect(down).to.deep.equal([]);
    await clock.pass(1);
    expect(down).to.deep.equal(["n1"]);
    expect(silences).to.deep.equal([3000]);
    await clock.pass(10_000);
    expect(down).to.deep.equal(["n1", "n2"]);
    beat("n1");
    await clock.pass(3000);
    expect(down).to.deep.equal(["n1", "n2", "n1"]);
  });

  it("never reports a node whose heartbeats arrive in time", async () => {
    const { clock, down, beat } = setup();
    for (let i = 0; i < 50; i++) {
      beat("n1");
      await clock.pass(2900);
    }
    expect(down).to.deep.equal([]);
  });

  it("gives nodes the usual time after a change of leader, and the former leader's node less", async () => {
    const { clock, down, heartbeats, beat } = setup();
    beat("n1");
    await clock.pass(500);
    heartbeats.expect(["n1", "n2", "n3", "n4", "n5"], "n4");
    await clock.pass(1999);
    beat("n3");
    expect(down).to.deep.equal([]);
    await clock.pass(1);
    expect(down).to.deep.equal(["n4"]);
    await clock.pass(500);
    expect(down).to.deep.equal(["n4", "n1"]);
    await clock.pass(500);
    expect(down).to.deep.equal(["n4", "n1", "n2", "n5"]);
    await clock.pass(2000);
    expect(down).to.deep.equal(["n4", "n1", "n2", "n5", "n3"]);
  });

  it("treats the former leader's node like the others after its first heartbeat", async () => {
    const { clock, down, heartbeats, beat } = setup();
    heartbeats.expect(["n1", "n2"], "n1");
    await clock.pass(1900);
    beat("n1");
    await clock.pass(1100);
    expect(down).to.deep.equal(["n2"]);
    await clock.pass(1899);
    expect(down).to.deep.equal(["n2"]);
    await clock.pass(1);
    expect(down).to.deep.equal(["n2", "n1"]);
  });

  it("waits longer if there was no leader since this manager started", async () => {
    const { clock, down, heartbeats } = setup();
    heartbeats.expect(["n1"], undefined);
    await clock.pass(5999);
    expect(down).to.deep.equal([]);
    await clock.pass(1);
    expect(down).to.deep.equal(["n1"]);
    heartbeats.expect(["n2"], "");
    await clock.pass(3000);
    expect(down).to.deep.equal(["n1", "n2"]);
  });

  it("does not count the time in which this process was stopped", async () => {
    const { clock, down, silences, heartbeats, beat, stall } = setup();
    beat("n1");
    beat("n2");
    await clock.pass(1000);
    stall(17_000);
    // The heartbeat is read before the late timer fires.
    beat("n1");
    expect(heartbeats.silenceOf("n2")).to.equal(1000);
    await clock.pass(1999);
    expect(down).to.deep.equal([]);
    await clock.pass(1);
    expect(down).to.deep.equal(["n2"]);
    expect(silences).to.deep.equal([20_000]);
    await clock.pass(1000);
    expect(down).to.deep.equal(["n2", "n1"]);
  });

  it("does not count the time in which agents wait for the leader, unless it is short", async () => {
    const { clock, down, beat, waits } = setup();
    beat("n1");
    await clock.pass(1000);
    waits.since = clock.monotonic();
    await clock.pass(20_000);
    waits.since = undefined;
    await clock.pass(1000);
    waits.since = clock.monotonic();
    await clock.pass(200);
    waits.since = undefined;
    await clock.pass(799);
    expect(down).to.deep.equal([]);
    await clock.pass(1);
    expect(down).to.deep.equal(["n1"]);
  });

  it("reports a node in the end although agents never stop waiting", async () => {
    const { clock, down, beat, waits } = setup();
    beat("n1");
    waits.since = clock.monotonic();
    await clock.pass(30_000);
    expect(down).to.deep.equal(["n1"]);
  });

  it("reports a node in the end although one wait follows the other", async () => {
    const { clock, down, beat, waits } = setup();
    beat("n1");
    for (let i = 0; i < 15; i++) {
      waits.since = clock.monotonic();
      await clock.pass(2000);
    }
    expect(down).to.deep.equal(["n1"]);
  });

  it("tolerates a timer that is slightly late", async () => {
    const { clock, down, beat, stall } = setup();
    beat("n1");
    stall(200);
    await clock.pass(3000);
    expect(down).to.deep.equal(["n1"]);
  });

  it("does not report removed nodes, and reports nothing after stop", async () => {
    const { clock, down, heartbeats, beat } = setup();
    beat("n1");
    beat("n2");
    heartbeats.forget("n1");
    await clock.pass(5000);
    expect(down).to.deep.equal(["n2"]);
    beat("n2");
    heartbeats.stop();
    await clock.pass(5000);
    expect(down).to.deep.equal(["n2"]);
  });
});
