import { expect } from "chai";
import { ownersOn, prefixesOf } from "./owners.ts";

describe("the owners of a network's addresses", () => {
  const task = { networkId: "n", nodeId: "other", workloadId: "api", ipv4: "10.0.0.2", ipv6: "" };
  const view = { owners: new Map([["t", task]]), workloads: new Map([["api", { name: "api" }]]) };
  const owners = (change = {}, subjects = [], driver = "overlay") =>
    ownersOn({ ...view, ...change }, { id: "n", driver }, "own", subjects);

  it("stay the same object until a task or a workload changes", () => {
    expect(owners({ sequence: 2 })).to.equal(owners());
    expect([...owners()]).to.eql([["10.0.0.2/32", { name: "api" }]]);
    expect([...owners({ workloads: new Map([["api", { name: "new" }]]) }).values()]).to.eql([{ name: "new" }]);
    expect(owners({ owners: new Map() }).size).to.equal(0);
  });

  it("include local tasks that the view lacks, and no tasks on the bridges of other nodes", () => {
    const local = [{ workload: {}, addresses: prefixesOf({ ipv4: "", ipv6: "fd00::3/64" }) }];
    expect([owners(), owners({}, local), owners({}, local, "bridge")].map(({ size }) => size)).to.eql([1, 2, 1]);
  });
});
