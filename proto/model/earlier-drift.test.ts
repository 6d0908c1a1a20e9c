import { expect } from "chai";
import { Finding } from "#proto/gen/control.ts";
import { withFields } from "./earlier-drift.ts";

describe("drift of earlier versions", () => {
  const read = (fields: Partial<Finding>) =>
    withFields(Finding.decode(Finding.encode(Finding.fromPartial(fields)).finish()));

  for (const [action, outcome, repairs] of [
    ["repaired", "repaired", 1],
    ["repaired; changed again once by others", "repaired", 2],
    ["repaired; changed again 11 times by others", "repaired", 12],
    ["failed: not repaired", "failed", 0],
    ["will be repaired", "open", 0],
  ] as const)
    it(`gets its outcome from "${action}"`, () =>
      expect(read({ action, object: "tse4097 (gateway link of overlay app) on the host" })).to.include({
        outcome,
        repairs,
        network: "app",
      }));

  for (const [object, scope, node] of [
    ["all other nodes", "all", ""],
    ["node 192.0.2.2", "node", "192.0.2.2"],
    ["network app on node fd00::2", "network", "fd00::2"],
    ["container db.1", "container", ""],
  ])
    it(`gets the ends of the path to "${object}"`, () => {
      const { path } = read({ kind: "path", object, action: "find out why: tsctl net why web.1 db.1" });
      expect(path).to.eql({ scope, node, from: "web.1", to: "db.1" });
    });

  it("is the only drift whose texts count", () =>
    expect(read({ outcome: "open", action: "repaired", object: "overlay app" })).to.include({
      outcome: "open",
    }));
});
