import { expect } from "chai";
import * as fc from "fast-check";
import type { VirtualService } from "#net/model/host-networks.ts";
import { assignIndexes, backendSetChanges, type Placement } from "./backend-sets.ts";
import { vipRuleset } from "./vip.ts";

const names = fc.uniqueArray(
  fc.integer({ min: 2, max: 40 }).map((n) => `10.1.0.${n}`),
  { maxLength: 20 },
);
const service = (id: string, address: string, backends: readonly string[]): VirtualService => ({
  id,
  ipv4: address,
  ipv6: "",
  backends: backends.map((ipv4) => ({ ipv4, ipv6: "" })),
});
const rules = (backends: readonly string[], placement?: Placement) =>
  vipRuleset([service("a", "10.1.0.100", backends), service("b", "10.1.0.101", ["10.1.0.2"])], placement)!;

describe("backend sets", () => {
  it("have exactly the wanted backends, and change as few elements as possible", async () => {
    await fc.assert(
      fc.property(names, names, (have, wanted) => {
        const slots = assignIndexes(have, wanted);
        expect(slots.toSorted()).to.deep.equal(wanted.toSorted());
        // A new backend takes the index of one that leaves. Each further one that comes or goes changes one more
        // element.
        const written = slots.filter((backend, i) => backend !== have[i]).length;
        const coming = wanted.filter((backend) => !have.includes(backend)).length;
        const holes = have.filter((backend, i) => i < slots.length && !wanted.includes(backend)).length;
        expect(written).to.equal(Math.max(coming, holes));
      }),
    );
  });

  it("stay as they are when they already have the wanted backends", () => {
    const have = ["10.1.0.3", "10.1.0.2"];
    expect(assignIndexes(have, ["10.1.0.2", "10.1.0.3"])).to.equal(have);
    expect(assignIndexes([], [])).to.deep.equal([]);
  });

  it("move the last backend to the index of one that leaves", () => {
    expect(assignIndexes(["a", "b", "c", "d"], ["a", "c", "d"])).to.deep.equal(["a", "d", "c"]);
    expect(assignIndexes(["a", "b", "c"], ["a", "b", "d"])).to.deep.equal(["a", "b", "d"]);
    expect(assignIndexes(["a"], ["a", "b"])).to.deep.equal(["a", "b"]);
  });

  it("contribute their families to a ruleset's digest, but neither their addresses nor their backends", () => {
    const some = rules(["10.1.0.2", "10.1.0.3"]);
    expect(rules(["10.1.0.9"]).digest).to.equal(some.digest);
    expect(rules([]).digest).to.equal(some.digest);
    expect(vipRuleset([service("a", "10.1.0.99", ["10.1.0.2"])])!.digest).to.equal(some.digest);
    expect(vipRuleset([{ ...service("a", "10.1.0.99", []), ipv6: "fd00::99" }])!.digest).not.to.equal(some.digest);
  });

  it("are compared once for all namespaces with the same backends, which then still share one object", () => {
    const before = rules(["10.1.0.2", "10.1.0.3"]);
    const after = rules(["10.1.0.2", "10.1.0.3", "10.1.0.4"], (name) => before.backends.get(name)!);
    const changes = backendSetChanges(before.backends, after);
    expect(changes.changes.map(({ set, from, to }) => ({ name: set.name, from, to }))).to.deep.equal([
      {
        name: "vip_10_1_0_100",
        from: ["10.1.0.2", "10.1.0.3"],
        to: ["10.1.0.2", "10.1.0.3", "10.1.0.4"],
      },
    ]);
    expect(changes.after).to.equal(after.backends);
    expect(backendSetChanges(before.backends, after)).to.equal(changes);
    expect(backendSetChanges(after.backends, after).changes).to.deep.equal([]);
  });

  it("keep the same backends at other indexes", () => {
    const other = new Map([...rules(["10.1.0.3", "10.1.0.2"]).backends]);
    const { changes, after } = backendSetChanges(other, rules(["10.1.0.2", "10.1.0.3"]));
    expect(changes).to.deep.equal([]);
    expect(after.get("vip_10_1_0_100")).to.deep.equal(["10.1.0.3", "10.1.0.2"]);
  });
});
