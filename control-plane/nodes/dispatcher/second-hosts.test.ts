import { expect } from "chai";
import type { TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import { createQueue } from "#base/queue.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { createDispatcher } from "#control-plane/nodes/dispatcher/dispatcher.ts";
import { createRefusals } from "#control-plane/nodes/identity/refusals.ts";
import { initCluster, registerNode, updateNode } from "#control-plane/operations/index.ts";
import { createState } from "#control-plane/state/state.ts";
import { createMemoryLog } from "#control-plane/store/log/testing/memory-log.ts";
import { createReplicatedState } from "#control-plane/store/replicated-state.ts";
import { AgentFrame, type AgentMessage, type StreamRequest } from "#proto/gen/dispatcher.ts";
import { ClusterSpec, NodeDescription, NodeRole } from "#proto/gen/types.ts";
import { nodeState } from "#proto/model/node.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

const PERIOD_MS = 1_000;
const [WITNESS, OLD, NEW] = ["192.0.2.1", "192.0.2.2", "192.0.2.77"];
const [OLD_MAC, NEW_MAC] = ["02:00:00:00:00:02", "02:00:00:00:00:77"];

/** `from`: the source of its connections. `addr`: what it advertises. */
type Host = Partial<NodeDescription> & { readonly from: string; readonly addr: string };

const at = (addr: string, linkMac?: string): Host => ({ from: addr, addr, addresses: [`${addr}/32`], linkMac });
const behindNat = (gateway: string, own: string, linkMac: string): Host => ({
  ...at(own, linkMac),
  from: gateway,
  addr: OLD,
});

const setup = async (first: Host) => {
  const clock = createManualClock();
  const replicated = createReplicatedState(createState(), clock, seededRandom(4));
  replicated.attach(createMemoryLog(replicated.machine));
  await replicated.write((tx, ctx) => {
    const pem = Buffer.alloc(0);
    const tokens = { joinTokenWorker: "w", joinTokenManager: "m" };
    const spec = ClusterSpec.fromPartial({ heartbeatMs: PERIOD_MS });
    initCluster(tx, ctx, { id: "c1", spec, caCertificatePem: pem, caKeyPem: pem, ...tokens });
    registerNode(tx, ctx, { id: "m1", hostname: "m1", role: NodeRole.MANAGER, addr: WITNESS });
    registerNode(tx, ctx, { id: "w1", hostname: "w1", role: NodeRole.WORKER, addr: OLD });
  });
  let ids = 0;
  const newLeader = () => {
    const refusals = createRefusals(clock, silentLogger);
    const known = { newId: () => String(ids++), managers: () => [], leaderAddr: () => "" };
    const dispatcher = createDispatcher({ replicated, clock, logger: silentLogger, refusals, ...known });
    dispatcher.start("m2");
    return dispatcher;
  };
  let leader = newLeader();
  const answersPings = new Set([OLD]);
  const contextOf = (nodeId: string, from: string) =>
    ({ peer: { nodeId }, address: `${from}:1`, signal: new AbortController().signal, reset() {} }) as RpcContext;

  const servePing = async (nodeId: string, { streamId, request }: StreamRequest): Promise<void> => {
    const isAnswered = request?.$case === "probe" && answersPings.has(request.value.probes[0]!.target);
    const frames = createQueue<AgentFrame>();
    frames.push({ frame: { $case: "streamId", value: streamId } });
    frames.push(
      AgentFrame.fromPartial({ frame: { $case: "probe", value: { outcome: isAnswered ? "answered" : "timeout" } } }),
    );
    for await (const _ of leader.handlers.serve(frames, contextOf(nodeId, WITNESS)));
  };

  /** One attempt to open a session. */
  const connect = async ({ from, addr, ...described }: Host, nodeId = "w1") => {
    const up = createQueue<AgentMessage>();
    const description = NodeDescription.fromPartial({ hostname: nodeId, ...described });
    up.push({ message: { $case: "start", value: { description, addr, statuses: [] } } });
    const agent = { isAccepted: false, isStalled: false, error: undefined as TswarmError | undefined, end: up.end };
    const beat = (): void => {
      if (!agent.isStalled) up.push({ message: { $case: "heartbeat", value: {} } });
      if (agent.error === undefined) clock.after(PERIOD_MS / 2, beat);
    };
    const receive = async (): Promise<void> => {
      for await (const { message } of leader.handlers.session(up, contextOf(nodeId, from))) {
        if (message?.$case === "stream") void servePing(nodeId, message.value);
        if (message?.$case !== "accepted") continue;
        agent.isAccepted = true;
        beat();
      }
    };
    receive().catch((error) => {
      agent.error = error;
    });
    await clock.pass(100);
    return agent;
  };

  /** Tries for so many heartbeat periods. Returns whether the host has become the node. */
  const wins = async (host: Host, periods = 1): Promise<boolean> => {
    for (let i = 0; i < periods; i++) {
      const { isAccepted, error } = await connect(host);
      if (isAccepted) return true;
      expect(error?.message).to.be.a("string").and.not.contain("leave");
      await clock.pass(PERIOD_MS);
    }
    return false;
  };
  const node = () => replicated.state.get("node", "w1")!;
  const connectWitness = () => connect(at(WITNESS), "m1");
  await connectWitness();
  return {
    clock,
    answersPings,
    original: await connect(first),
    wins,
    node,
    connectWitness,
    listed: () => node().secondHosts.map(({ addr }) => addr),
    changeLeader() {
      leader.stop("");
      leader = newLeader();
    },
    accept: (acceptHost: string) =>
      replicated.write((tx, ctx) =>
        updateNode(tx, ctx, { id: "w1", version: node().meta!.version, spec: node().spec, acceptHost }),
      ),
  };
};

const ORIGINAL = at(OLD, OLD_MAC);
const COPY = at(NEW, NEW_MAC);

describe("a host with a copy of a node's disk", () => {
  const PAIRS: Record<string, readonly [original: Host, copy: Host]> = {
    "has a new address": [ORIGINAL, COPY],
    "still advertises the old address": [ORIGINAL, { ...COPY, addr: OLD, addressMissing: true }],
    "has an earlier version": [at(OLD), at(NEW)],
    "has an earlier version, and advertises the old address": [at(OLD), { ...at(NEW), addr: OLD }],
    "is behind the same NAT gateway": [
      behindNat(OLD, "10.0.0.2", OLD_MAC),
      { ...behindNat(OLD, "10.0.0.3", NEW_MAC), addressMissing: true },
    ],
  };
  for (const [what, [first, copy]] of Object.entries(PAIRS))
    describe(`that ${what}`, () => {
      it("stays refused once it was seen, also without pings and by a new leader", async () => {
        const { original, answersPings, wins, listed, changeLeader, connectWitness, node } = await setup(first);
        answersPings.clear();
        expect(await wins(copy, 2)).to.equal(false);
        expect(listed()).to.deep.equal([copy.from]);
        expect(original.error).to.equal(undefined);
        original.end();
        expect(await wins(copy)).to.equal(false);
        changeLeader();
        await connectWitness();
        expect(await wins(copy, 40)).to.equal(false);
        expect(nodeState(node())).to.equal("down");
        expect(await wins(first)).to.equal(true);
      });

      it("is refused if it first appears at a new leader", async () => {
        const { wins, listed, changeLeader, connectWitness } = await setup(first);
        changeLeader();
        expect(await wins(copy)).to.equal(false);
        await connectWitness();
        expect(await wins(copy)).to.equal(false);
        expect(listed()).to.deep.equal([copy.from]);
        expect(await wins(first)).to.equal(true);
      });

      it("is refused if it first appears when the original is stalled and down", async () => {
        const { original, clock, wins, listed, node } = await setup(first);
        original.isStalled = true;
        await clock.pass(10 * PERIOD_MS);
        expect(nodeState(node())).to.equal("down");
        expect(await wins(copy, 2)).to.equal(false);
        expect(listed()).to.deep.equal([copy.from]);
        expect(await wins(first)).to.equal(true);
      });
    });

  it("is refused during a restart of the original's agent, whose host ignores pings", async () => {
    const { original, answersPings, wins } = await setup(ORIGINAL);
    answersPings.clear();
    original.end();
    expect(await wins(COPY)).to.equal(false);
    expect(await wins(ORIGINAL)).to.equal(true);
  });

  it("gives way to the host at the node's address, if only the NAT gateway tells them apart", async () => {
    const { original, wins, listed } = await setup(ORIGINAL);
    const twin = { ...ORIGINAL, from: NEW };
    original.end();
    await wins(twin);
    expect(await wins(ORIGINAL)).to.equal(true);
    expect(await wins(twin, 2)).to.equal(false);
    expect(listed()).to.deep.equal([NEW]);
  });

  it("is forgotten when it is gone, also by a new leader", async () => {
    const { clock, wins, listed, changeLeader } = await setup(ORIGINAL);
    for (const between of [() => {}, changeLeader]) {
      await wins(COPY, 2);
      expect(listed()).to.deep.equal([NEW]);
      between();
      await clock.pass(60_000);
      expect(listed()).to.deep.equal([]);
    }
  });

  it("becomes the node if a user accepts it while the original is down", async () => {
    const { original, wins, listed, accept, node } = await setup(ORIGINAL);
    const refusalOf = (addr: string) => accept(addr).catch((error: TswarmError) => error.code);
    await wins(COPY, 2);
    expect(await refusalOf(NEW)).to.equal("conflict");
    original.end();
    expect(await wins(COPY, 10)).to.equal(false);
    expect(await refusalOf(WITNESS)).to.equal("not_found");
    await accept(NEW);
    expect(await wins(COPY)).to.equal(true);
    expect(node().status!.addr).to.equal(NEW);
    expect(await wins(ORIGINAL, 40)).to.equal(false);
    expect(listed()).to.deep.equal([OLD]);
  });
});

describe("a node that moves", () => {
  const AT_ONCE: Record<string, Host> = {
    "keeps its MAC address": at(NEW, OLD_MAC),
    "still has the old address on another link": { ...COPY, addresses: [`${OLD}/32`, `${NEW}/32`] },
    "takes its address to another host": at(OLD, NEW_MAC),
  };
  for (const [what, moved] of Object.entries(AT_ONCE))
    it(`is accepted at once if it ${what}, although the old address answers`, async () => {
      const { original, clock, wins } = await setup(ORIGINAL);
      original.end();
      await clock.pass(0);
      expect(await wins(moved)).to.equal(true);
    });

  it("is accepted at once without a MAC address, if the old address is gone", async () => {
    const { original, clock, answersPings, wins } = await setup(at(OLD));
    answersPings.clear();
    original.end();
    await clock.pass(0);
    expect(await wins(at(NEW))).to.equal(true);
  });

  it("to another host is accepted when the old one is gone, and is never listed", async () => {
    const { original, answersPings, wins, listed } = await setup(ORIGINAL);
    answersPings.clear();
    original.isStalled = true;
    expect(await wins(COPY, 10)).to.equal(true);
    expect(listed()).to.deep.equal([]);
  });
});
