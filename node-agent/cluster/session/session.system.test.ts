import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import { realClock } from "#base/node/system.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { createSkippingClock } from "#base/testing/skipping-clock.ts";
import { startTestManager, type TestManager } from "#control-plane/manager/testing/manager.ts";
import { registerNode, removeNode, resolveNode, updateNode } from "#control-plane/operations/index.ts";
import { dialManager } from "#node-agent/cluster/session/dial-manager.ts";
import type { SessionOptions } from "#node-agent/cluster/session/options.ts";
import { type Session, startSession } from "#node-agent/cluster/session/session.ts";
import { applyAssignments, emptyView, type View } from "#node-agent/cluster/session/view.ts";
import type { TaskStatusUpdate } from "#proto/gen/dispatcher.ts";
import {
  Network,
  NodeAvailability,
  NodeDescription,
  NodeRole,
  NodeSpec,
  NodeState,
  Service,
  Task,
  TaskState,
  TaskStatus,
} from "#proto/gen/types.ts";
import { openChannel } from "#proto/rpc/client.ts";
import { clientCredentials } from "#proto/rpc/security.ts";

const { TASK_ASSIGNED, TASK_COMPLETE, TASK_RUNNING, TASK_STARTING } = TaskState;

const until = async (what: string, done: () => boolean): Promise<void> => {
  for (let i = 0; !done(); i++) {
    if (i > 10_000) throw new Error(`timed out waiting for: ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
};

/**
 * A TCP proxy to `target` that can stop forwarding, like an unplugged cable: both connections stay open but are silent.
 */
const startCable = async (target: string) => {
  const sockets: Socket[] = [];
  let isCut = false;
  let connections = 0;
  const server = createServer((near) => {
    connections++;
    const far = connect(Number(target.split(":")[1]), "127.0.0.1");
    for (const socket of [near, far]) {
      sockets.push(socket);
      socket.on("error", () => {});
      socket.on("close", () => [near, far].forEach((s) => void s.destroy()));
    }
    near.on("data", (data) => isCut || far.write(data));
    far.on("data", (data) => isCut || near.write(data));
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  return {
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    connections: () => connections,
    cut: () => void (isCut = true),
    mend() {
      isCut = false;
      for (const socket of sockets.splice(0)) socket.destroy();
    },
    close() {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
};

describe("session with a manager", () => {
  let manager: TestManager;
  const sessions: Session[] = [];
  beforeEach(async () => {
    manager = await startTestManager();
  });
  afterEach(() => {
    for (const session of sessions.splice(0)) session.stop();
    manager.close();
  });

  const open = async (more: Partial<SessionOptions> = {}) => {
    const credentials = clientCredentials(await manager.identity("w1", "worker"));
    const seen = { view: emptyView as View, accepted: 0, completes: 0, removed: "", availability: 0 };
    const session = startSession({
      clock: realClock,
      random: seededRandom(2),
      logger: silentLogger,
      addr: "192.0.2.2",
      managers: () => [manager.address],
      dial: (address) => openChannel(address, credentials),
      description: async () => NodeDescription.fromPartial({ hostname: "beta" }),
      statuses: () => [],
      onAccepted: () => void seen.accepted++,
      onAssignments(message) {
        if (message.appliesTo === 0) seen.completes++;
        seen.view = applyAssignments(seen.view, message);
      },
      onManagers: ({ node }) => void (seen.availability = node?.availability ?? 0),
      onStream: () => {},
      onRemoved: (reason) => void (seen.removed = reason),
      ...more,
    });
    sessions.push(session);
    return { session, seen };
  };

  it("sends a description that has changed while the stream was being opened", async () => {
    let componentErrors = ["address: it is gone"];
    const { session } = await open({
      description: async () => NodeDescription.fromPartial({ hostname: "racing", componentErrors }),
    });
    componentErrors = [];
    await session.describe();
    const stored = () => manager.replicated.state.get("node", "w1")?.description;
    await until(
      "the node has recovered",
      () => stored()?.hostname === "racing" && stored()?.componentErrors.length === 0,
    );
  });

  const status = (taskId: string, state: TaskState): TaskStatusUpdate => ({
    taskId,
    status: TaskStatus.fromPartial({ state }),
    addresses: [],
  });
  const assign = (...ids: string[]) =>
    manager.replicated.write((tx) => {
      for (const id of ids)
        tx.put(
          "task",
          Task.fromPartial({ id, nodeId: "w1", desiredState: TASK_RUNNING, status: { state: TASK_ASSIGNED } }),
        );
    });
  const stateOf = (id: string) => manager.replicated.state.get("task", id)?.status?.state;
  /** Sets the period of heartbeats. With a short one, a busy machine can end sessions. */
  const setPeriod = (heartbeatMs: number) =>
    manager.replicated.write((tx) => {
      const cluster = tx.cluster()!;
      tx.put("cluster", { ...cluster, spec: { ...cluster.spec!, heartbeatMs } });
    });

  it("delivers assignments and statuses without a gap", async () => {
    const { session, seen } = await open();
    await until("accepted", () => seen.accepted === 1);
    expect(manager.replicated.state.get("node", "w1")?.status).to.include({
      state: NodeState.NODE_READY,
      addr: "192.0.2.2",
    });
    for (let i = 0; i < 20; i++) await assign(`t${i}`);
    await until("all assigned", () => seen.view.tasks.size === 20);
    expect(seen.completes).to.equal(1);
    for (let i = 0; i < 20; i++) session.report(status(`t${i}`, TASK_STARTING));
    for (let i = 0; i < 20; i++) session.report(status(`t${i}`, TASK_RUNNING));
    await until("all running", () => [...Array(20).keys()].every((i) => stateOf(`t${i}`) === TASK_RUNNING));
    await manager.replicated.write((tx) => tx.delete("task", "t3"));
    await until("gone", () => !seen.view.tasks.has("t3"));
  });

  it("marks a node that leaves as down immediately, so that it can be removed and its name reused", async () => {
    const { session, seen } = await open();
    await until("accepted", () => seen.accepted === 1);
    // The limit is longer than the test may take, so only the leader's answer can end this.
    await session.leave(600_000);
    const { state, write } = manager.replicated;
    const { status, description } = state.get("node", "w1")!;
    expect([status?.state, status?.message]).to.deep.equal([NodeState.NODE_DOWN, "has left the cluster"]);
    expect([description?.hostname, seen.removed]).to.deep.equal(["beta", ""]);
    const again = { id: "w2", hostname: "beta", role: NodeRole.WORKER, addr: "192.0.2.77" };
    await write((tx, ctx) => registerNode(tx, ctx, again));
    expect(resolveNode(state, "beta").id).to.equal("w2");
    await write((tx, ctx) => removeNode(tx, ctx, { ref: "w1", force: false, members: [] }));
  });

  it("reports in the next session that the node leaves, if the connection was interrupted", async () => {
    const { session, seen } = await open();
    await until("accepted", () => seen.accepted === 1);
    manager.dispatcher.stop("");
    await until("cut off", () => session.leader() === undefined);
    const left = session.leave(600_000);
    manager.dispatcher.start();
    await left;
    expect(manager.replicated.state.get("node", "w1")!.status!.message).to.equal("has left the cluster");
  });

  it("leaves after a limited time if the leader does not answer", async () => {
    const cable = await startCable(manager.address);
    const credentials = clientCredentials(await manager.identity("w1", "worker"));
    const { session, seen } = await open({ dial: () => openChannel(cable.address, credentials) });
    await until("accepted", () => seen.accepted === 1);
    cable.cut();
    await session.leave(20);
    expect(session.leader()).to.equal(undefined);
    cable.close();
  });

  it("reports a task as drained only after the node has applied the removal of its backend", async () => {
    const confirm: (() => void)[] = [];
    const { session, seen } = await open({
      onAssignments(message, applied) {
        seen.view = applyAssignments(seen.view, message);
        confirm.push(applied);
      },
    });
    const attachments = [{ networkId: "net", ipv4: "10.0.0.2/24" }];
    await manager.replicated.write((tx) => {
      tx.put("network", Network.fromPartial({ id: "net", spec: { driver: "overlay" } }));
      tx.put("service", Service.fromPartial({ id: "s", spec: { task: { networks: [{ target: "net" }] } } }));
      const status = { state: TASK_RUNNING };
      const task = { id: "t1", serviceId: "s", nodeId: "w1", desiredState: TASK_RUNNING, status, attachments };
      tx.put("task", Task.fromPartial(task));
    });
    const backends = () => seen.view.services.get("service/net/s")?.backends.length;
    await until("a backend", () => backends() === 1);
    const early = confirm.at(-1)!;
    await manager.replicated.write((tx) =>
      tx.put("task", { ...tx.get("task", "t1")!, desiredState: TaskState.TASK_SHUTDOWN }),
    );
    await until("no backend", () => backends() === 0);
    early();
    // Messages arrive in order. So if the early confirmation had an effect, it is visible once t2 has arrived.
    await assign("t2");
    await until("t2", () => seen.view.tasks.has("t2"));
    expect(seen.view.drained.size).to.equal(0);
    manager.dispatcher.stop("");
    await until("cut off", () => session.leader() === undefined);
    const late = confirm.at(-1)!;
    manager.dispatcher.start();
    await until("a new session", () => confirm.at(-1) !== late && session.leader() !== undefined);
    late();
    await assign("t3");
    await until("t3", () => seen.view.tasks.has("t3"));
    expect(seen.view.drained.size).to.equal(0);
    confirm.at(-1)!();
    await until("drained", () => seen.view.drained.has("t1"));
  });

  it("delivers statuses from a time without a leader in the next session", async () => {
    const known = new Map<string, TaskStatusUpdate>();
    const { session, seen } = await open({ statuses: () => [...known.values()] });
    await assign("t1", "t2");
    await until("assigned", () => seen.view.tasks.size === 2);
    manager.dispatcher.stop("");
    await until("cut off", () => session.leader() === undefined);
    const report = (update: TaskStatusUpdate) => {
      known.set(update.taskId, update);
      session.report(update);
    };
    report(status("t1", TASK_RUNNING));
    report(status("t1", TASK_COMPLETE));
    manager.dispatcher.start();
    await until("reported", () => stateOf("t1") === TASK_COMPLETE);
    report(status("t2", TASK_RUNNING));
    await until("reported", () => stateOf("t2") === TASK_RUNNING);
    await until("complete views", () => seen.completes === seen.accepted);
  });

  it("delivers more statuses than fit into one message, at its beginning and later", async () => {
    const ids = Array.from({ length: 60 }, (_, n) => `t${n}`);
    await assign(...ids);
    const long = (taskId: string, state: TaskState): TaskStatusUpdate => ({
      taskId,
      status: TaskStatus.fromPartial({ state, error: "x".repeat(100_000) }),
      addresses: [],
    });
    const { session } = await open({ statuses: () => ids.map((id) => long(id, TASK_STARTING)) });
    await until("all starting", () => ids.every((id) => stateOf(id) === TASK_STARTING));
    for (const id of ids) session.report(long(id, TASK_RUNNING));
    await until("all running", () => ids.every((id) => stateOf(id) === TASK_RUNNING));
  });

  it("repeats statuses that the leader could not store", async () => {
    const { session, seen } = await open({ statuses: () => [status("t1", TASK_RUNNING)] });
    await until("accepted", () => seen.accepted === 1);
    await assign("t1");
    await until("assigned", () => seen.view.tasks.size === 1);
    manager.log.failNext("before", new TswarmError("unavailable", "no quorum"));
    session.report(status("t1", TASK_RUNNING));
    await until("again", () => stateOf("t1") === TASK_RUNNING);
    await until("a second session", () => seen.accepted === 2);
  });

  it("restarts after a missing message", async () => {
    let dropped = false;
    let view: View = emptyView;
    const { seen } = await open({
      onAssignments(message) {
        if (message.appliesTo === 1 && !dropped) {
          dropped = true;
          return;
        }
        view = applyAssignments(view, message);
      },
    });
    await until("accepted", () => seen.accepted === 1);
    await assign("t1");
    await until("dropped", () => dropped);
    await assign("t2");
    await until("both", () => view.tasks.size === 2);
    expect(seen.accepted).to.equal(2);
  });

  it("is replaced by a newer session of the same node", async () => {
    const first = await open();
    await until("accepted", () => first.seen.accepted === 1);
    first.session.stop();
    const second = await open();
    await until("accepted", () => second.seen.accepted === 1);
    await assign("t1");
    await until("assigned", () => second.seen.view.tasks.size === 1);
    expect(first.seen.view.tasks.size).to.equal(0);
  });

  it("informs the node about its availability and its removal", async () => {
    const { session, seen } = await open();
    await until("accepted", () => seen.accepted === 1);
    await manager.replicated.write((tx, ctx) => {
      const { meta, spec } = tx.get("node", "w1")!;
      const next = NodeSpec.fromPartial({ ...spec, availability: NodeAvailability.DRAIN });
      updateNode(tx, ctx, { id: "w1", version: meta!.version, spec: next });
    });
    await until("drained", () => seen.availability === NodeAvailability.DRAIN);
    await manager.replicated.write((tx, ctx) => removeNode(tx, ctx, { ref: "w1", force: true, members: [] }));
    await until("removed", () => seen.removed !== "");
    expect(session.leader()).to.equal(undefined);
    const { accepted } = seen;
    await new Promise((resolve) => setTimeout(resolve, 400));
    expect(seen.accepted).to.equal(accepted);
    expect(manager.replicated.state.get("node", "w1")).to.equal(undefined);
  });

  it("marks a node without heartbeats as down, and as ready again with the next session", async () => {
    await setPeriod(300);
    const { session, seen } = await open();
    await until("accepted", () => seen.accepted === 1);
    session.stop();
    const state = () => manager.replicated.state.get("node", "w1")?.status?.state;
    await until("down", () => state() === NodeState.NODE_DOWN);
    await open();
    await until("up", () => state() === NodeState.NODE_READY);
  });

  it("follows a change of the heartbeat period, and is never taken for lost meanwhile", async () => {
    await setPeriod(4_000);
    const { session, seen } = await open();
    await until("accepted", () => seen.accepted === 1);
    const wentDown = Promise.withResolvers<void>();
    const unwatch = manager.replicated.state.watch(({ events }) => {
      for (const event of events)
        if (event.table === "node" && event.object.id === "w1" && event.object.status?.state === NodeState.NODE_DOWN)
          wentDown.resolve();
    });
    await setPeriod(1_000);
    const outcome = await Promise.race([
      wentDown.promise.then(() => "down"),
      new Promise((resolve) => setTimeout(resolve, 6_000, "up")),
    ]);
    expect(outcome).to.equal("up");
    // The agent has the short period by now, so the manager notices its loss quickly.
    session.stop();
    await until("down", () => manager.replicated.state.get("node", "w1")?.status?.state === NodeState.NODE_DOWN);
    unwatch();
  });

  it("leaves a manager that no longer responds, and connects to another one first", async () => {
    await setPeriod(300);
    const cable = await startCable(manager.address);
    const dialed: string[] = [];
    try {
      const credentials = clientCredentials(await manager.identity("w1", "worker"));
      const { seen } = await open({
        // Without the preference for the other one, the silent manager would be next.
        managers: () => (dialed.length === 0 ? [cable.address] : [manager.address, cable.address]),
        dial(address) {
          dialed.push(address);
          return openChannel(address, credentials);
        },
      });
      await until("accepted", () => seen.accepted === 1);
      expect(dialed).to.deep.equal([cable.address]);
      cable.cut();
      await until("accepted by the other", () => seen.accepted === 2);
      expect(dialed).to.deep.equal([cable.address, manager.address]);
    } finally {
      cable.close();
    }
  });

  it("tries a silent manager again if there is no other", async () => {
    await setPeriod(300);
    const cable = await startCable(manager.address);
    try {
      const { seen } = await open({ managers: () => [cable.address] });
      await until("accepted", () => seen.accepted === 1);
      cable.cut();
      await until("tried again", () => cable.connections() > 1);
      cable.mend();
      await until("accepted again", () => seen.accepted === 2);
    } finally {
      cable.close();
    }
  });

  it("does not count the time for its own description as the manager's silence", async () => {
    const clock = createSkippingClock();
    const description = async () => {
      clock.skip(6_000);
      return NodeDescription.fromPartial({ hostname: "beta" });
    };
    const { seen } = await open({ clock, description });
    await until("accepted", () => seen.accepted === 1);
  });

  it("gets a session with the only manager, although each attempt takes the agent 20 s", async () => {
    const clock = createSkippingClock();
    const credentials = clientCredentials(await manager.identity("w1", "worker"));
    let attempts = 0;
    const dial = (address, onConnected) =>
      dialManager(address, credentials, () => {
        attempts++;
        onConnected();
        setImmediate(() => clock.skip(20_000));
      });
    const { seen } = await open({ clock, dial });
    await until("accepted", () => seen.accepted === 1 || attempts > 2);
    expect([seen.accepted, attempts]).to.deep.equal([1, 2]);
  });

  it("tries the next manager if one does not answer", async () => {
    const { seen } = await open({ managers: () => ["127.0.0.1:1", manager.address] });
    await until("accepted", () => seen.accepted === 1);
  });
});
