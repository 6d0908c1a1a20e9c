import { expect } from "chai";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { ServiceSpec } from "#proto/gen/types.ts";
import { decideReplicas } from "./decide-replicas.ts";

const AUTOSCALE = { min: 2, max: 20, requests: 100, cpuPercent: 50 };

/** Returns the changes as [second, replicas]. `loadAt` gets the second and the number of replicas. */
const simulate = (seconds, loadAt, first = {}) => {
  const spec = ServiceSpec.fromPartial({ replicas: 2, autoscale: AUTOSCALE, ...first });
  const [history, changes] = [[], []];
  for (let second = 0; second <= seconds; second += 3) {
    const { replicas } = spec;
    history.push({
      at: second * 1_000,
      replicas,
      nanoCpus: 0,
      requestsPerSecond: 0,
      isReliable: true,
      ...loadAt(second, replicas),
    });
    spec.replicas = decideReplicas(spec, history.slice(-110))?.replicas ?? replicas;
    if (spec.replicas !== replicas) changes.push([second, spec.replicas]);
  }
  return changes;
};

const turnsIn = (changes) => {
  const directions = changes.map(([, count], i) => Math.sign(count - (changes[i - 1]?.[1] ?? 2)));
  return directions.filter((direction, i) => i > 0 && direction !== directions[i - 1]).length;
};

describe("the number of autoscaled replicas", () => {
  it("follows a step up at once, and down after five calm minutes", () => {
    const step = (second) => ({ requestsPerSecond: second >= 60 && second < 600 ? 780 : 195 });
    expect(simulate(2_000, step)).to.deep.equal([
      [66, 8],
      [900, 2],
    ]);
  });

  it("needs no further five minutes if the load has fallen within a sample", () => {
    const step = (second) => ({ requestsPerSecond: Math.max(195, Math.min(780, 650 - 200 * (second - 600))) });
    expect(simulate(2_000, step).at(-1)).to.deep.equal([903, 2]);
  });

  it("turns once for a noisy ramp up and down", () => {
    for (let seed = 1; seed <= 10; seed++) {
      const random = seededRandom(seed);
      const ramp = (second) => ({
        requestsPerSecond: Math.max(0, 1_500 - Math.abs(second - 1_500)) * (0.8 + 0.4 * random.float()),
      });
      const changes = simulate(3_700, ramp);
      expect([turnsIn(changes), changes.at(-1)[1]]).to.deep.equal([1, 2]);
    }
  });

  it("does not oscillate with noise or waves, at any level", () => {
    const random = seededRandom(1);
    for (let mean = 150; mean <= 1_000; mean += 50)
      for (const shape of [
        () => 0.5 + random.float(),
        () => 0.95 + 0.1 * random.float(),
        (second) => 1 + 0.5 * Math.sin(second / 30),
      ])
        expect(
          turnsIn(simulate(1_800, (second) => ({ requestsPerSecond: mean * shape(second) }))),
          `${mean} ${shape}`,
        ).to.equal(0);
  });

  it("settles although busy replicas hide a part of the load, and each adds its own", () => {
    const changes = simulate(3_000, (_, replicas) => ({ nanoCpus: Math.min(replicas, 4 + 0.1 * replicas) * 1e9 }));
    expect([turnsIn(changes), changes.at(-1)[1]]).to.deep.equal([0, 10]);
  });

  it("ignores a short peak, takes the largest demand, and stays within its limits", () => {
    expect(
      simulate(100, (second) => ({ requestsPerSecond: second === 30 || second === 33 ? 9_000 : 0 })),
    ).to.deep.equal([]);
    expect(simulate(30, () => ({ requestsPerSecond: 300, nanoCpus: 2.5e9 }))).to.deep.equal([[12, 5]]);
    expect(simulate(30, () => ({ nanoCpus: 2.5e9 }), { task: { reservations: { nanoCpus: 1e8 } } })).to.deep.equal([
      [12, 20],
    ]);
  });

  it("grows but never shrinks while measurements are missing", () => {
    const changes = simulate(3_000, (second) => ({
      requestsPerSecond: second < 60 ? 500 : 0,
      isReliable: second % 240 > 60,
    }));
    expect(changes).to.deep.equal([[12, 5]]);
  });
});
