import { expect } from "chai";
import * as fc from "fast-check";
import { TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import { createQueue } from "#base/queue.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { allocate } from "#control-plane/allocator/allocate.ts";
import { createDispatcher } from "#control-plane/nodes/dispatcher/dispatcher.ts";
import { createRefusals } from "#control-plane/nodes/identity/refusals.ts";
import { nodeView } from "#control-plane/nodes/view/testing/node-view.ts";
import {
  createNetwork,
  createService,
  initCluster,
  joinNode,
  registerNode,
  setNodeState,
} from "#control-plane/operations/index.ts";
import { schedule } from "#control-plane/scheduler/schedule.ts";
import { absurdIn, FIELDS, HONEST } from "#control-plane/state/reports/testing/absurd-reports.ts";
import { createState } from "#control-plane/state/state.ts";
import { createMemoryLog } from "#control-plane/store/log/testing/memory-log.ts";
import { createReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { AgentMessage, ManagerMessage, SessionStart, TaskStatusUpdate } from "#proto/gen/dispatcher.ts";
import {
  ClusterSpec,
  NetworkSpec,
  NodeRole,
  NodeState,
  ServiceSpec,
  Task,
  TaskState,
  TaskStatus,
} from "#proto/gen/types.ts";

const HEARTBEAT_MS = 1_000;
const ADDRESSES: Readonly<Record<string, string>> = { m1: "192.0.2.1", w1: "192.0.2.2", liar: "192.0.2.3" };
const MOST_BYTES = 20_000;

/** A leader with three registered nodes. Commands have at most MOST_BYTES. */
const setup = async () => {
  const clock = createManualClock();
  const replicated = createReplicatedState(createState(), clock, seededRandom(4));
  const log = createMemoryLog(replicated.machine);
  /** With a slow network, other commands are proposed before one is committed. */
  const network = { isSlow: false };
  replicated.attach({
    ...log,
    propose: async (data) => {
      if (data.length > MOST_BYTES) throw new TswarmError("invalid", `a change has ${data.length} bytes`);
      if (network.isSlow) await new Promise((resolve) => setImmediate(resolve));
      return log.propose(data);
    },
  });
  const { state } = replicated;
  const none = Buffer.alloc(0);
  await replicated.write((tx, ctx) => {
    const spec = ClusterSpec.fromPartial({ heartbeatMs: HEARTBEAT_MS });
    const rest = { caCertificatePem: none, caKeyPem: none, joinTokenWorker: "w", joinTokenManager: "m" };
    initCluster(tx, ctx, { id: "c1", spec, ...rest });
    for (const [id, addr] of Object.entries(ADDRESSES))
      registerNode(tx, ctx, { id, hostname: id, role: id === "m1" ? NodeRole.MANAGER : NodeRole.WORKER, addr });
  });
  const refusals = createRefusals(clock, silentLogger);
  const dispatcher = createDispatcher({
    replicated,
    clock,
    logger: silentLogger,
    newId: String,
    managers: () => [],
    leaderAddr: () => "",
    refusals,
  });
  dispatcher.start(undefined);

  /** Opens a session of a node, from the node's own address unless `from` is set. */
  const connect = async (nodeId: string, start: Partial<SessionStart> = {}, from = ADDRESSES[nodeId]) => {
    const up = createQueue<AgentMessage>();
    const description = { ...HONEST, hostname: nodeId, routes: [], componentErrors: [] };
    up.push({
      message: { $case: "start", value: { description, addr: ADDRESSES[nodeId]!, statuses: [], ...start } },
    });
    const peer = { nodeId, clusterId: "c1", role: "worker" } as const;
    const context = { peer, address: `${from}:4000`, signal: new AbortController().signal, reset: () => {} };
    const session = { up, messages: [] as ManagerMessage[], error: undefined as TswarmError | undefined };
    void (async () => {
      for await (const message of dispatcher.handlers.session(up, context as never)) session.messages.push(message);
    })().catch((error) => {
      session.error = error;
    });
    await clock.pass(50);
    return session;
  };
  type Connected = Awaited<ReturnType<typeof connect>>;
  const cases = ({ messages }: Connected) => messages.map(({ message }) => message?.$case);
  const beat = async (...sessions: Connected[]) => {
    for (const { up } of sessions) up.push({ message: { $case: "heartbeat", value: {} } });
    await clock.pass(HEARTBEAT_MS);
  };
  const stateOf = (id: string) => state.get("node", id)?.status?.state;
  return { clock, network, replicated, state, dispatcher, refusals, connect, cases, beat, stateOf };
};

const members = (view: ReturnType<typeof nodeView>): Record<string, string> =>
  Object.fromEntries(
    [...view.values()].flatMap(({ item }) =>
      item?.$case === "endpoint" ? [[item.value.nodeId, item.value.vtep]] : [],
    ),
  );

describe("reports of nodes", () => {
  const publish = (name: string) =>
    ServiceSpec.fromPartial({
      annotations: { name },
      replicas: 2,
      task: { container: { image: "localhost/web:1" } },
      ports: [{ target: 80 }],
    });

  it("of a version that is too old open no session, and write nothing", async () => {
    const { connect, stateOf, refusals, dispatcher } = await setup();
    const old = await connect("w1", { description: { ...HONEST, hostname: "w1", clusterVersion: 1 } });
    expect(old.error.message).to.contain("cluster version 1, but the cluster needs at least");
    expect(stateOf("w1")).to.equal(NodeState.NODE_STATE_UNKNOWN);
    expect(refusals.list().map(({ sender }) => sender)).to.deep.equal(["w1"]);
    dispatcher.stop("");
  });

  for (const field of FIELDS)
    it(`with an arbitrary ${field} do not affect other nodes`, async () => {
      const it = await setup();
      const { replicated, state } = it;
      await it.connect("m1");
      await it.connect("w1");
      let count = 0;
      for (const description of await fc.sample(absurdIn(field), { numRuns: 4, seed: 1 })) {
        // A description that is too large for a command ends only the session of this node.
        const liar = await it.connect("liar", { description });
        liar.up.push({ message: { $case: "description", value: description } });
        await it.clock.pass(20);
        const name = `s${count++}`;
        await replicated.write((tx, ctx) => {
          createNetwork(tx, ctx, { spec: NetworkSpec.fromPartial({ annotations: { name } }) });
          const { id } = createService(tx, ctx, { spec: publish(name) });
          const task = { id: `${name}.1`, serviceId: id, slot: 1, spec: tx.get("service", id)!.spec!.task };
          tx.put("task", Task.fromPartial({ ...task, desiredState: TaskState.TASK_RUNNING }));
          allocate(tx, ctx);
          schedule(tx, ctx, { tasks: [task.id] });
        });
        expect(state.get("task", `${name}.1`)!.nodeId).to.not.equal("");
        expect(members(nodeView(state, "m1"))).to.include({ w1: ADDRESSES.w1 });
      }
      expect([it.stateOf("m1"), it.stateOf("w1")]).to.deep.equal([NodeState.NODE_READY, NodeState.NODE_READY]);
      it.dispatcher.stop("");
    });

  it("with an address that other nodes can't reach get no session and appear in no view", async () => {
    const { replicated, state, dispatcher, refusals, connect, cases } = await setup();
    await connect("m1");
    await replicated.write((tx, ctx) => {
      tx.put("node", { ...tx.get("node", "m1")!, description: HONEST });
      createService(tx, ctx, { spec: publish("web") });
      allocate(tx, ctx);
    });
    for (const addr of ["garbage", "127.0.0.1", ""]) {
      const liar = await connect("liar", { addr });
      expect(cases(liar)).to.deep.equal([]);
      expect(liar.error).to.include({ code: "invalid" });
      expect(Object.values(members(nodeView(state, "m1")))).to.not.include(addr);
    }
    expect(refusals.list()[0]).to.include({ sender: "liar", address: "192.0.2.3:4000", count: 3 });
    dispatcher.stop("");
  });

  it("do not affect others if a node only registers with the address of another node", async () => {
    const { clock, replicated, state, dispatcher, connect, stateOf } = await setup();
    await connect("m1");
    await connect("w1");
    await replicated.write((tx, ctx) => {
      createService(tx, ctx, { spec: publish("web") });
      allocate(tx, ctx);
    });
    const before = members(nodeView(state, "m1"));
    expect(before).to.include({ w1: ADDRESSES.w1 });
    await replicated.write((tx, ctx) => {
      joinNode(tx, ctx, { id: "ghost", joinKey: "k", hostname: "w1", role: NodeRole.WORKER, addr: ADDRESSES.w1! });
      allocate(tx, ctx);
    });
    expect(members(nodeView(state, "m1"))).to.deep.equal(before);
    // The node was never up, so a new leader does not expect it.
    dispatcher.stop("");
    dispatcher.start("m1");
    await clock.pass(10 * HEARTBEAT_MS);
    expect(stateOf("ghost")).to.equal(NodeState.NODE_STATE_UNKNOWN);
    dispatcher.stop("");
  });

  describe("the address of a node", () => {
    const addr = ADDRESSES.w1!;

    it("stays with a connected node, even if another node connects from that address", async () => {
      const { dispatcher, refusals, connect, cases, stateOf } = await setup();
      const w1 = await connect("w1");
      const liar = await connect("liar", { addr }, addr);
      expect(liar.error?.message).to.match(/^addr: 192\.0\.2\.2 is the address of node w1 \(w1\)\./);
      expect(refusals.list()[0]!.reason).to.equal("a session from the address of another node");
      expect([cases(w1)[0], w1.error, stateOf("w1")]).to.deep.equal(["accepted", undefined, NodeState.NODE_READY]);
      dispatcher.stop("");
    });

    it("goes from a disconnected node only to a node that connects from that address", async () => {
      const { dispatcher, connect, cases, beat, stateOf, state } = await setup();
      (await connect("w1")).up.end();
      const early = await connect("liar", { addr });
      expect(early.error?.code).to.equal("conflict");
      const again = await connect("liar", { addr }, addr);
      expect(cases(again)[0]).to.equal("accepted");
      expect(state.get("node", "w1")!.status!.message).to.equal("its address 192.0.2.2 now belongs to node liar");
      again.up.end();
      for (let i = 0; i < 4; i++) await beat();
      expect(stateOf("liar")).to.equal(NodeState.NODE_DOWN);
      expect((await connect("w1", {}, "198.51.100.1")).error?.code).to.equal("conflict");
      expect(cases(await connect("w1"))[0]).to.equal("accepted");
      dispatcher.stop("");
    });

    it("may differ from the source address, until another node connects from it", async () => {
      const { dispatcher, connect, cases, stateOf } = await setup();
      const away = await connect("liar", { addr });
      expect(cases(away)[0]).to.equal("accepted");
      const w1 = await connect("w1");
      expect([cases(w1)[0], away.error?.code]).to.deep.equal(["accepted", "conflict"]);
      expect([stateOf("w1"), stateOf("liar")]).to.deep.equal([NodeState.NODE_READY, NodeState.NODE_DOWN]);
      expect((await connect("liar", { addr })).error?.code).to.equal("conflict");
      dispatcher.stop("");
    });

    it("stays with a node that may still reconnect to a new leader", async () => {
      const { dispatcher, connect, cases } = await setup();
      await connect("w1");
      dispatcher.stop("");
      dispatcher.start("m1");
      expect((await connect("liar", { addr }, addr)).error?.code).to.equal("conflict");
      expect(cases(await connect("w1"))[0]).to.equal("accepted");
      dispatcher.stop("");
    });

    it("goes to only one of two nodes that connect at the same time", async () => {
      const { clock, network, dispatcher, replicated, connect, cases } = await setup();
      await replicated.write((tx, ctx) => setNodeState(tx, ctx, "w1", NodeState.NODE_DOWN, "test"));
      network.isSlow = true;
      const both = await Promise.all([connect("w1"), connect("liar", { addr }, addr)]);
      for (let i = 0; i < 10; i++) await clock.pass(1);
      expect(both.map((session) => cases(session)[0])).to.deep.equal(["accepted", undefined]);
      dispatcher.stop("");
    });
  });

  it("are rate-limited for descriptions, across sessions, and the newest one is written in the end", async () => {
    const { clock, replicated, state, dispatcher, connect, beat } = await setup();
    let writes = 0;
    state.watch(({ events }) => {
      for (const { table, object } of events) if (table === "node" && object.id === "liar") writes++;
    });
    const described = (n: number) => ({ ...HONEST, hostname: "liar", kernel: `v${n}` });
    const kernel = () => state.get("node", "liar")!.description!.kernel;
    let liar = await connect("liar", { description: described(0) });
    for (let n = 1; n <= 3; n++) liar.up.push({ message: { $case: "description", value: described(n) } });
    await clock.pass(0);
    expect(kernel()).to.equal("v3");
    for (let n = 4; n <= 50; n++) {
      liar.up.push({ message: { $case: "description", value: described(n) } });
      if (n % 10 === 0) liar = await connect("liar", { description: described(n) });
    }
    await clock.pass(0);
    expect(writes).to.be.lessThan(10);
    expect(kernel()).to.not.equal("v50");
    for (let i = 0; i < 3; i++) await beat(liar);
    expect([kernel(), replicated.state.get("node", "liar")!.status!.state]).to.deep.equal([
      "v50",
      NodeState.NODE_READY,
    ]);
    dispatcher.stop("");
  });

  it("are confirmed for descriptions only when they are written", async () => {
    const { clock, state, dispatcher, connect, beat } = await setup();
    const liar = await connect("liar");
    for (let n = 1; n <= 9; n++)
      liar.up.push({ message: { $case: "description", value: { ...HONEST, hostname: "liar", kernel: `${n}` } } });
    const written = (): number => Number(state.get("node", "liar")!.description!.kernel);
    const confirmed = () =>
      liar.messages.flatMap(({ message }) => (message?.$case === "descriptionAck" ? [message.value.count] : [])).at(-1);
    await clock.pass(0);
    expect(confirmed()).to.equal(written()).and.be.below(9);
    await beat(liar);
    expect(confirmed()).to.equal(written()).and.equal(9);
    dispatcher.stop("");
  });

  it("are accepted from a node that opens one session after another, but with a delay", async () => {
    const { clock, connect, cases, dispatcher } = await setup();
    const sessions = await Promise.all(Array.from({ length: 200 }, () => connect("liar")));
    const accepted = () => sessions.filter((session) => cases(session).includes("accepted")).length;
    await clock.pass(0);
    const atOnce = accepted();
    expect(atOnce).to.be.within(20, 100);
    const other = await connect("w1");
    expect(cases(other)).to.include("accepted");
    await clock.pass(1_000);
    expect(accepted() - atOnce).to.be.within(1, 10);
    dispatcher.stop("");
  });

  describe("statuses", () => {
    const put = (it: Awaited<ReturnType<typeof setup>>, nodeId: string, count: number, bytes = 100) => {
      const ids = Array.from({ length: count }, (_, i) => `${nodeId}-${i}`);
      const env = { A: "x".repeat(bytes) };
      const task = { nodeId, spec: { container: { env } }, status: { state: TaskState.TASK_ASSIGNED } };
      const writes = ids.map((id) => it.replicated.write((tx) => tx.put("task", Task.fromPartial({ id, ...task }))));
      return Promise.all(writes).then(() => ids);
    };
    const failed = (ids: readonly string[]): TaskStatusUpdate[] =>
      ids.map((taskId) => ({
        taskId,
        status: TaskStatus.fromPartial({ state: TaskState.TASK_FAILED, error: "e".repeat(5_000) }),
        addresses: [],
      }));
    const isWritten = (it: Awaited<ReturnType<typeof setup>>, ids: readonly string[]) =>
      ids.every((id) => it.state.get("task", id)!.status!.state === TaskState.TASK_FAILED);

    it("are split into several commands if they are too large for one", async () => {
      const it = await setup();
      const [first, second] = [await put(it, "w1", 50), await put(it, "m1", 50)];
      const w1 = await it.connect("w1", { statuses: failed(first) });
      const m1 = await it.connect("m1");
      m1.up.push({ message: { $case: "statuses", value: { sequence: 1, updates: failed(second) } } });
      await it.clock.pass(50);
      expect([isWritten(it, first), isWritten(it, second)]).to.deep.equal([true, true]);
      expect([w1.error, m1.error]).to.deep.equal([undefined, undefined]);
      expect(it.cases(m1)).to.include("statusAck");
      it.dispatcher.stop("");
    });

    it("are ignored without processing if they are repeated, too many, or for tasks of other nodes", async () => {
      const it = await setup();
      const [[own], [other]] = [await put(it, "liar", 1), await put(it, "w1", 1)];
      const liar = await it.connect("liar");
      let reads = 0;
      const counted = (taskId: string): TaskStatusUpdate => ({
        taskId,
        addresses: [],
        get status() {
          reads++;
          return TaskStatus.fromPartial({ state: TaskState.TASK_FAILED });
        },
      });
      const updates = [other!, "gone", own!, own!].flatMap((id) => new Array(1_000).fill(counted(id)));
      updates.push(...new Array(10_000).fill(counted("gone")));
      liar.up.push({ message: { $case: "statuses", value: { sequence: 1, updates } } });
      await it.clock.pass(50);
      expect(reads).to.equal(1);
      expect([isWritten(it, [own!]), isWritten(it, [other!])]).to.deep.equal([true, false]);
      expect(it.refusals.list()[0]!.reason).to.equal("too many task statuses in one message");
      it.dispatcher.stop("");
    });

    it("are read more slowly if a node sends too many, without an effect on other nodes", async () => {
      const it = await setup();
      const [ids, [other]] = [await put(it, "liar", 10), await put(it, "w1", 1)];
      const [liar, w1] = [await it.connect("liar"), await it.connect("w1")];
      const running = (message: string) => TaskStatus.fromPartial({ state: TaskState.TASK_RUNNING, message });
      const report = ({ up }: typeof liar, sequence: number, taskIds: readonly string[], status: TaskStatus) => {
        const updates = taskIds.map((taskId) => ({ taskId, status, addresses: [] }));
        up.push({ message: { $case: "statuses", value: { sequence, updates } } });
      };
      for (let n = 1; n <= 1_000; n++) report(liar, n, ids, running(`${n} ${"m".repeat(1_000)}`));
      const last = () => Number.parseInt(it.state.get("task", ids[0]!)!.status!.message, 10);
      await it.clock.pass(1_000);
      const atOnce = last();
      expect(atOnce).to.be.within(200, 600);
      report(w1, 1, [other!], running("1"));
      await it.clock.pass(1_000);
      expect(it.state.get("task", other!)!.status!.message).to.equal("1");
      expect(last() - atOnce).to.be.within(10, 100);
      it.dispatcher.stop("");
    });

    it("end only the session that sent them if they can't be written", async () => {
      const it = await setup();
      const ids = await put(it, "w1", 3);
      const [huge] = await put(it, "liar", 1, MOST_BYTES - 500);
      const [w1, liar] = [await it.connect("w1"), await it.connect("liar")];
      liar.up.push({ message: { $case: "statuses", value: { sequence: 1, updates: failed([huge!]) } } });
      w1.up.push({ message: { $case: "statuses", value: { sequence: 1, updates: failed(ids) } } });
      await it.clock.pass(50);
      expect(liar.error?.code).to.equal("invalid");
      expect(it.cases(liar)).to.not.include("statusAck");
      expect([w1.error, isWritten(it, ids)]).to.deep.equal([undefined, true]);
      expect(it.cases(w1)).to.include("statusAck");
      it.dispatcher.stop("");
    });
  });
});
