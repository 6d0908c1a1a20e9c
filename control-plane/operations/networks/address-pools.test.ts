import { expect } from "chai";
import * as ops from "#control-plane/operations/index.ts";
import { refused, running, start } from "#control-plane/operations/testing/container-fixture.ts";
import { commit, create, ctx, joins, named, network, pass } from "#control-plane/operations/testing/network-fixture.ts";
import { createState } from "#control-plane/state/state.ts";
import type { State } from "#control-plane/state/types.ts";
import { ClusterSpec, type NetworkSpec, NodeDescription, NodeRole } from "#proto/gen/types.ts";

const WIDE = ["10.0.0.0/8"];
const ALL_PRIVATE = [...WIDE, "172.16.0.0/12", "192.168.0.0/16"];

const reports = (state: State, routes: string[], addresses: string[] = []): void =>
  void commit(state, (tx) => {
    const images = [{ digest: "sha256:1234", names: ["localhost/web:1"] }];
    const description = NodeDescription.fromPartial({ hostname: "boss", routes, addresses, images });
    ops.applyNodeSession(tx, ctx, "m1", { description, addr: "10.0.1.2" });
  });

/** A cluster whose pools were chosen without regard to the routes of its manager, as earlier versions did. */
const cluster = (routes: string[], spec: Partial<ClusterSpec> = {}): State => {
  const state = createState();
  const pem = Buffer.from("pem");
  const secrets = { caCertificatePem: pem, caKeyPem: pem, joinTokenWorker: "w", joinTokenManager: "m" };
  commit(state, (tx) => {
    ops.initCluster(tx, ctx, { id: "c1", spec: ClusterSpec.fromPartial(spec), ...secrets });
    ops.registerNode(tx, ctx, { id: "m1", hostname: "boss", role: NodeRole.MANAGER, addr: "10.0.1.2" });
  });
  reports(state, routes);
  pass(state);
  return state;
};

let count = 0;
const nextSubnet = (state: State, more: Partial<NetworkSpec> = {}): string =>
  create(state, network(`n${count++}`, more)).subnets.at(-1)!.subnet;
const subnetsOf = (state: State, name: string): string[] => named(state, name).subnets.map(({ subnet }) => subnet);
const update = (state: State, changes: Partial<ClusterSpec>): void => {
  const { meta, spec } = state.cluster()!;
  commit(state, (tx) =>
    ops.updateCluster(tx, ctx, { version: meta!.version, spec: { ...spec!, ...changes }, freshKey: "" }),
  );
};

