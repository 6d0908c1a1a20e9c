import { expect } from "chai";
import { repetitions } from "#base/testing/repetitions.ts";
import { createFakeCluster, makeNetwork, makeSpec, setSpec } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { Policy } from "#proto/gen/policy.ts";
import { NodeState, PortConfig, PortMode, Task, TaskState } from "#proto/gen/types.ts";
import { createNodeViews } from "./node-views.ts";
import { applyChanges, nodeView } from "./testing/node-view.ts";

const NODES = ["n1", "n2"];
const from = (peer) => Policy.fromPartial({ allowFrom: { rules: [{ peer }] } });
const on = (target) => ({ networks: [{ target }] });

/** Services web and db on net1, and blog on net2. `items` reads the view of n1. */
const setup = (seed = 1) => {
  const cluster = createFakeCluster(seed, NODES.length);
  const change = (table, id, edit) =>
    cluster.commit((tx) => {
      const object = structuredClone(tx.get(table, id));
      edit(object);
      tx.put(table, object);
    });
  const addresses = ["127.0.0.0/8", "::1/128", "fe80::1/128", "2001:db8::7/128", "0.0.0.0/0"];
  for (const id of NODES)
    change("node", id, ({ description }) =>
      Object.assign(description, { addresses, capabilities: { policy: "", bandwidth: "" } }),
    );
  cluster.commit((tx) => {
    for (const id of ["net1", "net2"]) tx.put("network", makeNetwork(id));
    for (const name of ["web", "db", "blog"])
      setSpec(tx, name, makeSpec(name, 2, on(name === "blog" ? "net2" : "net1")));
  });
  cluster.settle();
  const views = createNodeViews(cluster.state);
  const seen = { n1: new Map(), n2: new Map() };
  const follow = (id, changes) => applyChanges(seen[id], { ...changes, networks: views.readNetworks(id) });
  for (const id of NODES) follow(id, views.subscribe(id));
  const sent = [];
  cluster.state.watch((batch) => {
    const update = views.update(batch);
    for (const [id, changes] of update.nodes) follow(id, changes);
    sent.push(...[...update.networks.values()].flatMap(({ keys }) => [...keys]));
  });
  const compare = () => {
    for (const id of NODES)
      expect(Object.fromEntries(seen[id])).to.eql(Object.fromEntries(nodeView(cluster.state, id)));
  };
  const items = (...kinds) =>
    [...seen.n1.values()].flatMap(({ item }) => (kinds.includes(item.$case) ? item.value : []));
  const set = (id, fields) => change("service", id, ({ spec }) => Object.assign(spec.task, fields));
  return { cluster, change, set, items, sent, compare };
};

