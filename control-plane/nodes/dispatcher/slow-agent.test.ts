import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { createQueue } from "#base/queue.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { createDispatcher } from "#control-plane/nodes/dispatcher/dispatcher.ts";
import { createRefusals } from "#control-plane/nodes/identity/refusals.ts";
import { initCluster, registerNode } from "#control-plane/operations/index.ts";
import { createState } from "#control-plane/state/state.ts";
import { createMemoryLog } from "#control-plane/store/log/testing/memory-log.ts";
import { createReplicatedState } from "#control-plane/store/replicated-state.ts";
import { type AgentMessage, Assignments_Kind, type ManagerMessage } from "#proto/gen/dispatcher.ts";
import { ClusterSpec, NodeDescription, NodeRole, Task, TaskSpec, TaskState, TaskStatus } from "#proto/gen/types.ts";

describe("slow agents and a slow log", () => {
  /** Opens a session and reads its first message. */
  const setup = async () => {
    const clock = createManualClock();
    const replicated = createReplicatedState(createState(), clock, seededRandom(4));
    replicated.attach(createMemoryLog(replicated.machine));
    const none = Buffer.alloc(0);
    await replicated.write((tx, ctx) => {
      initCluster(tx, ctx, {
        id: "c1",
        spec: ClusterSpec.fromPartial({}),
        joinTokenWorker: "w",
        joinTokenManager: "m",
        caCertificatePem: none,
        caKeyPem: none,
      });
      registerNode(tx, ctx, { id: "w1", hostname: "w1", role: NodeRole.WORKER, addr: "192.0.2.1" });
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
    dispatcher.start();
    const up = createQueue<AgentMessage>();
    const start = { description: NodeDescription.fromPartial({ hostname: "w1" }), addr: "192.0.2.1", statuses: [] };
    up.push({ message: { $case: "start", value: start } });
    let resets = 0;
    const context = {
      peer: { nodeId: "w1", clusterId: "c1", role: "worker" } as const,
      address: "192.0.2.1:999",
      signal: new AbortController().signal,
      reset: () => resets++,
    };
    const down = dispatcher.handlers.session(up, context)[Symbol.asyncIterator]();
    const first = down.next();
    await clock.pass(0);
    expect((await first).value.message.$case).to.equal("accepted");
    const putTask = (id: string, change: Partial<Task> = {}) =>
      replicated.write((tx) =>
        tx.put("task", {
          ...(tx.get("task", id) ??
            Task.fromPartial({ id, name: id, nodeId: "w1", status: { state: TaskState.TASK_ASSIGNED } })),
          ...change,
        }),
      );
    /** Reads all waiting messages. */
    const read = async (): Promise<ManagerMessage["message"][]> => {
      up.end();
      const messages = [];
      for (let step = await down.next(); !step.done; step = await down.next()) messages.push(step.value.message);
      return messages;
    };
    return { clock, dispatcher, refusals, up, down, read, putTask, resets: () => resets };
  };

  it("keeps only one heartbeat response for an agent that does not read", async () => {
    const { up, read, clock, dispatcher } = await setup();
    for (let n = 0; n < 10_000; n++) up.push({ message: { $case: "heartbeat", value: {} } });
    await clock.pass(100);
    expect((await read()).map((message) => message?.$case)).to.deep.equal(["managers", "assignments", "heartbeatAck"]);
    dispatcher.stop("");
  });

  it("sends the newest state of each item in one message when the agent reads again", async () => {
    const { clock, down, read, putTask, dispatcher } = await setup();
    await down.next();
    const complete = (await down.next()).value.message.value;
    expect(complete).to.deep.include({ kind: Assignments_Kind.COMPLETE, appliesTo: 0, sequence: 1, remove: [] });
    for (let slot = 1; slot <= 100; slot++) {
      await putTask("a", { slot });
      await putTask("b", { slot });
      await clock.pass(20);
    }
    const changes = (await read()).flatMap((message) => (message?.$case === "assignments" ? [message.value] : []));
    expect(changes).to.have.length(1);
    expect(changes[0]).to.include({ kind: Assignments_Kind.INCREMENTAL, appliesTo: 1, sequence: 2 });
    expect(changes[0]!.put.map(({ item }) => item?.$case === "task" && [item.value.id, item.value.slot])).to.deep.equal(
      [
        ["a", 100],
        ["b", 100],
      ],
    );
    dispatcher.stop("");
  });

  it("ends the session of an agent with too much unread data, and resets the call if necessary", async () => {
    const { clock, down, putTask, refusals, resets, dispatcher } = await setup();
    const spec = TaskSpec.fromPartial({ container: { command: ["x".repeat(1 << 20)] } });
    for (let n = 0; n < 40; n++) {
      await putTask(`t${n}`, { spec });
      await clock.pass(20);
    }
    expect(refusals.list()).to.have.length(1);
    expect(refusals.list()[0]).to.include({ sender: "w1", address: "192.0.2.1:999", count: 1 });
    expect(resets()).to.equal(0);
    await clock.pass(1_000);
    expect(resets()).to.equal(1);
    const error = await down.next().catch((e: unknown) => e);
    expect(error)
      .to.have.property("message")
      .that.matches(/^the agent has not read 3\d MiB/);
    dispatcher.stop("");
  });

  it("stops reading statuses from the agent while the log is slow", async () => {
    const { clock, up, putTask, dispatcher } = await setup();
    const ids = Array.from({ length: 400 }, (_, i) => `t${i}`);
    for (const id of ids) await putTask(id);
    const status = TaskStatus.fromPartial({ state: TaskState.TASK_RUNNING, error: "x".repeat(700) });
    const updates = ids.map((taskId) => ({ taskId, status, addresses: [] }));
    for (let sequence = 1; sequence <= 10; sequence++)
      up.push({ message: { $case: "statuses", value: { sequence, updates } } });
    // The time for collecting statuses has not passed yet, so none are written.
    await clock.pass(0);
    expect(up.size).to.equal(7);
    await clock.pass(1_000);
    expect(up.size).to.equal(0);
    dispatcher.stop("");
  });
});
