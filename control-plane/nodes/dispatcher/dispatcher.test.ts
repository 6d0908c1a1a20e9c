import { expect } from "chai";
import type { TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import { createQueue } from "#base/queue.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { createDispatcher } from "#control-plane/nodes/dispatcher/dispatcher.ts";
import { createRefusals } from "#control-plane/nodes/identity/refusals.ts";
import { applyNodeSession, initCluster, registerNode, setNodeState } from "#control-plane/operations/index.ts";
import { createState } from "#control-plane/state/state.ts";
import { createMemoryLog } from "#control-plane/store/log/testing/memory-log.ts";
import { createReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { AgentMessage, ManagerMessage } from "#proto/gen/dispatcher.ts";
import { ClusterSpec, NodeDescription, NodeRole, NodeState, Task, TaskState } from "#proto/gen/types.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

const HEARTBEAT_MS = 1_000;
const NODES = ["m1", "m2", "w1"];
const addressOf = (nodeId: string): string => `192.0.2.${NODES.indexOf(nodeId) + 1}`;

describe("sessions of nodes", () => {
  const setup = async () => {
    const clock = createManualClock();
    const random = seededRandom(4);
    const replicated = createReplicatedState(createState(), clock, random);
    const log = createMemoryLog(replicated.machine);
    replicated.attach(log);
    const none = Buffer.alloc(0);
    await replicated.write((tx, ctx) => {
      initCluster(tx, ctx, {
        id: "c1",
        spec: ClusterSpec.fromPartial({ heartbeatMs: HEARTBEAT_MS }),
        caCertificatePem: none,
        caKeyPem: none,
        joinTokenWorker: "w",
        joinTokenManager: "m",
      });
      for (const id of NODES) {
        const role = id === "w1" ? NodeRole.WORKER : NodeRole.MANAGER;
        registerNode(tx, ctx, { id, hostname: id, role, addr: addressOf(id) });
        applyNodeSession(tx, ctx, id, { description: NodeDescription.fromPartial({ hostname: id }), addr: "" });
      }
    });
    const dispatcher = createDispatcher({
      replicated,
      clock,
      logger: silentLogger,
      newId: String,
      managers: () => [],
      leaderAddr: () => "",
      refusals: createRefusals(clock, silentLogger),
    });
    const down = () => NODES.filter((id) => replicated.state.get("node", id)?.status?.state === NodeState.NODE_DOWN);
    /** Opens a session and collects its messages. `error` is set when it has ended. */
    const connect = (nodeId: string, from = "192.0.2.9:1", addr = addressOf(nodeId), formerSessionId?: string) => {
      const up = createQueue<AgentMessage>();
      const description = NodeDescription.fromPartial({ hostname: nodeId });
      const start = { description, addr, statuses: [], formerSessionId };
      up.push({ message: { $case: "start", value: start } });
      const peer = { nodeId, clusterId: "c1", role: "worker" } as const;
      const abort = new AbortController();
      const context = { peer, address: from, signal: abort.signal, reset: () => {} } as unknown as RpcContext;
      const seen = { up, messages: [] as ManagerMessage[], error: undefined as TswarmError | undefined };
      void (async () => {
        await dispatcher.ready();
        for await (const message of dispatcher.handlers.session(up, context)) seen.messages.push(message);
      })().catch((error) => {
        seen.error = error;
      });
      return seen;
    };
    return { clock, dispatcher, down, replicated, log, connect };
  };

  it("make a node ready again that was being marked as down", async () => {
    const { clock, dispatcher, down, replicated, connect } = await setup();
    dispatcher.start("m2");
    const { messages } = connect("w1");
    await clock.pass(100);
    expect(messages[0]?.message?.$case).to.equal("accepted");
    // The missed heartbeats were noticed before the session began, but are committed after that.
    await replicated.write((tx, ctx) => setNodeState(tx, ctx, "w1", NodeState.NODE_DOWN, "no heartbeat"));
    await clock.pass(100);
    expect(down()).to.deep.equal([]);
    dispatcher.stop("");
  });

  it("begin only when the manager knows that it still leads", async () => {
    const { clock, dispatcher, log, connect } = await setup();
    dispatcher.start("m2");
    log.refuse(1);
    // Otherwise a former leader would take a newer node for a removed one.
    const refused = connect("w1");
    await clock.pass(100);
    expect(refused.error).to.have.property("code", "unavailable");
    expect(refused.messages).to.deep.equal([]);
    const { messages } = connect("w1");
    await clock.pass(100);
    expect(messages[0]?.message?.$case).to.equal("accepted");
    dispatcher.stop("");
  });

  it("are refused for a copy of a node's disk while the node is connected", async () => {
    const { clock, dispatcher, connect } = await setup();
    dispatcher.start("m2");
    const original = connect("w1");
    await clock.pass(100);
    const copy = connect("w1", "192.0.2.77:1");
    await clock.pass(100);
    expect(copy.error).to.have.property("code", "conflict");
    expect(original.error).to.equal(undefined);
    // The same host may reconnect from another port.
    const again = connect("w1", "192.0.2.9:2");
    await clock.pass(100);
    expect(again.messages[0]?.message?.$case).to.equal("accepted");
    // After three periods without a heartbeat the node may connect from another address.
    await clock.pass(4 * HEARTBEAT_MS);
    const moved = connect("w1", "192.0.2.77:1");
    await clock.pass(100);
    expect(moved.messages[0]?.message?.$case).to.equal("accepted");
    dispatcher.stop("");
  });

  it("are continued from another address by the agent that has opened them", async () => {
    const { clock, dispatcher, connect } = await setup();
    dispatcher.start("m2");
    const original = connect("w1");
    await clock.pass(100);
    const first = original.messages[0]?.message;
    const sessionId = first?.$case === "accepted" ? first.value.sessionId : "";
    const copy = connect("w1", "192.0.2.77:1", "192.0.2.77", "another");
    const moved = connect("w1", "192.0.2.78:1", "192.0.2.78", sessionId);
    await clock.pass(100);
    expect(copy.error).to.have.property("code", "conflict");
    expect(moved.messages[0]?.message?.$case).to.equal("accepted");
    dispatcher.stop("");
  });

  it("give the address of a node that is down to a new node on the same host", async () => {
    const { clock, dispatcher, replicated, connect } = await setup();
    dispatcher.start("m2");
    const address = addressOf("w1");
    await replicated.write((tx, ctx) =>
      registerNode(tx, ctx, { id: "anew", hostname: "w1", role: NodeRole.WORKER, addr: address }),
    );
    const early = connect("anew", `${address}:1`, address);
    await clock.pass(100);
    expect(early.error).to.have.property("code", "conflict");
    await clock.pass(4 * HEARTBEAT_MS);
    const late = connect("anew", `${address}:2`, address);
    await clock.pass(100);
    expect(late.messages[0]?.message?.$case).to.equal("accepted");
    dispatcher.stop("");
  });

  it("fail with a temporary error on a manager that may no longer be the leader", async () => {
    const { clock, dispatcher, log, connect } = await setup();
    dispatcher.start("m2");
    for (const nodeId of ["w1", "joined-elsewhere"]) {
      log.refuse(1);
      const seen = connect(nodeId);
      await clock.pass(100);
      expect(seen.messages).to.deep.equal([]);
      expect(seen.error?.code, nodeId).to.equal("unavailable");
    }
    dispatcher.stop("");
  });

  it("are expected by a new leader, which marks missing nodes as down, the former leader's first", async () => {
    const { clock, dispatcher, down } = await setup();
    dispatcher.start("m2");
    await clock.pass(2 * HEARTBEAT_MS - 1);
    expect(down()).to.deep.equal([]);
    await clock.pass(1);
    expect(down()).to.deep.equal(["m2"]);
    await clock.pass(HEARTBEAT_MS);
    expect(down()).to.deep.equal(NODES);
  });

  it("are awaited by a new leader until they connect", async () => {
    const { clock, dispatcher, connect } = await setup();
    dispatcher.start(undefined);
    connect("w1");
    await clock.pass(HEARTBEAT_MS);
    expect(dispatcher.awaitedNodes()).to.have.members(NODES.filter((id) => id !== "w1"));
  });

  for (const hanging of ["barrier", "write"] as const)
    it(`are not missed while they wait for a ${hanging} that hangs`, async () => {
      const { clock, dispatcher, down, replicated, connect } = await setup();
      dispatcher.start("m2");
      const disk = Promise.withResolvers<void>();
      const original = replicated[hanging] as (...args: unknown[]) => Promise<unknown>;
      Object.assign(replicated, { [hanging]: (...args: unknown[]) => disk.promise.then(() => original(...args)) });
      const changes: string[][] = [];
      replicated.state.watch(() => void changes.push(down()));
      connect("w1");
      await clock.pass(20 * HEARTBEAT_MS);
      disk.resolve();
      await clock.pass(HEARTBEAT_MS);
      expect(changes.flat()).to.deep.equal([]);
      await clock.pass(3 * HEARTBEAT_MS);
      expect(down()).to.deep.equal(NODES);
    });

  it("are expected for longer if there was no leader before", async () => {
    const { clock, dispatcher, down } = await setup();
    dispatcher.start(undefined);
    await clock.pass(6 * HEARTBEAT_MS - 1);
    expect(down()).to.deep.equal([]);
    await clock.pass(1);
    expect(down()).to.deep.equal(NODES);
  });

  it("are not expected by a manager that is no longer the leader", async () => {
    const { clock, dispatcher, down } = await setup();
    dispatcher.start("m2");
    await clock.pass(HEARTBEAT_MS);
    dispatcher.stop("");
    await clock.pass(10 * HEARTBEAT_MS);
    expect(down()).to.deep.equal([]);
  });

  it("let callers wait until a node has applied all changes", async () => {
    const { clock, dispatcher, replicated, connect } = await setup();
    dispatcher.start("m2");
    const settled = async (promise: Promise<boolean>): Promise<string> => {
      let outcome = "waiting";
      void promise.then((isApplied) => {
        outcome = isApplied ? "applied" : "not applied";
      });
      await clock.pass(0);
      return outcome;
    };
    expect(await settled(dispatcher.caughtUp("w1", 1_000))).to.equal("not applied");
    const { up, messages } = connect("w1");
    const sequences = () =>
      messages.flatMap(({ message }) => (message?.$case === "assignments" ? [message.value.sequence] : []));
    const applied = (sequence: number) => up.push({ message: { $case: "applied", value: { sequence } } });
    while (sequences().length === 0) await clock.pass(0);
    const first = dispatcher.caughtUp("w1", 1_000);
    expect(await settled(first)).to.equal("waiting");
    applied(1);
    expect(await settled(first)).to.equal("applied");
    await replicated.write((tx) =>
      tx.put("task", Task.fromPartial({ id: "t", nodeId: "w1", status: { state: TaskState.TASK_ASSIGNED } })),
    );
    const second = dispatcher.caughtUp("w1", 1_000);
    await clock.pass(100);
    expect(sequences()).to.deep.equal([1, 2]);
    expect(await settled(second)).to.equal("waiting");
    applied(2);
    expect(await settled(second)).to.equal("applied");
    await replicated.write((tx) => tx.delete("task", "t"));
    const third = dispatcher.caughtUp("w1", 1_000);
    expect(await settled(third)).to.equal("waiting");
    await clock.pass(1_000);
    expect(await settled(third)).to.equal("not applied");
    dispatcher.stop("");
  });
});
