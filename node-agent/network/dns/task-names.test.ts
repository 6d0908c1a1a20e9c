import { expect } from "chai";
import { silentLogger as logger } from "#base/log.ts";
import { emptyView } from "#node-agent/cluster/session/view.ts";
import { Workload } from "#proto/gen/policy.ts";
import { Task } from "#proto/gen/types.ts";
import { createTaskNames } from "./task-names.ts";

const task = Task.fromPartial({ id: "t", serviceId: "s", attachments: [{ networkId: "n" }] });
const free = { ...emptyView, tasks: new Map([["t", task]]) };
const restricted = { ...free, workloads: new Map([["s", Workload.fromPartial({ policy: { allowTo: {} } })]]) };

describe("the policy of a task's DNS server", () => {
  it("follows the view, and stays when the task leaves it", () => {
    const { gate, update } = createTaskNames(task, free, { logger });
    const outcomes = [restricted, emptyView, free].map((view) => {
      update(view);
      return gate.judge("a.test", 1);
    });
    expect(outcomes).to.deep.equal(["denied", "denied", "forwarded"]);
  });

  it("denies all names to a task that is newer than the saved view, until the managers answer", () => {
    const view = { ...free, guarded: new Map([["n", { networkId: "n" }]]), isSaved: true as const };
    const { gate, update } = createTaskNames(task, view, { logger });
    expect(gate.judge("a.test", 1)).to.equal("denied");
    update(free);
    expect(gate.judge("a.test", 1)).to.equal("forwarded");
  });

  it("denies all names to an unknown task on a network with policies", () => {
    const view = { ...emptyView, guarded: new Map([["n", { networkId: "n" }]]) };
    expect(createTaskNames(task, view, { logger }).gate.judge("a.test", 1)).to.equal("denied");
  });
});
