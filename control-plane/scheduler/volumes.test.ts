import { expect } from "chai";
import { orchestrate } from "#control-plane/orchestrator/orchestrate.ts";
import { makeNode } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { createState } from "#control-plane/state/state.ts";
import { putNode } from "#control-plane/state/testing/reported-records.ts";
import type { Tx } from "#control-plane/state/types.ts";
import { type DeepPartial, type Node, NodeState, Service, Task, type TaskSpec, TaskState } from "#proto/gen/types.ts";
import { schedule } from "./schedule.ts";

const specWith = (source: string): DeepPartial<TaskSpec> => ({
  container: { image: "localhost/web:1", mounts: [{ type: "volume", source, target: "/data" }] },
});

/** A node on which these slots of the service db have written to the volume. */
const holder = (id: string, slots: number[], volumes = ["data"]): Node => {
  const node = makeNode(id);
  const volumeOwners = slots.map((slot) => ({ volume: "data", service: "db", slot }));
  return { ...node, description: { ...node.description!, volumes, volumeOwners } };
};
const down = (node: Node): Node => ({ ...node, status: { ...node.status!, state: NodeState.NODE_DOWN } });

const clusterOf = (nodes: readonly Node[]): Tx => {
  const state = createState();
  const tx = state.begin();
  for (const node of nodes) putNode(tx, node);
  state.apply(1, { id: "1", time: 1, changes: tx.changes() });
  return state.begin();
};

/** Returns the node of each slot of a new service. */
const place = (nodes: Node[], slots: number[], spec = specWith("data"), serviceName = "db"): string[] => {
  const tx = clusterOf(nodes);
  const common = { serviceId: "new", serviceName, spec, desiredState: TaskState.TASK_RUNNING };
  for (const slot of slots)
    tx.put("task", Task.fromPartial({ ...common, id: `${slot}`, slot, status: { state: TaskState.TASK_PENDING } }));
  schedule(tx, { now: 1, newId: () => "" }, { tasks: slots.map(String) });
  return slots.map((slot) => tx.get("task", `${slot}`)!.nodeId);
};

describe("replicas of a service that is created again", () => {
  const three = [holder("a", [3]), holder("b", [1]), holder("c", [2])];

  it("get their own data, also under another name of the service", () => {
    for (const name of ["db", "renamed"])
      expect(place(three, [1, 2, 3], specWith("data"), name)).to.deep.equal(["b", "c", "a"]);
  });

  it("wait for the node with their data", () => {
    expect(place([holder("a", [2]), down(holder("b", [1])), makeNode("c")], [1])).to.deep.equal([""]);
  });

  it("take data without an owner, or none, before that of another slot", () => {
    expect(place([holder("a", [3]), holder("b", []), makeNode("c")], [1, 2])).to.deep.equal(["b", "c"]);
  });

  it("share a volume if no other node is left", () => {
    expect(place([holder("a", [1]), down(makeNode("b"))], [1, 2])).to.deep.equal(["a", "a"]);
  });

  it("go on sharing a volume, unless they no longer fit on one node", () => {
    const nodes = [holder("a", [1, 2]), makeNode("b")];
    expect(place(nodes, [1, 2])).to.deep.equal(["a", "a"]);
    expect(place(nodes, [1, 2], { ...specWith("data"), placement: { maxReplicasPerNode: 1 } })).to.deep.equal([
      "a",
      "b",
    ]);
  });

  it("find volumes that are named after their slots on the same node", () => {
    const nodes = [holder("a", [], ["data-1", "data-2"]), makeNode("b")];
    expect(place(nodes, [1, 2], specWith("data-{{.Task.Slot}}"))).to.deep.equal(["a", "a"]);
  });
});

describe("a service with volumes and one replica", () => {
  const ctx = { now: 1, newId: () => "new" };
  const withTasks = (nodes, tasks) => {
    const tx = clusterOf(nodes);
    const spec = specWith("data");
    tx.put("service", Service.fromPartial({ id: "s", spec: { annotations: { name: "db" }, task: spec, replicas: 1 } }));
    const common = { serviceId: "s", serviceName: "db", spec, desiredState: TaskState.TASK_RUNNING };
    for (const task of tasks) tx.put("task", Task.fromPartial({ ...common, ...task }));
    return tx;
  };

  it("keeps its first slot when it is scaled down, although that has crashed once", () => {
    const status = { state: TaskState.TASK_RUNNING };
    const crashed = { desiredState: TaskState.TASK_SHUTDOWN, status: { state: TaskState.TASK_FAILED, at: 1 } };
    const tx = withTasks(
      [holder("a", [1]), holder("b", [2])],
      [
        { id: "0", slot: 1, nodeId: "a", ...crashed },
        { id: "1", slot: 1, nodeId: "a", status },
        { id: "2", slot: 2, nodeId: "b", status },
      ],
    );
    orchestrate(tx, ctx, { services: new Set(["s"]), nodes: new Set() });
    expect(tx.get("task", "2").desiredState).to.equal(TaskState.TASK_REMOVE);
  });

  it("takes the data of a slot that it no longer has before an empty volume", () => {
    const tx = withTasks(
      [makeNode("a"), holder("b", [2])],
      [{ id: "1", slot: 1, status: { state: TaskState.TASK_PENDING } }],
    );
    schedule(tx, ctx, { tasks: ["1"] });
    expect(tx.get("task", "1").nodeId).to.equal("b");
  });
});
