import { expect } from "chai";
import { applyAssignments, emptyView, type View } from "#node-agent/cluster/session/view.ts";
import { Assignments, Assignments_Kind } from "#proto/gen/dispatcher.ts";

const { COMPLETE, INCREMENTAL } = Assignments_Kind;
const task = (id: string) => ({ key: `task/${id}`, item: { $case: "task", value: { id } } }) as const;
const service = (name: string) =>
  ({ key: `service/n/${name}`, item: { $case: "service", value: { name, networkId: "n" } } }) as const;
const network = { key: "network/n", item: { $case: "network", value: { id: "n" } } } as const;
const endpoint = { key: "endpoint/n/x", item: { $case: "endpoint", value: { taskId: "x" } } } as const;
const message = (fields: Parameters<typeof Assignments.fromPartial>[0]) => Assignments.fromPartial(fields);

const first = applyAssignments(
  emptyView,
  message({ kind: COMPLETE, sequence: 1, put: [task("a"), task("b"), network, endpoint, service("web")] }),
);

describe("the view after a message", () => {
  it("contains each item in its map, by id or by key", () => {
    expect([...first.tasks.keys()]).to.deep.equal(["a", "b"]);
    expect([...first.networks.keys()]).to.deep.equal(["n"]);
    expect([...first.endpoints.keys()]).to.deep.equal(["endpoint/n/x"]);
    expect([...first.services.keys()]).to.deep.equal(["service/n/web"]);
    expect(first.items.size).to.equal(5);
  });

  it("contains the changes of an incremental message, and the same objects for all other maps", () => {
    const put = [task("c")];
    const next = applyAssignments(
      first,
      message({ kind: INCREMENTAL, appliesTo: 1, sequence: 2, put, remove: ["task/a"] }),
    );
    expect([...next.tasks.keys()]).to.deep.equal(["b", "c"]);
    expect([...next.items.keys()]).to.have.members(["task/b", "task/c", "network/n", "endpoint/n/x", "service/n/web"]);
    expect(next.services).to.equal(first.services);
    expect(next.networks).to.equal(first.networks);
    expect([...first.tasks.keys()]).to.deep.equal(["a", "b"]);
  });

  it("has the new backends in their services, and the same objects for all other services", () => {
    const backend = (serviceId: string, taskId: string, slot: number) =>
      ({
        key: `endpoint/n/${taskId}`,
        item: { $case: "endpoint", value: { networkId: "n", serviceId, taskId, slot } },
      }) as const;
    const named = (name: string) =>
      ({
        key: `service/n/${name}`,
        item: { $case: "service", value: { name, serviceId: name, networkId: "n" } },
      }) as const;
    const put = [backend("web", "w2", 2), backend("web", "w1", 1), backend("api", "a1", 1), named("web"), named("api")];
    const complete = applyAssignments(emptyView, message({ kind: COMPLETE, sequence: 1, put }));
    const of = (view: View, name: string) => view.services.get(`service/n/${name}`)!.backends.map((b) => b.taskId);
    expect([of(complete, "web"), of(complete, "api")]).to.deep.equal([["w1", "w2"], ["a1"]]);
    const change = { kind: INCREMENTAL, appliesTo: 1, sequence: 2 };
    const next = applyAssignments(
      complete,
      message({ ...change, put: [backend("web", "w3", 3)], remove: ["endpoint/n/w1"] }),
    );
    expect(of(next, "web")).to.deep.equal(["w2", "w3"]);
    expect(of(complete, "web")).to.deep.equal(["w1", "w2"]);
    expect(next.services.get("service/n/api")).to.equal(complete.services.get("service/n/api"));
    const empty = applyAssignments(complete, message({ ...change, remove: ["endpoint/n/a1"] }));
    expect(of(empty, "api")).to.deep.equal([]);
  });

  it("contains only the items of a complete message", () => {
    const next = applyAssignments(first, message({ kind: COMPLETE, sequence: 1, put: [service("api")] }));
    expect([...next.items.keys()]).to.deep.equal(["service/n/api"]);
    expect([...next.services.keys()]).to.deep.equal(["service/n/api"]);
    expect(next.tasks.size + next.networks.size + next.endpoints.size).to.equal(0);
  });

  it("is refused for a message after a gap", () => {
    expect(() => applyAssignments(first, message({ kind: INCREMENTAL, appliesTo: 7, sequence: 8 }))).to.throw(
      /apply to 7/,
    );
  });
});
