import { expect } from "chai";
import { chooseProbes } from "#net/firewall/probes.ts";
import { emptyHostNetworks, type HostTunnel } from "#net/model/host-networks.ts";

describe("the probes of a host with a tunnel, and without networks", () => {
  it("have VXLAN only on the tunnel's link", () => {
    const [address, outerAddress] = ["198.18.192.1", "192.0.2.1"];
    const peers = [{ allowedIps: ["198.18.192.2/32"] }];
    const tunnel = { address, outerAddress, subnet: "198.18.192.0/18", peers } as unknown as HostTunnel;
    const node = { vtep: address, dataPathPort: 4789, managers: [], otherVteps: ["192.0.2.3"], tunnel };
    const routes = { addresses: [], linkTo: (to: string) => (to.startsWith("198.18.") ? "tswg0" : "eth0") };
    const probes = chooseProbes(emptyHostNetworks(node), routes, false);
    expect(probes.map(({ traffic, link, source, port }) => `${traffic} ${link} ${source} ${port}`)).to.have.members([
      "overlay tswg0 198.18.192.2 4789",
      "overlay tswg0 192.0.2.3 4789",
    ]);
  });
});
