import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { createQueue } from "#base/queue.ts";
import { traceHandler } from "#control-plane/api/control/trace.ts";
import type { AgentStream } from "#control-plane/nodes/dispatcher/broker.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { AgentFrame } from "#proto/gen/dispatcher.ts";
import { type DeepPartial, type TraceInput, TraceOutput, TraceStart } from "#proto/gen/trace.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

/** The node "lost" has no session. Others answer in the name of another node. */
const setup = () => {
  const open = async (nodeId: string): Promise<AgentStream> => {
    if (nodeId === "lost") throw new TswarmError("unavailable", "not connected");
    const frames = createQueue<AgentFrame>();
    const value = TraceOutput.fromPartial({ nodeId: "x", plan: {}, observations: [{ nodeId: "x" }], end: {} });
    return { frames, close: frames.end, send: async () => frames.push({ frame: { $case: "trace", value } }) };
  };
  const state = { get: (_table: string, id: string) => ({ id }) } as unknown as ReadTx;
  const handler = traceHandler(state, { open }, { after: () => () => {} });
  return (start: DeepPartial<TraceStart>) => {
    const inputs = createQueue<TraceInput>();
    inputs.push({ input: { $case: "start", value: TraceStart.fromPartial({ nodeIds: ["n1"], flows: 1, ...start }) } });
    inputs.push({ input: { $case: "finish", value: true } });
    return handler(inputs, { signal: new AbortController().signal } as RpcContext);
  };
};

describe("the stream Trace", () => {
  it("lets a node speak only for itself, and goes on without a lost one", async () => {
    const outputs = await Array.fromAsync(setup()({ nodeIds: ["n1", "lost"] }));
    expect(outputs.map(({ nodeId, error, plan }) => [nodeId, error, plan?.firstPort])).to.deep.equal([
      ["", "", 62_000],
      ["lost", "not connected", undefined],
      ["n1", "", undefined],
    ]);
    expect(outputs[2]!.observations[0]!.nodeId).to.equal("n1");
  });

  it("gives no port to two running traces", async () => {
    const trace = setup();
    const running = Array.from({ length: 27 }, () => trace({ flows: 128 }));
    for (const [i, each] of running.entries())
      expect((await each.next()).value.plan.firstPort).to.equal(62_000 + i * 128);
    expect(await Array.fromAsync(trace({ flows: 128 })).catch(({ code }) => code)).to.equal("exhausted");
    await running[3]!.return(undefined);
    expect((await trace({ flows: 128 }).next()).value.plan.firstPort).to.equal(62_000 + 3 * 128);
  });

  for (const [field, start] of Object.entries({
    flows: { flows: 129 },
    node_ids: { nodeIds: [] },
    timeout_ms: { timeoutMs: 600_001 },
    "watch.ports": { watch: { ports: [0] } },
    "watch.source": { watch: { ports: [80], source: "web" } },
  }))
    it(`refuses wrong ${field}`, async () => {
      expect(await Array.fromAsync(setup()(start)).catch(({ message }) => message)).to.include(field);
    });
});
