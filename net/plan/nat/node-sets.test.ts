import { expect } from "chai";
import { KernelModel } from "#net/exec/kernel-model.ts";
import { planHost } from "#net/plan/plan-host.ts";
import { meshHost } from "#net/plan/testing/mesh-host.ts";
import { emptyHost } from "#net/plan/testing/testdata.ts";

const changes = (from: number, to: number): string[] => {
  const model = new KernelModel(emptyHost());
  for (const op of planHost(meshHost(from), model.state)) model.apply(op);
  return planHost(meshHost(to), model.state).map((op) =>
    op.op === "nft-nodes" ? `+${op.added.length} -${op.removed.length}` : op.op,
  );
};

describe("a node that joins or leaves", () => {
  for (const count of [2, 200])
    it(`changes only its own elements among ${count} others`, () => {
      expect(changes(count, count + 1)).to.eql(["fdb-set", "neigh-set", "+3 -0", "+4 -0", "+2 -0"]);
      expect(changes(count + 1, count)).to.eql(["neigh-del", "fdb-del", "+0 -3", "+0 -4", "+0 -2"]);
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
