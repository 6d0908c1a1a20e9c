import { expect } from "chai";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { createImageRelay } from "#control-plane/nodes/dispatcher/image-relay.ts";
import { commit } from "#control-plane/operations/testing/network-fixture.ts";
import { createState } from "#control-plane/state/state.ts";
import { putNode } from "#control-plane/state/testing/reported-records.ts";
import type { AgentFrame } from "#proto/gen/dispatcher.ts";
import { Node, NodeState, Task } from "#proto/gen/types.ts";

const DIGEST = "sha256:1";
const piece: AgentFrame = { frame: { $case: "image", value: { result: { $case: "data", value: Buffer.from("x") } } } };

/** The node "sender" has an image that the nodes n0 to n3 need. `isSilent`: it accepts requests, but sends nothing. */
const setup = ({ isSilent = false } = {}) => {
  const state = createState();
  commit(state, (tx) => {
    const status = { state: NodeState.NODE_READY };
    putNode(tx, Node.fromPartial({ id: "sender", status, description: { images: [{ digest: DIGEST }] } }));
    for (const nodeId of ["n0", "n1", "n2", "n3"]) {
      tx.put("node", Node.fromPartial({ id: nodeId, description: {} }));
      tx.put("task", Task.fromPartial({ id: `of-${nodeId}`, nodeId, spec: { container: { imageDigest: DIGEST } } }));
    }
  });
  const open = async () => {
    const ended = Promise.withResolvers<void>();
    async function* frames() {
      if (isSilent) await ended.promise;
      else for (let i = 0; i < 3; i++) yield piece;
    }
    return { frames: frames(), send: async () => {}, close: ended.resolve };
  };
  const clock = createManualClock();
  const fetchImage = createImageRelay(state, { open }, clock);
  const begin = (nodeId: string) => {
    const controller = new AbortController();
    const peer = { nodeId, clusterId: "c", role: "worker" } as const;
    return { controller, pieces: fetchImage({ digest: DIGEST, present: [] }, { peer, signal: controller.signal }) };
  };
  /** Receives the whole image, and returns the number of its pieces or the error. */
  const receive = async (nodeId: string): Promise<number | string> => {
    let count = 0;
    try {
      for await (const _ of begin(nodeId).pieces) count++;
      return count;
    } catch (error) {
      return (error as Error).message;
    }
  };
  return { clock, begin, receive, state };
};

describe("the relay of images", () => {
  it("sends no image for a container that a worker has created on itself", async () => {
    const { receive, state } = setup();
    expect(await receive("n0")).to.equal(3);
    commit(state, (tx) => tx.put("task", { ...tx.get("task", "of-n0")!, byWorker: true }));
    expect(await receive("n0")).to.match(/^no task that a manager has created on this node/);
  });

  it("sends the images of mounts", async () => {
    const { receive, state } = setup();
    const mounts = [{ type: "image", source: "a", imageDigest: DIGEST }];
    const { spec } = Task.fromPartial({ spec: { container: { imageDigest: "sha256:other", mounts } } });
    commit(state, (tx) => tx.put("task", { ...tx.get("task", "of-n0")!, spec }));
    expect(await receive("n0")).to.equal(3);
  });

  it("serves other nodes while one requests images and does not read them", async () => {
    const { begin, receive } = setup();
    const hostile = Array.from({ length: 5 }, () => begin("n0").pieces.next());
    await hostile[0];
    expect(await Promise.all(["n1", "n2", "n3"].map(receive))).to.deep.equal([3, 3, 3]);
  });

  it("ends transfers that stand still", async () => {
    const { begin, receive, clock } = setup();
    const stuck = ["n0", "n1", "n2"].map((id) => begin(id).pieces);
    for (const pieces of stuck) await pieces.next();
    const waiting = receive("n3");
    await clock.pass(60_000);
    expect(await waiting).to.equal(3);
    expect(await stuck[0]!.next().catch((error) => error.message)).to.equal("the transfer of the image stood still");
  });

  it("does not wait for a node that sends nothing", async () => {
    const { receive, clock } = setup({ isSilent: true });
    const waiting = receive("n1");
    await clock.pass(60_000);
    expect(await waiting).to.equal("the transfer of the image stood still");
  });

  it("forgets waiting requests that were cancelled", async () => {
    const { begin, receive } = setup();
    const current = begin("n0").pieces;
    await current.next();
    const { controller, pieces } = begin("n0");
    const waiting = pieces.next().catch((error) => error.name);
    controller.abort();
    expect(await waiting).to.equal("AbortError");
    await current.return(undefined);
    expect(await receive("n0")).to.equal(3);
  });
});
