// Networks whose addresses come from the LAN (IPAM driver dhcp): agents report them.
import { expect } from "chai";
import { createNodeViews } from "#control-plane/nodes/view/node-views.ts";
import * as ops from "#control-plane/operations/index.ts";
import {
  cluster,
  commit,
  create,
  ctx,
  named,
  network,
  pass,
} from "#control-plane/operations/testing/network-fixture.ts";
import type { LanAddress } from "#proto/gen/dispatcher.ts";
import { Task, TaskState, TaskStatus } from "#proto/gen/types.ts";

describe("addresses of the LAN", () => {
  const state = cluster();
  create(state, network("lan", { driver: "macvlan", options: { parent: "eth0" }, ipamDriver: "dhcp" }));
  const lan = named(state, "lan").id;
  const back = named(state, "back").id;

  /** A task of a service's slot, on `lan` and `back`. */
  const run = (id: string, more: Partial<Task> = {}): Task => {
    const task = {
      id,
      nodeId: "node1",
      desiredState: TaskState.TASK_RUNNING,
      serviceId: "web",
      slot: 1,
      name: "web.1",
      ...more,
    };
    const spec = { networks: [{ target: lan }, { target: back }] };
    commit(state, (tx) => tx.put("task", Task.fromPartial({ ...task, spec })));
    pass(state);
    return state.get("task", id)!;
  };
  const report = (taskId: string, addresses: LanAddress[], to: TaskState = TaskState.TASK_RUNNING): Task => {
    const status = TaskStatus.fromPartial({ state: to });
    commit(state, (tx) => ops.applyTaskStatuses(tx, ctx, "node1", [{ taskId, status, addresses }]));
    return state.get("task", taskId)!;
  };
  const on = (ipv4: string, networkId = lan): LanAddress => ({ networkId, ipv4, ipv6: "" });

  it("are entered into the task's attachments when its node reports them, and taken out again", () => {
    const [onLan, onBack] = run("t1").attachments;
    expect(onLan).to.include({ ipv4: "", interfaceName: "eth0", mac: onLan!.clientId });
    expect(onLan!.mac).to.match(/^02(:[0-9a-f]{2}){5}$/);
    expect(onBack!.clientId).to.equal("");
    const reported = report("t1", [on("192.0.2.7/24"), on("192.0.2.8/24", back)]);
    expect(reported.attachments.map(({ ipv4 }) => ipv4)).to.deep.equal(["192.0.2.7/24", onBack!.ipv4]);
    const views = createNodeViews(state);
    views.subscribe("node2");
    const networks = views.readNetworks("node2");
    expect(
      networks.some(({ networkId }) => networkId === lan),
      "on nodes without a task there",
    ).to.equal(false);
    expect(report("t1", []).attachments[0]!.ipv4).to.equal("");
  });

  it("may be reported twice, because the managers don't give them out", () => {
    run("t2", { slot: 2 });
    report("t1", [on("192.0.2.9/24")]);
    expect(report("t2", [on("192.0.2.9/24")]).attachments[0]!.ipv4).to.equal("192.0.2.9/24");
    expect(state.addressHolder(lan, "192.0.2.9")).to.equal(undefined);
  });

  it("stay the same for the next task of a slot, unless the former one still runs", () => {
    const clientOf = (task: Task): string => task.attachments[0]!.clientId;
    const first = clientOf(state.get("task", "t1")!);
    expect(clientOf(run("t3"))).to.not.equal(first);
    commit(state, (tx) => tx.put("task", { ...tx.get("task", "t1")!, desiredState: TaskState.TASK_SHUTDOWN }));
    const waiting = run("t4");
    expect(waiting.attachments, "while t1 stops").to.deep.equal([]);
    expect(waiting.status!.error).to.equal("network lan: task web.1 still has the address for this task");
    report("t1", [], TaskState.TASK_SHUTDOWN);
    pass(state);
    expect(clientOf(state.get("task", "t4")!)).to.equal(first);
    const alone = (id: string, name: string) => clientOf(run(id, { serviceId: "", slot: 0, name }));
    const db = alone("c1", "db");
    report("c1", [], TaskState.TASK_COMPLETE);
    commit(state, (tx) => tx.delete("task", "c1"));
    expect(alone("c2", "db")).to.equal(db);
    expect(alone("c3", "cache")).to.not.equal(db);
  });
});
