// The tests that hold the kernel against the oracle, for one driver.
import { expect } from "chai";
import { liveContainers } from "#test-cluster/harness/namespaces/containers.ts";
import { type Driver, type Site, startSite } from "#test-cluster/harness/policy/site.ts";
import { NO_POLICIES, randomPolicies, trial } from "#test-cluster/harness/policy/trial.ts";

export const describeOracle = (driver: Driver, number: number, seeds: readonly number[]): void => {
  describe(`network policies on ${driver}`, () => {
    let site: Site;
    let started: number[];
    const pids = (): number[] => liveContainers(site.cluster).map(({ pid }) => pid);

    before(async () => {
      site = await startSite(`tswpol${number}`, number, driver);
      started = pids();
    });
    after(() => site?.cluster.down());

    for (const seed of seeds)
      it(`agree with the oracle for seed ${seed}`, () => {
        const { allowed, denied, wrong } = trial(site, randomPolicies(site, seed));
        expect(wrong.slice(0, 30), `${wrong.length} of ${allowed + denied} differ`).to.deep.equal([]);
        expect(Math.min(allowed, denied)).to.be.above(100);
      });

    it("allow everything after their removal, and have restarted no task", () => {
      expect(trial(site, NO_POLICIES).wrong.slice(0, 30)).to.deep.equal([]);
      expect(pids()).to.have.members(started);
    });
  });
};
