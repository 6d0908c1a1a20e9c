import { expect } from "chai";
import { emptyView, type View } from "#node-agent/cluster/session/view.ts";
import { isSameBesidesServices } from "#node-agent/network/reconciler/view-changes.ts";
import { Endpoint } from "#proto/gen/dispatcher.ts";
import { Task, TaskState } from "#proto/gen/types.ts";

const ENDPOINT = Endpoint.fromPartial({ networkId: "n", taskId: "t", vtep: "192.0.2.2", ipv4: "10.0.0.2" });
const withEndpoints = (endpoints: Record<string, Partial<Endpoint>>): View => ({
  ...emptyView,
  endpoints: new Map(Object.entries(endpoints).map(([key, fields]) => [key, { ...ENDPOINT, ...fields }])),
});
const withTask = (fields: Parameters<typeof Task.fromPartial>[0]): View => ({
  ...emptyView,
  tasks: new Map([["t", Task.fromPartial(fields)]]),
});

describe("a new node view", () => {
  const before = withEndpoints({ a: {} });

  it("needs no change besides its services if an endpoint becomes a backend", () => {
    const after = withEndpoints({ a: { serviceId: "s", slot: 1, taskName: "web.1" } });
    expect(isSameBesidesServices(after, before, [])).to.equal(true);
  });

  it("needs a change if an endpoint comes, goes or moves", () => {
    const fields = ["networkId", "taskId", "nodeId", "vtep", "ipv4", "ipv6", "mac"];
    const others: Record<string, Partial<Endpoint>>[] = [{}, { b: {} }, { a: {}, b: {} }];
    for (const endpoints of [...others, ...fields.map((field) => ({ a: { [field]: "other" } }))])
      expect(isSameBesidesServices(withEndpoints(endpoints), before, []), JSON.stringify(endpoints)).to.equal(false);
  });

  it("needs a change for the networks of a task on this host, but not for its status", () => {
    const isSame = (after: View) => isSameBesidesServices(after, withTask({}), ["t"]);
    expect(isSame(withTask({ status: { state: TaskState.TASK_RUNNING } }))).to.equal(true);
    expect(isSame(withTask({ attachments: [{ networkId: "n" }] }))).to.equal(false);
  });
});
