import { expect } from "chai";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import { readUnderlayMtu } from "./underlay-mtu.ts";

describe("the MTU below the tunnel", () => {
  let netns: ScratchNetns;
  before(() => {
    netns = scratchNetns();
    const script = `ip link add public mtu 1460 type veth peer private mtu 1450; ip link set public up; ip link set private up
      ip address add 192.0.2.1/24 dev public; ip address add 10.0.0.1/24 dev private`;
    netns.exec("sh", "-ec", script);
  });
  after(() => netns.remove());

  it("is the smallest of the links with the node's address and to its peers", () => {
    expect(readUnderlayMtu(netns.path, "192.0.2.1", ["192.0.2.2", "198.51.100.1"])).to.equal(1460);
    expect(readUnderlayMtu(netns.path, "192.0.2.1", ["192.0.2.2", "10.0.0.2"])).to.equal(1450);
  });

  it("is unknown while the host lacks its address", () => {
    expect(readUnderlayMtu(netns.path, "192.0.2.9", ["192.0.2.2"])).to.equal(undefined);
  });
});
