import { expect } from "chai";
import { Task } from "#proto/gen/types.ts";
import { ownerWarning, withOwner } from "./owners.ts";

describe("the owners of a volume that all replicas share", () => {
  const mounts = [{ type: "volume", source: "up", target: "/up", labels: { "tswarm.same-node": "true" } }];
  const replica = (slot) =>
    Task.fromPartial({ serviceId: "s", serviceName: "web", slot, spec: { container: { mounts } } });

  it("are the same whichever replica starts first, and cause no warning", () => {
    const owners = [2, 1, 3].reduce((before, slot) => withOwner(before, "up", replica(slot)), []);
    expect(owners).to.eql([{ service: "web", slot: 1 }]);
    expect(ownerWarning(owners, "up", replica(2))).to.equal(undefined);
  });
});
