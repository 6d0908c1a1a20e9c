import { expect } from "chai";
import { KernelModel } from "#net/exec/kernel-model.ts";
import type { HostNetworks } from "#net/model/host-networks.ts";
import { transitsOf } from "#net/plan/overlay/transit.ts";
import { planHost } from "#net/plan/testing/plans.ts";
import { emptyHost, host, NODE, overlayNetwork } from "#net/plan/testing/testdata.ts";

const withVnis = (transitRange: string, ...vnis: readonly number[]): HostNetworks =>
  host({ node: { ...NODE, transitRange }, networks: vnis.map((vni) => overlayNetwork(vni % 200, { vni })) });

describe("transitsOf", () => {
  it("gives an overlay the next free pair if another has its own, and moves neither later", () => {
    const model = new KernelModel(emptyHost());
    const apply = (...vnis: readonly number[]): string[] => {
      const desired = withVnis("192.168.7.0/29", ...vnis);
      for (const op of planHost(desired, model.state)) model.apply(op);
      expect(planHost(desired, model.state)).to.deep.equal([]);
      return [...transitsOf(desired, model.state).values()].map((transit) => transit[4].prefix);
    };
    expect(apply(4103)).to.deep.equal(["192.168.7.6/31"]);
    expect(apply(4099, 4103)).to.deep.equal(["192.168.7.0/31", "192.168.7.6/31"]);
    expect(apply(4099)).to.deep.equal(["192.168.7.0/31"]);
  });

  it("names the remedy when the range is full", () => {
    expect(() => transitsOf(withVnis("192.168.7.0/30", 1, 2, 3), emptyHost())).to.throw(/larger --transit-range/);
  });
});
