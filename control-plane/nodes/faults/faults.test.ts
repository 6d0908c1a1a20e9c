import assert from "node:assert/strict";
import { setImmediate as turn } from "node:timers/promises";
import { TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { faultHandlers } from "#control-plane/api/control/handlers/faults.ts";
import { createStateAccess } from "#control-plane/api/control/handlers/state-access.ts";
import { createNodeViews } from "#control-plane/nodes/view/node-views.ts";
import { createState } from "#control-plane/state/state.ts";
import { faultsOnlyIn } from "#control-plane/store/events/fault-changes.ts";
import { createMemoryLog } from "#control-plane/store/log/testing/memory-log.ts";
import { createReplicatedState } from "#control-plane/store/replicated-state.ts";
import { AddFaultRequest } from "#proto/gen/fault.ts";
import { Cluster, Network, Node, NodeState, Service, Task, TaskState } from "#proto/gen/types.ts";
import { MAX_FAULTS } from "#specs/network/fault.ts";
import { createFaultExpiry } from "./expiry.ts";

const call = { signal: new AbortController().signal };
const container = (id, networkId, ipv4 = "") =>
  Task.fromPartial({
    id,
    name: id,
    nodeId: "n1",
    spec: {},
    desiredState: TaskState.TASK_RUNNING,
    status: { state: TaskState.TASK_RUNNING },
    attachments: [{ networkId, ipv4 }],
  });

const start = async () => {
  const clock = createManualClock();
  const replicated = createReplicatedState(createState(), clock, seededRandom(1));
  const log = createMemoryLog(replicated.machine);
  replicated.attach(log);
  await replicated.write((tx) => {
    tx.put("cluster", Cluster.fromPartial({ id: "c" }));
    const description = { hostname: "one", capabilities: { netem: "unknown" } };
    tx.put(
      "node",
      Node.fromPartial({ id: "n1", description, status: { state: NodeState.NODE_READY, addr: "192.0.2.1" } }),
    );
    for (const id of ["overlay", "bridge", "host", "none"]) {
      tx.put("network", Network.fromPartial({ id, spec: { driver: id, annotations: { name: id } } }));
      tx.put("task", container(`on-${id}`, id));
    }
  });
  const agent = { error: "" };
  const broker = {
    async *follow() {
      if (agent.error) throw new TswarmError("unsupported", agent.error);
      yield { frame: { $case: "done" } };
    },
  };
  // This manager's wall clock is an hour behind that of the commands.
  const expiry = createFaultExpiry({
    replicated,
    clock: { ...clock, now: () => clock.now() - 3.6e6 },
    logger: silentLogger,
  });
  const api = faultHandlers(
    createStateAccess(replicated, log),
    { broker, faultRemainingMs: expiry.remainingMs },
    clock,
  );
  const usual = { from: { taskId: "on-overlay" }, to: { nodeId: "n1" }, lossPpm: 50_000, durationMs: 60_000 };
  const add = (spec = {}, id = "a".repeat(12)) =>
    api.addFault(AddFaultRequest.fromPartial({ id, spec: { ...usual, ...spec } }), call);
  const left = async () => (await api.listFaults()).faults.map(({ remainingMs }) => remainingMs);
  return { clock, replicated, state: replicated.state, agent, expiry, api, add, left };
};

describe("injected faults on the managers", () => {
  it("get no more time from a repeated request, or from a new leader whose clock is behind", async () => {
    const { clock, state, expiry, add, left } = await start();
    await add();
    assert.equal(faultsOnlyIn(state.cluster(), undefined)[0].reason, "5% loss from on-overlay to one");
    await clock.pass(40_000);
    expiry.start();
    await add();
    assert.deepEqual(await left(), [20_000]);
    await clock.pass(20_000);
    for (let i = 0; i < 100 && state.cluster().injected; i++) await turn();
    assert.equal(state.cluster().injected, undefined);
  });

  /** Records the addresses of the ends that n1 and n2 get, and the removals. */
  const record = ({ state, expiry }, end = "peers") => {
    const views = createNodeViews(state, expiry.remainingMs);
    const sent = { n1: [], n2: [] };
    for (const nodeId of Object.keys(sent)) views.subscribe(nodeId);
    state.watch((batch) => {
      for (const [nodeId, { put, remove }] of views.update(batch).nodes) {
        const faults = put.filter(({ item }) => item.$case === "fault");
        sent[nodeId].push(...faults.map(({ item }) => item.value[end].map(({ address }) => address).join()), ...remove);
      }
    });
    return sent;
  };

  it("reach only the nodes at their ends again when their target has a new address, and not for other changes", async () => {
    const { replicated, state, expiry, api, add } = await start();
    const sent = record({ state, expiry });
    await add();
    await replicated.write((tx) => tx.put("task", container("new", "overlay", "10.0.0.5/24")));
    await replicated.write((tx) => tx.put("task", { ...tx.get("task", "new"), name: "renamed" }));
    await api.removeFault({ id: "aa" }, call);
    assert.deepEqual(sent.n1, ["192.0.2.1", "10.0.0.5,192.0.2.1", "fault/aaaaaaaaaaaa"]);
    assert.deepEqual(sent.n2, ["192.0.2.1", "fault/aaaaaaaaaaaa"]);
  });

  it("reach a node with its first task at an end, even if that has no address yet", async () => {
    const { replicated, state, expiry, add } = await start();
    const replica = (nodeId) => ({ ...container(`web-${nodeId}`, "overlay"), serviceId: "web", nodeId });
    await replicated.write((tx) => {
      tx.put("service", Service.fromPartial({ id: "web", spec: { annotations: { name: "web" } } }));
      tx.put("task", replica("n1"));
    });
    const sent = record({ state, expiry });
    await add({ from: { serviceId: "web" } });
    await replicated.write((tx) => tx.put("task", container("new", "overlay", "10.0.0.5/24")));
    await replicated.write((tx) => tx.put("task", replica("n2")));
    for (const got of [sent.n1, sent.n2]) assert.deepEqual(got, ["192.0.2.1", "10.0.0.5,192.0.2.1"]);
  });

  it("reach all nodes again if their target is a subnet", async () => {
    const { replicated, state, expiry, add } = await start();
    const sent = record({ state, expiry }, "senders");
    await add({ to: { prefix: "10.0.0.0/24" } });
    const { attachments } = container("", "overlay", "10.0.0.5/24");
    await replicated.write((tx) => tx.put("task", { ...tx.get("task", "on-overlay"), attachments }));
    assert.deepEqual(sent.n2, ["", "10.0.0.5"]);
  });

  it("are refused with the reason, and leave nothing", async () => {
    const { agent, add, left } = await start();
    await assert.rejects(add({ delayMs: 80 }), /the kernel of one has no netem/);
    await assert.rejects(add({ from: { taskId: "on-host" } }), /is on the network host/);
    await assert.rejects(add({ to: { taskId: "on-none" } }), /has no network/);
    await assert.rejects(add({ to: { taskId: "on-bridge" } }), /no common network/);
    await assert.rejects(add({ to: { taskId: "on-overlay" } }), /to itself/);
    await assert.rejects(add({ from: {} }), /from: there is no such/);
    await assert.rejects(add({ to: { prefix: "}" } }), /to: there is no such/);
    await assert.rejects(add({ durationMs: 0 }), /out of range/);
    await assert.rejects(add({}, "a b"), /not the id/);
    agent.error = "no ifb";
    await assert.rejects(add(), /taken back, because one reports "no ifb"/);
    assert.deepEqual(await left(), []);
  });

  it("are limited in number, and a removal says what it could not do", async () => {
    const { agent, api, add } = await start();
    for (let i = 0; i < MAX_FAULTS; i++) await add({}, String(i).padStart(12, "0"));
    await assert.rejects(add(), /can have 32 faults/);
    await assert.rejects(api.removeFault({ id: "0" }, call), /several ids/);
    await assert.rejects(api.removeFault({ id: "" }, call), /there is no fault/);
    agent.error = "busy";
    await assert.rejects(api.removeFault({ id: "0".repeat(12) }, call), /was removed, but one .* in 1m at the latest/);
  });
});
