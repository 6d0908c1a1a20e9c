import { expect } from "chai";
import { createQueue } from "#base/queue.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { createBroker } from "#control-plane/nodes/dispatcher/broker.ts";
import type { AgentFrame, StreamRequest } from "#proto/gen/dispatcher.ts";
import { toErrorDetail } from "#proto/rpc/error-detail.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

const request = {
  $case: "logs" as const,
  value: { taskIds: [], follow: false, tail: -1, since: 0, stdout: true, stderr: true, seen: {} },
};
const streamId = (id: string): AgentFrame => ({ frame: { $case: "streamId", value: id } });
const logs = (text: string): AgentFrame => ({ frame: { $case: "logs", value: { lines: [], warnings: [text] } } });
const settle = () => new Promise<void>((resolve) => setImmediate(resolve));
const codeOf = (promise: Promise<unknown>) =>
  promise.then(
    () => "",
    (e: { code: string }) => e.code,
  );

describe("broker of streams", () => {
  const setup = () => {
    const clock = createManualClock();
    const sent: StreamRequest[] = [];
    let ids = 0;
    const send = (nodeId: string, message: StreamRequest): boolean => nodeId !== "away" && sent.push(message) > 0;
    const broker = createBroker(send, () => `s${++ids}`, clock);
    const serve = (nodeId: string) => {
      const frames = createQueue<AgentFrame>();
      const controller = new AbortController();
      const peer = { nodeId, clusterId: "c", role: "worker" as const };
      const context: RpcContext = { peer, address: "", signal: controller.signal, reset: () => {} };
      const out = broker.serve(frames, context)[Symbol.asyncIterator]();
      return { frames, out, abort: () => controller.abort() };
    };
    return { broker, clock, sent, serve };
  };

  it("connects both ends, and ends with either of them", async () => {
    const { broker, sent, serve } = setup();
    const opening = broker.open("n1", request);
    const { frames, out } = serve("n1");
    frames.push(streamId(sent[0]!.streamId));
    const first = out.next();
    const stream = await opening;
    frames.push(logs("one"));
    const reader = stream.frames[Symbol.asyncIterator]();
    expect((await reader.next()).value).to.deep.equal(logs("one"));
    stream.send({ frame: { $case: "cancel", value: true } });
    expect((await first).value).to.deep.equal({ frame: { $case: "cancel", value: true } });
    const last = reader.next();
    stream.close();
    expect((await last).done).to.equal(true);
    expect((await out.next()).done).to.equal(true);
  });

  it("ends when the agent is lost, and passes its error to the reader", async () => {
    const { broker, sent, serve } = setup();
    const opening = broker.open("n1", request);
    const { frames, out, abort } = serve("n1");
    frames.push(streamId(sent[0]!.streamId));
    const first = out.next();
    const stream = await opening;
    frames.push({ frame: { $case: "error", value: toErrorDetail(new Error("broken")) } });
    abort();
    expect((await first).done).to.equal(true);
    const reader = stream.frames[Symbol.asyncIterator]();
    const error = await reader.next().catch((e: Error) => e.message);
    expect(error).to.equal("broken");
  });

  it("keeps an open stream without a session, and fails it when its node is lost", async () => {
    const { broker, sent, serve } = setup();
    const opening = broker.open("n1", request);
    const { frames, out } = serve("n1");
    frames.push(streamId(sent[0]!.streamId));
    const first = out.next();
    const read = codeOf((await opening).frames[Symbol.asyncIterator]().next());
    broker.abandon("n1");
    broker.nodeLost("n2");
    expect(await Promise.race([read, settle().then(() => "waits")])).to.equal("waits");
    broker.nodeLost("n1");
    expect(await read).to.equal("unavailable");
    expect((await first).done).to.equal(true);
  });

  it("keeps a user's command until a node has found the new leader, but no question of a diagnosis", async () => {
    const sent: StreamRequest[] = [];
    let isConnected = false;
    const send = (_nodeId: string, message: StreamRequest) => isConnected && sent.push(message) > 0;
    let ids = 0;
    const broker = createBroker(
      send,
      () => `s${++ids}`,
      createManualClock(),
      String,
      () => true,
    );
    const exec = { $case: "exec" as const, value: { taskId: "t" } };
    const [kept, lost] = [codeOf(broker.open("n1", exec)), codeOf(broker.open("n2", exec))];
    expect(await codeOf(broker.open("n1", { $case: "describe", value: {} }))).to.equal("unavailable");
    isConnected = true;
    broker.connected("n1");
    broker.nodeLost("n2");
    expect(sent).to.deep.equal([{ streamId: "s1", request: exec }]);
    expect(await lost).to.equal("unavailable");
    expect(await Promise.race([kept, settle().then(() => "waits")])).to.equal("waits");
  });

  it("fails after ten seconds, or immediately if the node has no session or loses it", async () => {
    const { broker, clock, sent, serve } = setup();
    expect(await codeOf(broker.open("away", request))).to.equal("unavailable");
    const late = codeOf(broker.open("n1", request));
    await clock.pass(9_999);
    expect(await Promise.race([late, settle().then(() => "waits")])).to.equal("waits");
    await clock.pass(1);
    expect(await late).to.equal("unavailable");
    const { frames, out } = serve("n1");
    frames.push(streamId(sent[0]!.streamId));
    expect(await codeOf(out.next())).to.equal("not_found");
    const lost = codeOf(broker.open("n1", request));
    const other = codeOf(broker.open("n2", request));
    broker.abandon("n1");
    expect(await lost).to.equal("unavailable");
    expect(await Promise.race([other, settle().then(() => "waits")])).to.equal("waits");
  });

  it("refuses a node that opens the stream of another node", async () => {
    const { broker, sent, serve } = setup();
    const opening = broker.open("n1", request);
    const other = serve("n2");
    other.frames.push(streamId(sent[0]!.streamId));
    expect(await codeOf(other.out.next())).to.equal("not_found");
    const { frames, out } = serve("n1");
    frames.push(streamId(sent[0]!.streamId));
    void out.next();
    await opening;
  });
});