describe("address pools", () => {
  describe("under routes", () => {
    it("give way to spare pools while a manager routes the default one", () => {
      const state = cluster([]);
      expect(nextSubnet(state)).to.equal("10.1.0.0/24");
      reports(state, WIDE);
      expect(nextSubnet(state)).to.equal("172.24.0.0/24");
      reports(state, []);
      expect(nextSubnet(state)).to.equal("10.1.1.0/24");
    });

    it("serve all kinds of networks if all private ranges are routed", () => {
      const state = cluster([...ALL_PRIVATE, "fd00::/8"]);
      expect(subnetsOf(state, "bridge")).to.deep.equal(["198.18.0.0/24"]);
      expect(subnetsOf(state, "ingress").join(" ")).to.match(/^198\.19\.0\.0\/16 fd\S+\/64$/);
      expect(nextSubnet(state)).to.equal("198.18.1.0/24");
      expect(nextSubnet(state, { driver: "bridge", node: "m1" })).to.equal("198.18.2.0/24");
    });

    it("name the route and the manager, and a pool that helps", () => {
      const state = cluster([], { poolsV4: ["10.20.0.0/16"] });
      joins(state, "a1", "worker", ["10.20.0.0/16"]);
      reports(state, ["10.20.0.0/16"]);
      const { code, reason, remedy } = refused(() => nextSubnet(state));
      expect([code, reason]).to.deep.equal([
        "exhausted",
        "no free /24 is left in the IPv4 pools 10.20.0.0/16, which overlap 10.20.0.0/16 of a route of node boss",
      ]);
      expect(remedy).to.match(/^Name a subnet .*--default-addr-pool CIDR.* such as 172\.24\.0\.0\/14$/);
      update(state, { poolsV4: ["172.24.0.0/14", "10.20.0.0/16"] });
      expect(nextSubnet(state)).to.equal("172.24.0.0/24");
    });

    it("let a container wait with the reason if nothing is free, until a part of a route becomes a pool", () => {
      const state = cluster([...ALL_PRIVATE, "198.18.0.0/15"]);
      const box = start(state, running("box", [], { node: "boss" }));
      expect(box.status!.error).to.match(/10\.0\.0\.0\/8 of a route of node boss.*--default-addr-pool/);
      update(state, { poolsV4: ["10.0.0.0/22", ...WIDE] });
      pass(state);
      expect(subnetsOf(state, "bridge")).to.deep.equal(["10.0.0.0/24"]);
      expect(nextSubnet(state), "skips the address of the node").to.equal("10.0.2.0/24");
    });

    it("allow a requested subnet in a wide route, unless it hides a node or a narrow route", () => {
      const state = cluster([]);
      reports(state, [...WIDE, "10.0.0.1/32", "10.9.0.0/16"], ["10.3.0.7/32", "10.4.0.1/32"]);
      const request = (subnet: string): string =>
        create(state, network(`n${count++}`, { ipam: [{ subnet }] })).subnets[0]!.subnet;
      expect(request("10.200.0.0/24")).to.equal("10.200.0.0/24");
      expect(request("10.4.0.0/24"), "the gateway of a removed bridge").to.equal("10.4.0.0/24");
      expect(() => request("10.0.1.0/24")).to.throw("overlaps 10.0.1.2 of node boss");
      expect(() => request("10.3.0.0/24")).to.throw("overlaps 10.3.0.7 of node boss");
      expect(() => request("10.0.0.0/24")).to.throw("overlaps 10.0.0.1/32 of a route of node boss");
      expect(() => request("10.9.1.0/24")).to.throw("overlaps 10.9.0.0/16 of a route of node boss");
    });
  });

  describe("that are changed", () => {
    it("apply to new networks only, and need no newer managers", () => {
      const state = cluster([]);
      nextSubnet(state, { ipv6: true });
      const before = [...state.all("network")];
      const { requiredVersion } = state.cluster()!;
      update(state, { poolsV4: ["172.30.0.0/16"], poolV4Prefix: 26, poolsV6: ["fd11::/48"] });
      pass(state);
      expect([...state.all("network")]).to.deep.equal(before);
      expect([nextSubnet(state), nextSubnet(state, { ipv6: true })]).to.deep.equal(["172.30.0.0/26", "fd11::/64"]);
      expect(state.cluster()!.requiredVersion).to.equal(requiredVersion);
    });

    const REFUSED: readonly (readonly [Partial<ClusterSpec>, string])[] = [
      [{ poolsV4: [] }, "poolsV4: no IPv4 pool would be left"],
      [{ poolsV6: [] }, "poolsV6: no IPv6 pool would be left"],
      [{ poolsV4: ["300.0.0.0/8"] }, "is not an IPv4 subnet"],
      [{ poolsV4: ["fd11::/48"] }, "is not an IPv4 subnet"],
      [{ poolsV4: ["0.0.0.0/0"] }, "contains loopback addresses"],
      [{ poolsV4: ["172.30.0.0/25"] }, "is smaller than one subnet of /24"],
      [{ poolsV4: ["249.116.0.0/20"] }, "249.116.0.0/16 of tswarm itself"],
      [{ poolsV4: ["192.0.2.0/24", ...WIDE] }, "192.0.2.0/24 of a route of node boss"],
      [{ poolsV4: Array.from({ length: 257 }, () => "172.30.0.0/16") }, "more than 256 IPv4 pools"],
      [{ poolV4Prefix: 30 }, "poolV4Prefix: subnets can't be a /30"],
    ];
    for (const [changes, text] of REFUSED)
      it(`are refused with "${text}"`, () => expect(() => update(cluster(["192.0.2.0/24"]), changes)).to.throw(text));
  });
});
