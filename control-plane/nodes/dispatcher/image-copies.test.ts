import { expect } from "chai";
import * as fc from "fast-check";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { keptElsewhere, ROLE_CHANGE_MS } from "#control-plane/nodes/dispatcher/image-copies.ts";
import { createServiceImages } from "#control-plane/nodes/dispatcher/service-images.ts";
import { createState } from "#control-plane/state/state.ts";
import { putNode } from "#control-plane/state/testing/reported-records.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type DeepPartial, Node, NodeAvailability, NodeRole, NodeState, Service } from "#proto/gen/types.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

const NOW = 10 * ROLE_CHANGE_MS;
const WEB = { digest: "sha256:web", names: ["web:1"] };

const holder = (id: string, fields: DeepPartial<Node> = {}): Node =>
  Node.fromPartial({ id, status: { state: NodeState.NODE_READY }, description: { images: [WEB] }, ...fields });

const stateOf = (nodes: readonly Node[], services: readonly Service[] = []): ReadTx => {
  const tx = createState().begin();
  for (const node of nodes) putNode(tx, node);
  for (const service of services) tx.put("service", service);
  return tx;
};

const mayRemove = (node: Node, nodes: readonly Node[]): boolean =>
  keptElsewhere(stateOf(nodes), node, node.description!.images, NOW).length > 0;

describe("copies of an image on other nodes", () => {
  it("let all nodes but one remove it at the same time, and a manager keep it", async () => {
    const roles = fc.array(fc.constantFrom(NodeRole.MANAGER, NodeRole.WORKER), { minLength: 1 });
    await fc.assert(
      fc.property(roles, (given) => {
        const nodes = given.map((role, i) => holder(`n${i}`, { spec: { role } }));
        const keepers = nodes.filter((node) => !mayRemove(node, nodes)).map(({ spec }) => spec?.role);
        expect(keepers).to.deep.equal([given.includes(NodeRole.MANAGER) ? NodeRole.MANAGER : NodeRole.WORKER]);
      }),
    );
  });

  for (const [what, fields] of Object.entries<DeepPartial<Node>>({
    "is down": { status: { state: NodeState.NODE_DOWN } },
    "is drained": { spec: { availability: NodeAvailability.DRAIN } },
    "is degraded": { description: { images: [WEB], componentErrors: ["disk: EIO"] } },
    "has just changed its role": { certificatesSince: NOW - 1_000 },
    "lacks the name": { description: { images: [{ digest: WEB.digest }] } },
    "has another version": { description: { images: [{ ...WEB, digest: "sha256:new" }] } },
  }))
    it(`don't count if that node ${what}`, () => {
      expect(mayRemove(holder("n2"), [holder("n1", fields), holder("n2")])).to.equal(false);
    });

  it("are in the leader's answer, with the images that services need by name or for a rollback", async () => {
    const nodes = [holder("n1"), holder("n2")];
    const specWith = (container: object) => ({ task: { container } });
    const services = [
      Service.fromPartial({
        id: "s",
        spec: specWith({ image: "web:1" }),
        previousSpec: specWith({ imageDigest: "sha256:old" }),
      }),
    ];
    const find = createServiceImages(stateOf(nodes, services), createManualClock(NOW));
    const request = { digests: [WEB.digest, "sha256:old", "sha256:other"], keptElsewhere: [] };
    expect(await find(request, { peer: { nodeId: "n2" } } as RpcContext)).to.deep.equal({
      digests: [WEB.digest, "sha256:old"],
      keptElsewhere: [WEB.digest],
    });
  });
});
