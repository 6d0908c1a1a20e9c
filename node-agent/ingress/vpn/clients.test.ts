import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { emptyView } from "#node-agent/cluster/session/view.ts";
import { VpnClients } from "#node-agent/ingress/vpn/clients.ts";
import { Task, TaskState } from "#proto/gen/types.ts";

const { TASK_ASSIGNED, TASK_REMOVE, TASK_RUNNING } = TaskState;

const setUp = (connect: () => Promise<string>) => {
  const clock = createManualClock();
  const calls: string[] = [];
  const clients = new VpnClients({
    gateway: {
      connect,
      adopt: () => calls.push("adopt"),
      disconnect: async () => void calls.push("disconnect"),
      forgetKey() {},
    },
    clock,
    logger: silentLogger,
    report: ({ status }) => calls.push(status!.warning ?? status!.message),
    saveView: () => calls.push("save"),
  });
  const assign = (state: TaskState, desiredState: TaskState = TASK_RUNNING, expiresAt = 0): Promise<void> => {
    const task = Task.fromPartial({
      id: "t",
      run: 1,
      status: { state, vpnKey: "key" },
      desiredState,
      vpn: { expiresAt },
    });
    const view = { ...emptyView, tasks: new Map([["t", task]]) };
    clients.adopt(view);
    clients.assign(view);
    return clock.pass(20_000);
  };
  return { clock, calls, assign };
};

describe("the VPN clients of a node", () => {
  it("are rejected once if their first connection fails", async () => {
    const { calls, assign } = setUp(() => Promise.reject(new Error("taken")));
    await assign(TASK_ASSIGNED);
    expect(calls).to.deep.equal(["disconnect", "rejected"]);
  });

  it("are retried if they have run before", async () => {
    let attempts = 0;
    const { calls, assign } = setUp(async () => (++attempts < 3 ? Promise.reject(new Error("taken")) : "key"));
    await assign(TASK_RUNNING);
    expect(calls).to.deep.equal(["adopt", "taken", "started"]);
  });

  it("are disconnected if they were removed while they were connected", async () => {
    const { promise, resolve } = Promise.withResolvers<string>();
    const { calls, assign, clock } = setUp(() => promise);
    await assign(TASK_ASSIGNED);
    await assign(TASK_ASSIGNED, TASK_REMOVE);
    resolve("key");
    await clock.pass(20_000);
    expect(calls).to.deep.equal(["started", "disconnect", "save", "disconnected"]);
  });

  it("fail if the node has lost the key in their file", async () => {
    const { calls, assign } = setUp(async () => "another key");
    await assign(TASK_RUNNING);
    expect(calls.slice(1).join()).to.match(/^the node has lost the key.*again$/);
  });

  it("expire without a new view", async () => {
    const { calls, assign, clock } = setUp(async () => "key");
    await assign(TASK_ASSIGNED, TASK_RUNNING, clock.now() + 7_000);
    expect(calls).to.deep.equal(["started", "disconnect", "save", "expired"]);
  });
});