describe("policies in node views", () => {
  it("list a floating address for its holder, until that is lost", () => {
    const { change, set, items } = setup();
    const holders = () =>
      items("node").flatMap(({ nodeId, addresses }) => (addresses.includes("192.0.2.50") ? nodeId : []));
    set("db", { policy: from("nodes") });
    change("node", "n2", ({ description }) => Object.assign(description, { floating: { addresses: ["192.0.2.50"] } }));
    expect(holders()).to.eql(["n2"]);
    change("node", "n2", ({ status, description }) => {
      description.addresses = ["192.0.2.50/32"];
      status.state = NodeState.NODE_DOWN;
    });
    expect(holders()).to.eql([]);
  });

  it("concern only their networks, and leave nothing behind", () => {
    const { set, items } = setup();
    set("db", { policy: from("web") });
    expect(items("guarded")).to.eql([{ networkId: "net1" }]);
    expect(items("workload").map(({ name }) => name)).to.have.members(["web", "db"]);
    expect(items("owner").map(({ workloadId }) => workloadId)).to.have.members(["web", "web", "db", "db"]);
    expect(items("node")).to.deep.include({ nodeId: "n2", addresses: ["192.0.2.2", "2001:db8::7"], lanAddresses: [] });
    set("db", { policy: undefined });
    expect(items("guarded", "workload", "owner", "node", "ports")).to.eql([]);
  });

  it("change with one item, and show only the labels that they name", () => {
    const { set, change, items, sent } = setup();
    change("service", "web", ({ spec }) => (spec.annotations.labels = { role: "front", password: "x" }));
    set("db", { policy: from("web") });
    sent.length = 0;
    set("db", { policy: from("blog") });
    expect(sent).to.eql(["workload/db"]);
    set("db", { policy: from("label:role=front") });
    expect(items("workload").find(({ id }) => id === "web").labels).to.eql({ role: "front" });
  });

  it("have all workloads while a published port is restricted", () => {
    const { set, change, items, compare } = setup();
    const addressed = () => items("workload").flatMap(({ id, hasAddress }) => (hasAddress ? id : []));
    const port = PortConfig.fromPartial({ mode: PortMode.INGRESS, published: 80, target: 80 });
    change("service", "db", (service) => (service.ports = [port]));
    set("db", { policy: from("web") });
    expect(addressed()).to.have.members(["web", "db", "blog"]);
    compare();
    set("db", { policy: undefined });
    expect(items("workload")).to.eql([]);
  });

  it("reach the old tasks of an update, as limits of bandwidth do", () => {
    const { cluster, items } = setup();
    cluster.commit((tx) =>
      setSpec(tx, "db", makeSpec("db", 2, { ...on("net2"), policy: from("web"), egressBits: 1e6 })),
    );
    expect(items("guarded").map(({ networkId }) => networkId)).to.have.members(["net1", "net2"]);
    expect(
      items("task")
        .filter(({ serviceId }) => serviceId === "db")
        .map(({ spec }) => spec.egressBits),
    ).to.eql([1e6]);
    cluster.settle(60_000);
    expect(items("guarded")).to.eql([{ networkId: "net2" }]);
  });

  it("are the same as from scratch after random changes", () => {
    for (let seed = 0; seed < repetitions(3); seed++) {
      const { cluster, change, set, compare } = setup(seed);
      const pick = (...list) => list[cluster.random.int(list.length)];
      const service = () => pick("web", "db", "blog");
      const network = () => pick("net1", "net2");
      const policy = () => pick(undefined, undefined, undefined, undefined, from("web"), from("label:role=a"));
      const container = (old) =>
        Task.fromPartial({
          id: "alone",
          meta: old?.meta,
          nodeId: "n1",
          spec: { policy: policy() },
          attachments: [{ networkId: network() }],
          ports: pick([], [{ mode: PortMode.HOST, published: 80 }]),
          desiredState: old?.desiredState ?? TaskState.TASK_RUNNING,
          status: old?.status ?? { state: TaskState.TASK_RUNNING },
        });
      const steps = [
        () => set(service(), { policy: policy(), ingressBits: pick(undefined, 1e6) }),
        () => change("service", service(), ({ spec }) => (spec.annotations.labels = { role: pick("a", "b") })),
        () =>
          change(
            "network",
            network(),
            ({ spec }) => (spec.policyDefault = pick(undefined, undefined, undefined, "deny")),
          ),
        () => change("node", pick(...NODES), ({ description }) => (description.addresses = pick([], ["10.9.9.9/32"]))),
        (id = service()) => cluster.commit((tx) => setSpec(tx, id, makeSpec(id, pick(0, 1, 2), on(network())))),
        () => cluster.commit((tx) => tx.put("task", container(tx.get("task", "alone")))),
        () =>
          cluster.state.get("task", "alone") &&
          change("task", "alone", (task) => (task.desiredState = TaskState.TASK_REMOVE)),
        () => cluster.commit((tx) => tx.get("task", "alone") && tx.delete("task", "alone")),
        () => cluster.control(),
        () => cluster.agentStep(),
        () => cluster.settle(),
      ];
      for (let n = 0; n < 100; n++) {
        pick(...steps)();
        compare();
      }
    }
  });
});
