import { expect } from "chai";
import { canaryWeights } from "#net/model/balancing.ts";
import { assignIndexes, noPlacement } from "./backend-sets.ts";
import { balancedSet, bucketMap } from "./balanced-sets.ts";

describe("the backend sets of a service with a canary", () => {
  const ALL = ["a", "b", "new"];
  const withShare = (percent, method = { mode: "random" }) => ({ ...method, canary: { percent, addresses: ["new"] } });
  const setOf = (balancing, backends = ALL) =>
    balancedSet({ name: "s", family: 4 }, backends, balancing, noPlacement).backends;
  const shareIn = (backends) => backends.filter((backend) => backend === "new").length / backends.length;

  it("have weights that meet each share with any number of replicas", () => {
    for (let percent = 1; percent <= 50; percent++)
      for (const formers of [1, 2, 3, 7, 20, 99, 1_000]) {
        const canaries = Math.ceil((formers * percent) / 100);
        const { canary, former } = canaryWeights(percent, canaries, formers);
        expect((100 * canary * canaries) / (canary * canaries + former * formers)).to.be.closeTo(
          percent,
          percent * 0.021,
        );
        expect(Math.max(canary, former)).to.be.at.most(256);
      }
  });

  it("repeat backends, and return to one index for each", () => {
    const weighted = setOf(withShare(10));
    expect(shareIn(weighted)).to.equal(0.1);
    expect(assignIndexes(ALL, weighted).toSorted()).to.deep.equal(weighted.toSorted());
    expect(assignIndexes(weighted, weighted.toReversed())).to.equal(weighted);
    expect(assignIndexes(weighted, ALL)).to.have.members(ALL);
  });

  it("use the canary if nothing else is left, unless it is a preview", () => {
    expect([setOf(withShare(10), ["new"]), setOf(withShare(0), ["new"]), setOf(withShare(0))]).to.deep.equal([
      ["new"],
      [],
      ["a", "b"],
    ]);
  });

  it("keep the share with local-first", () => {
    for (const local of [["a"], ["new"]])
      expect(shareIn(setOf(withShare(10, { mode: "local-first", local })))).to.equal(0.1);
  });

  it("move only the canary's own clients with client-ip", () => {
    const affinity = { mode: "client-ip", serviceId: "s", networkId: "n", keys: {} };
    const [before, after] = [
      bucketMap(affinity, 4, ["a", "b"]).backends,
      bucketMap(withShare(10, affinity), 4, ALL).backends,
    ];
    expect(shareIn(after)).to.be.within(0.08, 0.12);
    expect(after.map((backend, i) => (backend === "new" ? before[i] : backend))).to.deep.equal(before);
  });
});
