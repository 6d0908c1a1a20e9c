import { expect } from "chai";
import { type LeavingTasks, trackLeavingTasks } from "#control-plane/nodes/dispatcher/leaving-tasks.ts";
import { createNodeViews } from "#control-plane/nodes/view/node-views.ts";
import { createFakeCluster, makeNetwork, makeSpec, setSpec } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { Route } from "#proto/gen/route.ts";
import { NodeAvailability, NodeSpec, NodeState, PortConfig, PortMode, type Task, TaskState } from "#proto/gen/types.ts";

const NODES = ["n1", "n2", "n3", "n4"];

/** The service "web" has tasks on n1, n2 and n3. n4 is not on its network. Sessions are simulated without messages. */
const setup = () => {
  const cluster = createFakeCluster(1, 4);
  cluster.commit((tx) => {
    tx.put("node", { ...tx.get("node", "n4")!, spec: NodeSpec.fromPartial({ availability: NodeAvailability.DRAIN }) });
    tx.put("network", makeNetwork("net1"));
    setSpec(tx, "web", makeSpec("web", 3, { networks: [{ target: "net1" }] }));
  });
  cluster.settle();
  const views = createNodeViews(cluster.state);
  const sequences = new Map<string, number>();
  const drained = new Map<string, string>();
  let leaving: LeavingTasks | undefined;
  const send = (nodeId: string, { put, remove }: { put: { key: string }[]; remove: string[] }): void => {
    for (const { key } of put) drained.set(key, nodeId);
    for (const key of remove) drained.delete(key);
  };
  const lead = (): void => {
    leaving = trackLeavingTasks({ state: cluster.state, sequenceOf: (nodeId) => sequences.get(nodeId), send });
  };
  const open = (nodeId: string): string[] => {
    sequences.set(nodeId, 1);
    views.subscribe(nodeId);
    views.readNetworks(nodeId);
    return leaving!.sessionOpened(nodeId).map((item) => item.key);
  };
  const lose = (nodeId: string): void => {
    sequences.delete(nodeId);
    views.unsubscribe(nodeId);
    leaving!.sessionLost(nodeId);
  };
  cluster.state.watch((batch) => {
    const { nodes, networks } = views.update(batch);
    leaving?.update(batch.events, networks);
    for (const nodeId of nodes.keys()) {
      if (!sequences.has(nodeId)) continue;
      views.readNetworks(nodeId);
      sequences.set(nodeId, sequences.get(nodeId)! + 1);
    }
  });
  lead();
  for (const nodeId of NODES) open(nodeId);
  const on = (nodeId: string): Task => cluster.tasks().find((task) => task.nodeId === nodeId)!;
  const end = (...tasks: Task[]): void =>
    cluster.commit((tx) => {
      for (const task of tasks) tx.put("task", { ...tx.get("task", task.id)!, desiredState: TaskState.TASK_SHUTDOWN });
    });
  const applied = (nodeId: string, sequence = sequences.get(nodeId)!): void => leaving!.applied(nodeId, sequence);
  return { cluster, drained, lead, open, lose, on, end, applied, nodeLost: (id: string) => leaving!.nodeLost(id) };
};

const names = (drained: ReadonlyMap<string, string>): string[] => [...drained.keys()].sort();

