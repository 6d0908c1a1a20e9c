import { expect } from "chai";
import { applyAssignments, emptyView } from "#node-agent/cluster/session/view.ts";
import { drainLimitMs, hasClients, shouldDrain } from "#node-agent/tasks/steps/drain.ts";
import { Assignments } from "#proto/gen/dispatcher.ts";
import { Task, TaskState } from "#proto/gen/types.ts";

describe("tasks that may have clients", () => {
  // Views are made of messages, so that their keys are the real ones.
  const viewOf = (message: object) => applyAssignments(emptyView, Assignments.fromPartial(message));
  const on = (networkId: string, $case: string, serviceId = "s") =>
    viewOf({ networks: [{ networkId, put: [{ item: { $case, value: { serviceId } } }] }] });
  const task = Task.fromPartial({ id: "t", serviceId: "s", attachments: [{ networkId: "net" }, { networkId: "in" }] });
  const withHostPort = Task.fromPartial({ ...task, ports: [{ target: 80, published: 8080 }] });
  const drained = viewOf({ put: [{ key: "drained/t", item: { $case: "drained", value: { taskId: "t" } } }] });

  it("are those of a service with a name on a network", () => {
    expect(hasClients(task, on("net", "service"))).to.equal(true);
    expect(hasClients(task, on("net", "service", "other"))).to.equal(false);
  });

  it("are those of a service with only a port in mode ingress", () => {
    expect(hasClients(task, on("in", "publish"))).to.equal(true);
    expect(hasClients(task, on("in", "publish", "other"))).to.equal(false);
  });

  it("are drained while they start only if their service accepts connections then", () => {
    const drains = (acceptsWhileStarting: boolean) => {
      const put = [{ item: { $case: "service", value: { serviceId: "s", acceptsWhileStarting } } }];
      return shouldDrain(task, TaskState.TASK_STARTING, 0, viewOf({ networks: [{ networkId: "net", put }] }));
    };
    expect([drains(true), drains(false)]).to.deep.equal([true, false]);
  });

  it("are those of a service with only a port in mode host, unless it was removed", () => {
    expect(hasClients(withHostPort, drained)).to.equal(true);
    expect(hasClients(withHostPort, emptyView)).to.equal(false);
  });

  it("are not standalone containers, and tasks that nothing leads to", () => {
    expect(hasClients({ ...withHostPort, serviceId: "" }, drained)).to.equal(false);
    expect(hasClients(task, drained)).to.equal(false);
  });
});

describe("the drain of a task behind a route", () => {
  const task = Task.fromPartial({ id: "t", serviceId: "s", slot: 1, attachments: [{ networkId: "in" }], spec: {} });
  const limitOf = (of: Task, slot: number, $case = "routes") => {
    const endpoint = { taskId: "other", serviceId: "s", slot, ipv4: "10.0.0.9" };
    const put = [{ item: { $case, value: { serviceId: "s" } } }, { item: { $case: "endpoint", value: endpoint } }];
    return drainLimitMs(
      of,
      applyAssignments(emptyView, Assignments.fromPartial({ networks: [{ networkId: "in", put }] })),
    );
  };

  it("may take a minute if its successor serves, and no timeout is stated", () => {
    const stated = Task.fromPartial({ ...task, spec: { drainMs: 10_000 } });
    const limits = [limitOf(task, 1), limitOf(task, 2), limitOf(stated, 1), limitOf(task, 1, "publish")];
    expect(limits).to.eql([60_000, 10_000, 10_000, 10_000]);
  });
});
