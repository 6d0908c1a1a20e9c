import { expect } from "chai";
import { Node, NodeRole } from "#proto/gen/types.ts";
import { workersToPromote } from "./restore-managers.ts";

const KINDS = {
  manager: { spec: { role: NodeRole.MANAGER }, status: { addr: "192.0.2.1" } },
  public: { status: { addr: "192.0.2.2" } },
  private: { status: { addr: "10.0.0.2" } },
  home: { status: { addr: "198.18.192.2", sourceAddr: "192.0.2.200" }, tunnel: { lanAddr: "192.168.1.10" } },
};

describe("the further managers of a restored cluster", () => {
  for (const [hosts, wanted, positions] of [
    ["manager private private private", 3, [1, 2]],
    ["manager public public", 1, []],
    ["manager public public public", 5, [1, 2]],
    ["manager home public public", 3, [2, 3]],
    ["manager home public", 3, []],
    ["manager private home public public", 3, [3, 4]],
    ["manager manager public public", 3, [2]],
    ["manager manager manager public", 1, []],
  ] as const)
    it(`are the hosts [${positions}] of "${hosts}", if it had ${wanted}`, () => {
      const nodes = hosts.split(" ").map((kind, i) => Node.fromPartial({ id: `${i}`, ...KINDS[kind] }));
      expect(workersToPromote(nodes, wanted).map(({ id }) => Number(id))).to.eql(positions);
    });
});
