import { expect } from "chai";
import { fakeConnection, LOST, scripted } from "#client/testing/changing-leaders.ts";
import { measureTunnels } from "./tunnel.ts";

describe("measuring tunnels", () => {
  it("goes on after a change of the leader", async () => {
    const [first, second] = [{ nodeId: "a" }, { nodeId: "b" }];
    const doctor = scripted([], [first, LOST], [first, second]);
    expect(await measureTunnels(fakeConnection({ doctor }))).to.eql([first, second]);
  });
});
