import { expect } from "chai";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { createHeartbeat } from "#node-agent/cluster/session/heartbeat.ts";

describe("heartbeats of agents", () => {
  it("reach the leader together, at most 1.2 periods apart, and follow a new period", async () => {
    const clock = createManualClock();
    const times: number[][] = [];
    const heartbeats = Array.from({ length: 50 }, (_, seed) => {
      const sent: number[] = [];
      times.push(sent);
      const send = () => void sent.push(clock.now());
      const heartbeat = createHeartbeat({ clock, random: seededRandom(seed), send, onSilence: () => {} });
      heartbeat.start(5_000);
      return heartbeat;
    });
    const pass = async (periodMs: number): Promise<void> => {
      await clock.pass(2 * periodMs);
      for (const sent of times) sent.splice(0);
      await clock.pass(10 * periodMs);
      for (const sent of times) {
        expect(sent.length).to.be.within(8, 12);
        for (const [i, at] of sent.entries()) expect(at - (sent[i - 1] ?? at)).to.be.at.most(1.2 * periodMs);
      }
      expect(new Set(times.flat()).size).to.be.at.most(101);
    };
    await pass(5_000);
    for (const heartbeat of heartbeats) heartbeat.setPeriod(10_000);
    await pass(10_000);
    for (const heartbeat of heartbeats) heartbeat.stop();
  });

  it("let the manager answer after the agent was stopped itself", async () => {
    const clock = createManualClock();
    let stalledMs = 0;
    let silences = 0;
    const heartbeat = createHeartbeat({
      clock: { ...clock, monotonic: () => clock.monotonic() + stalledMs },
      random: seededRandom(1),
      send: () => {},
      onSilence: () => void silences++,
    });
    heartbeat.start(5_000);
    stalledMs = 20_000;
    await clock.pass(10_000);
    expect(silences).to.equal(0);
    await clock.pass(1_000);
    expect(silences).to.equal(1);
    heartbeat.stop();
  });

  it("wait longer for a leader that another manager has named, in a large cluster", async () => {
    const clock = createManualClock();
    const silences: number[] = [];
    const options = { clock, random: seededRandom(1), send: () => {}, onSilence: (ms: number) => silences.push(ms) };
    for (const formerPeriodMs of [5_000, 50_000])
      for (const isNamed of [false, true]) createHeartbeat({ ...options, formerPeriodMs, isNamed });
    await clock.pass(60_000);
    expect(silences).to.deep.equal([5_000, 5_000, 25_000, 50_000]);
  });

  it("give a manager 5 s to accept a session, or half of a long period", async () => {
    for (const [formerPeriodMs, limitMs] of [
      [0, 5_000],
      [5_000, 5_000],
      [30_000, 15_000],
    ] as const) {
      const clock = createManualClock(0);
      let silentAt = 0;
      const onSilence = () => void (silentAt = clock.monotonic());
      const heartbeat = createHeartbeat({ clock, random: seededRandom(1), formerPeriodMs, send: () => {}, onSilence });
      await clock.pass(60_000);
      expect([silentAt, heartbeat.period()]).to.deep.equal([limitMs, formerPeriodMs]);
    }
  });
});
