import { expect } from "chai";
import { seededRandom } from "#base/testing/seeded-random.ts";
import {
  Detector,
  MAX_PER_ROUND,
  MAX_REPEATED,
  REPEAT_MS,
  ROUND_MS,
} from "#node-agent/network/reconciler/peers/detector.ts";

const SEEDS = Array.from({ length: 5 }, (_, seed) => seed);

/** A detector in simulated time. It watches the hosts h0, h1, …, and prefers h0. */
const simulate = (seed: number, count: number, neighbours = count) => {
  const random = seededRandom(seed);
  const hosts = Array.from({ length: count }, (_, i) => `h${i}`);
  const detector = new Detector();
  detector.watch(hosts, ["h0"], neighbours);
  let inFlight: { address: string; at: number }[] = [];
  let stepAt = 0;
  const world = {
    detector,
    random,
    hosts,
    now: 0,
    answers: (_address: string): boolean => true,
    roundTripMs: (): number => random.int(20),
    stallMs: (): number => 0,
    /** Returns the pings of this time, and the hosts that were suspected at any moment. */
    run(ms: number) {
      const end = world.now + ms;
      const pings: string[] = [];
      const suspected = new Set<string>();
      while (stepAt <= end) {
        const now = (world.now = stepAt);
        for (const { address, at } of inFlight) if (at <= now) detector.answered(address, now);
        inFlight = inFlight.filter(({ at }) => at > now);
        for (const { address } of detector.step(now)) {
          pings.push(address);
          if (world.answers(address)) inFlight.push({ address, at: now + world.roundTripMs() });
        }
        for (const address of detector.suspects()) suspected.add(address);
        stepAt += detector.delayMs(now)! + world.stallMs();
      }
      world.now = end;
      return { pings, suspected: [...suspected] };
    },
  };
  return world;
};

describe("the detector of lost hosts", () => {
  for (const [count, host, limitMs] of [
    [2, "h1", 700],
    [50, "h49", 700],
    [500, "h321", 2_500],
    [1_000, "h0", 700],
  ] as const)
    it(`suspects ${host} of ${count} hosts after ${limitMs} simulated ms, until it answers`, () => {
      for (const seed of SEEDS) {
        const world = simulate(seed, count);
        world.run(3_000 + world.random.int(3_000));
        world.answers = (address) => address !== host;
        expect(world.run(limitMs).suspected, `seed ${seed}`).to.deep.equal([host]);
        world.answers = () => true;
        world.run(2 * ROUND_MS);
        expect(world.detector.suspects()).to.deep.equal([]);
      }
    });

  it("suspects nobody in 30 minutes with 5 % loss in each direction, jitter and stalls of its own", () => {
    for (const seed of SEEDS) {
      const world = simulate(seed, 5);
      const { int } = world.random;
      world.answers = () => int(20) > 0 && int(20) > 0;
      world.roundTripMs = () => int(150);
      world.stallMs = () => (int(50) === 0 ? int(10_000) : 0);
      expect(world.run(1_800_000).suspected, `seed ${seed}`).to.deep.equal([]);
    }
  });

  it("never suspects a host that has not answered, and seldom pings it", () => {
    const world = simulate(0, 1);
    world.answers = () => false;
    expect(world.run(5_000).suspected).to.deep.equal([]);
    expect(world.run(10_000)).to.deep.equal({ pings: ["h0", "h0"], suspected: [] });
    expect(world.detector.counts()).to.deep.equal({ answering: 0, suspected: 0, unknown: 1 });
  });

  it("becomes patient with a host that answers one ping a second, and still notices its loss", () => {
    const world = simulate(0, 1);
    let nextAt = 0;
    world.answers = () => {
      if (world.now < nextAt) return false;
      nextAt = world.now + 1_000;
      return true;
    };
    world.run(5_000);
    expect(world.run(300_000).suspected).to.deep.equal([]);
    world.answers = () => false;
    expect(world.run(4_000).suspected).to.deep.equal(["h0"]);
  });

  for (const gapMs of [4_000, 30_000])
    it(`stops suspecting a host that answers once in ${gapMs} ms, until it is silent for a minute`, () => {
      const world = simulate(0, 1);
      let nextAt = 0;
      world.answers = () => {
        if (world.now < nextAt) return false;
        nextAt = world.now + gapMs;
        return true;
      };
      world.run(3 * gapMs);
      expect(world.run(300_000).suspected).to.deep.equal([]);
      world.answers = () => false;
      expect(world.run(61_000).suspected).to.deep.equal(["h0"]);
    });

  it("notices each long outage of a host that works in between", () => {
    const world = simulate(0, 1);
    for (let outage = 0; outage < 4; outage++) {
      world.answers = () => true;
      world.run(5_000);
      world.answers = () => false;
      expect(world.run(700).suspected).to.deep.equal(["h0"]);
      world.run(5_000);
    }
  });

  it("limits the pings that it sends, also when all hosts are lost", () => {
    const world = simulate(0, 500);
    world.run(3_000);
    expect(world.run(ROUND_MS).pings.length).to.be.within(MAX_PER_ROUND, MAX_PER_ROUND + 1);
    world.answers = () => false;
    const limit = MAX_PER_ROUND + 1 + MAX_REPEATED * (1 + ROUND_MS / REPEAT_MS);
    for (let round = 0; round < 60; round++) expect(world.run(ROUND_MS).pings.length).to.be.at.most(limit);
    expect(world.detector.suspects()).to.have.members(world.hosts);
  });

  it("limits the pings that a host gets from many neighbours", () => {
    const pingsWith = (neighbours: number): string[] => simulate(0, 2, neighbours).run(80 * ROUND_MS).pings;
    expect(pingsWith(400).filter((host) => host === "h1")).to.have.length((80 * MAX_PER_ROUND) / 400);
    expect(pingsWith(1_000)).not.to.include("h1");
  });

  it("drops the suspicion of a host that is forgotten or not watched, and rests without hosts", () => {
    const world = simulate(0, 3);
    world.run(1_000);
    world.answers = () => false;
    world.run(1_000);
    world.detector.forget("h0");
    world.detector.watch(["h0", "h1"], [], 2);
    expect(world.run(5_000).suspected).to.deep.equal(["h1"]);
    world.detector.watch([], [], 0);
    expect(world.detector.delayMs(world.now)).to.equal(undefined);
  });
});
