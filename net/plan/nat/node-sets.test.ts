import { expect } from "chai";
import { KernelModel } from "#net/exec/kernel-model.ts";
import type { HostNetworks } from "#net/model/host-networks.ts";
import { meshHost } from "#net/plan/testing/mesh-host.ts";
import { planHost } from "#net/plan/testing/plans.ts";
import { emptyHost } from "#net/plan/testing/testdata.ts";

const opsBetween = (from: HostNetworks, to: HostNetworks): string[] => {
  const model = new KernelModel(emptyHost());
  for (const op of planHost(from, model.state)) model.apply(op);
  return planHost(to, model.state).map((op) =>
    op.op === "nft-nodes" ? `+${op.added.length} -${op.removed.length}` : op.op,
  );
};
const changes = (from: number, to: number): string[] => opsBetween(meshHost(from), meshHost(to));

describe("a node that joins or leaves", () => {
  for (const count of [2, 200])
    it(`changes only its own elements among ${count} others`, () => {
      expect(changes(count, count + 1)).to.eql(["fdb-set", "neigh-set", "+4 -0", "+5 -0", "+2 -0"]);
      expect(changes(count + 1, count)).to.eql(["neigh-del", "fdb-del", "+0 -4", "+0 -5", "+0 -2"]);
    });

  it("changes no rule of nftables as the first or last other node", () => {
    const ofTables = (ops: string[]): string[] => ops.filter((op) => /^(nft|\+)/.test(op));
    expect(ofTables(changes(0, 1))).to.eql(["+4 -0", "+5 -0", "+2 -0"]);
    expect(ofTables(changes(1, 0))).to.eql(["+0 -4", "+0 -5", "+0 -2"]);
  });

  it("changes one more element as a manager", () => {
    const worker = meshHost(2);
    const managers = [...worker.node.managers, { address: "192.0.2.10", port: 2377 }];
    const manager = { ...worker, node: { ...worker.node, managers } };
    expect(opsBetween(worker, manager)).to.eql(["+1 -0"]);
    expect(opsBetween(manager, worker)).to.eql(["+0 -1"]);
  });
});

describe("host ports with the same number on several nodes", () => {
  it("change their addresses and tasks in one transaction", () => {
    const port = (i) => ({
      protocol: "tcp",
      port: 80,
      target: 80,
      addresses: [`192.0.2.${i}`],
      backends: [`10.1.0.${i}`],
    });
    const host = (...nodes) => ({ ...meshHost(2), shortcuts: [{ taskIds: ["t1"], ports: nodes.map(port) }] });
    const model = new KernelModel(emptyHost());
    for (const op of planHost(host(10, 11), model.state)) model.apply(op);
    expect(planHost(host(11, 12), model.state).map(({ op }) => op)).to.eql(["nft-set"]);
  });
});
