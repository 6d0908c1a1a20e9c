import { expect } from "chai";
import type { MeshMember } from "#net/model/host-networks.ts";
import { meshHost } from "#net/plan/testing/mesh-host.ts";
import { planHost } from "#net/plan/testing/plans.ts";
import { attach, container, emptyHost, host, macOf, overlayNetwork } from "#net/plan/testing/testdata.ts";

describe("routing mesh", () => {
  it("tells nodes apart that have the same place in different subnets", () => {
    const member = (ipv4: string, n: number): MeshMember => ({ ipv4, ipv6: "", mac: macOf(n), vtep: `192.0.2.${n}` });
    const subnets = [1, 2, 3].map((n) => ({ subnet: `10.${n}.0.0/28`, gateway: `10.${n}.0.1` }));
    const others = subnets.flatMap(({ gateway }, i) =>
      [2, 14].map((last) => member(gateway.replace(/1$/, String(last)), 20 * (i + 1) + last)),
    );
    const network = { ...overlayNetwork(1, { subnets }), mesh: { self: member("10.1.0.3", 1), others } };
    const ops = planHost(host({ networks: [network], containers: [container("t", attach(network, 4))] }), emptyHost());
    const own = ops.filter(({ ns }) => ns === "o-4097");
    const { nodes } = own.find(({ op }) => op === "nft-set");
    for (const [i, number] of [2, 14, 18, 30, 34, 46].entries())
      expect(nodes)
        .to.include(`mesh_marks ${others[i].mac} ${number}`)
        .and.to.include(`mesh_macs ${2 ** 24 + number} ${others[i].mac}`);
    expect(own.filter(({ op }) => op === "rule-add")).to.have.length(1);
  });

  it("has few base chains on the host that every packet passes", () => {
    const { ruleset } = planHost(meshHost(2), emptyHost()).find(({ op, ns }) => op === "nft-set" && ns === "");
    const [inet] = ruleset.split("table bridge");
    const hooks = [...inet.matchAll(/type (?:filter|route) hook (\w+)/g)].map(([, hook]) => hook);
    expect(hooks.sort()).to.eql(["forward", "input", "output", ...Array(4).fill("prerouting")]);
  });
});
