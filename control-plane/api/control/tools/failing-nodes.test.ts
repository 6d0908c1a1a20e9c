import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { createQueue } from "#base/queue.ts";
import { CaptureStart } from "#proto/gen/tools.ts";
import { Task, TaskState } from "#proto/gen/types.ts";
import { streamCapture } from "./capture.ts";
import { streamTunnel } from "./tunnel.ts";

const RUNNING = TaskState.TASK_RUNNING;
const service = { id: "s", spec: { annotations: { name: "web" } } };
const tasks = [1, 2].map((n) =>
  Task.fromPartial({
    id: `t${n}`,
    name: `web.${n}`,
    serviceId: "s",
    nodeId: `n${n}`,
    desiredState: RUNNING,
    status: { state: RUNNING },
  }),
);
const state = {
  get: (table, id) => ({ service: [service], task: tasks })[table]?.find((object) => object.id === id),
  serviceByName: () => service,
  containersByName: () => [],
  tasksOfService: () => tasks,
  tasksOfNetwork: () => [],
  watch: () => () => {},
};

/** The first outputs of a call. `nodes`: what each node sends, or its error. */
const outputs = async (method: string, start: unknown, nodes: object, count: number) => {
  const broker = {
    async *follow(nodeId) {
      if (nodes[nodeId] instanceof Error) throw nodes[nodeId];
      for (const output of nodes[nodeId]) yield { frame: { $case: method, value: { output } } };
    },
  };
  const access = { state, read: async (from) => from(state), writeAlone: async () => {} };
  const options = { access, broker, log: { status: () => ({ members: [] }) }, clock: { after: () => () => {} } };
  const handlers = {
    capture: (inputs, call) => streamCapture(options, inputs, call),
    tunnel: (inputs, call) => streamTunnel(access, broker, inputs, call),
  };
  const inputs = createQueue();
  inputs.push({ input: { $case: "start", value: start } });
  const found = [];
  for await (const { output } of handlers[method](inputs, {
    peer: { nodeId: "n1" },
    signal: new AbortController().signal,
  }))
    if (found.push(output.value) === count) break;
  return found;
};

describe("tools on nodes that fail", () => {
  const start = CaptureStart.fromPartial({ target: "service:web" });
  const started = { $case: "started", value: {} };
  const packets = (taskId: string) => ({ $case: "packets", value: { taskId, task: "db.1", interfaceName: "eth0" } });
  const old = new TswarmError("unsupported", "upgrade the node");

  it("captures on the other nodes, and only their own tasks", async () => {
    expect(
      await outputs("capture", start, { n1: [started, packets("t2"), packets("t1")], n2: old }, 3),
    ).to.have.deep.members([
      { type: "service", id: "s", name: "web" },
      "the packets of node n2 are missing: upgrade the node",
      { taskId: "t1", task: "web.1", node: "n1", interfaceName: "eth0" },
    ]);
  });

  it("reports a wrong filter before other errors", async () => {
    const wrong = new TswarmError("invalid", "syntax error");
    expect(await outputs("capture", start, { n1: old, n2: wrong }, 1).catch((error) => error)).to.equal(wrong);
  });

  it("opens a tunnel to another task", async () => {
    expect(await outputs("tunnel", "web", { n1: [started], n2: old }, 1)).to.deep.equal([
      { task: "web.1", node: "n1" },
    ]);
  });
});