describe("leaving tasks", () => {
  it("include those of a node that shuts down, until they run again", () => {
    const { cluster, drained, on, applied } = setup();
    const task = on("n1");
    const report = (state: TaskState, nodeRestarted: boolean): void =>
      cluster.commit((tx) =>
        tx.put("task", { ...on("n1"), status: { ...task.status!, state, nodeRestarted, restarts: 1 } }),
      );
    report(TaskState.TASK_STARTING, true);
    for (const nodeId of ["n1", "n2"]) applied(nodeId);
    expect(names(drained)).to.deep.equal([]);
    applied("n3");
    expect(names(drained)).to.deep.equal([`drained/${task.id}`]);
    report(TaskState.TASK_RUNNING, false);
    expect(names(drained)).to.deep.equal([]);
  });

  it("are drained after every node has removed them from its backends", () => {
    const { drained, on, end, applied } = setup();
    const task = on("n1");
    end(task);
    applied("n1");
    applied("n2", 1);
    applied("n3");
    expect(names(drained)).to.deep.equal([]);
    applied("n2");
    expect([...drained]).to.deep.equal([[`drained/${task.id}`, "n1"]]);
  });

  it("are reported separately, until they have ended", () => {
    const { cluster, drained, on, end, applied } = setup();
    const [first, second] = [on("n1"), on("n2")];
    end(first);
    end(second);
    for (const nodeId of ["n1", "n2", "n3"]) applied(nodeId, 2);
    expect(names(drained)).to.deep.equal([`drained/${first.id}`]);
    for (const nodeId of ["n1", "n2", "n3"]) applied(nodeId);
    expect(drained.size).to.equal(2);
    const status = { ...first.status!, state: TaskState.TASK_SHUTDOWN };
    cluster.commit((tx) => tx.put("task", { ...tx.get("task", first.id)!, status }));
    expect(names(drained)).to.deep.equal([`drained/${second.id}`]);
  });

  it("wait for a node without a session until it has applied its first view", () => {
    const { drained, lose, open, on, end, applied } = setup();
    lose("n3");
    lose("n4");
    end(on("n1"));
    applied("n1");
    applied("n2");
    expect(drained.size).to.equal(0);
    open("n3");
    expect(drained.size).to.equal(0);
    applied("n3", 1);
    expect(drained.size).to.equal(1);
  });

  for (const hasSession of [true, false])
    it(`with a route wait for a node that has no tasks, ${hasSession ? "with" : "without"} a session`, () => {
      const { cluster, drained, lose, open, on, end, applied } = setup();
      cluster.commit((tx) => {
        const [network, service] = [tx.get("network", "net1")!, tx.get("service", "web")!];
        tx.put("network", { ...network, spec: { ...network.spec!, ingress: true } });
        tx.put("service", { ...service, spec: { ...service.spec!, routes: [Route.fromPartial({ host: "a.test" })] } });
      });
      if (!hasSession) lose("n4");
      end(on("n1"));
      for (const nodeId of ["n1", "n2", "n3"]) applied(nodeId);
      expect(drained.size).to.equal(0);
      if (!hasSession) open("n4");
      applied("n4");
      expect(drained.size).to.equal(1);
    });

  it("wait for a node whose session has ended, until the node is lost", () => {
    const { drained, lose, on, end, applied, nodeLost } = setup();
    end(on("n1"));
    applied("n1");
    applied("n2");
    lose("n3");
    expect(drained.size).to.equal(0);
    nodeLost("n3");
    expect(drained.size).to.equal(1);
  });

  it("don't wait for a node that is down", () => {
    const { cluster, drained, lose, on, end, applied } = setup();
    lose("n3");
    cluster.commit((tx) => {
      const node = tx.get("node", "n3")!;
      tx.put("node", { ...node, status: { ...node.status!, state: NodeState.NODE_DOWN } });
    });
    end(on("n1"));
    applied("n1");
    applied("n2");
    expect(drained.size).to.equal(1);
  });

  it("are drained by a new leader after all nodes that may have them have applied their first views", () => {
    const { drained, lead, lose, open, on, end, applied } = setup();
    const task = on("n2");
    end(task);
    for (const nodeId of NODES) lose(nodeId);
    lead();
    for (const nodeId of NODES) expect(open(nodeId)).to.deep.equal([]);
    for (const nodeId of ["n1", "n2"]) applied(nodeId, 1);
    expect(drained.size).to.equal(0);
    applied("n3", 1);
    expect([...drained]).to.deep.equal([[`drained/${task.id}`, "n2"]]);
    lose("n2");
    expect(open("n2")).to.deep.equal([`drained/${task.id}`]);
  });

  it("do not wait for a node without a session because of ports in mode host", () => {
    const { cluster, drained, lose, on, end, applied } = setup();
    const ports = [PortConfig.fromPartial({ published: 8080, target: 80, mode: PortMode.HOST })];
    cluster.commit((tx) => {
      tx.put("service", { ...tx.get("service", "web")!, ports });
      tx.put("task", { ...on("n3"), attachments: [] });
    });
    lose("n3");
    end(on("n1"));
    for (const nodeId of ["n1", "n2"]) applied(nodeId);
    expect(drained.size).to.equal(1);
  });

  it("are drained immediately if they never ran, and not reported if their service is being removed", () => {
    const { cluster, drained, on, end } = setup();
    cluster.commit((tx) => setSpec(tx, "web", makeSpec("web", 4, { networks: [{ target: "net1" }] })));
    while (!cluster.tasks().some((task) => task.slot === 4 && task.nodeId !== "")) cluster.control();
    const fresh = cluster.tasks().find((task) => task.slot === 4)!;
    end(fresh);
    expect(names(drained)).to.deep.equal([`drained/${fresh.id}`]);
    cluster.commit((tx) => tx.put("service", { ...tx.get("service", "web")!, pendingDelete: true }));
    end(on("n1"));
    expect(drained.size).to.equal(1);
  });
});
