import { expect } from "chai";
import { othersFirst, sessionManagers } from "#node-agent/cluster/membership/state/known-managers.ts";
import { nonMemberState } from "#node-agent/cluster/membership/state/node-state.ts";

describe("known managers", () => {
  const [own, other] = ["203.0.113.5:2377", "192.0.2.1:2377"];

  it("include this node's own one at its listen address behind NAT, which the gateway may not translate for itself", () => {
    const addresses = { advertise: own, listen: "10.0.0.5:2377", translated: "10.0.0.5", managers: [own, other] };
    const state = { ...nonMemberState, addresses };
    expect(sessionManagers(state, "")).to.deep.equal(["10.0.0.5:2377", other]);
    expect(othersFirst(state)).to.deep.equal([other, "10.0.0.5:2377"]);
    const direct = { ...state, addresses: { ...addresses, translated: undefined } };
    expect(othersFirst(direct)).to.deep.equal([other, own]);
  });
});
