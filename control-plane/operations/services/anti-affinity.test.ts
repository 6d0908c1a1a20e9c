import { expect } from "chai";
import { checkEvictions } from "#control-plane/operations/nodes/evictions.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { planRebalance } from "#control-plane/orchestrator/balance/rebalance.ts";
import { makeNode } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { NodeAvailability, NodeState, UpdateState } from "#proto/gen/types.ts";
import { hasEnded } from "#proto/model/task.ts";
import { avoidWarnings } from "./avoid-warnings.ts";
import { updateWarnings } from "./replacement-warnings.ts";

let c: ReturnType<typeof operatedCluster>;
const spec = ({ avoid = [], node = "", volume = "", version = "1", replicas = 1 } = {}) => ({
  replicas,
  task: {
    placement: { avoid, constraints: node ? [`node.hostname==${node}`] : [] },
    container: { env: { version }, mounts: volume ? [{ type: "volume", source: volume, target: "/data" }] : [] },
  },
});
const nodesOf = (name) =>
  c
    .running(name)
    .map(({ nodeId }) => nodeId)
    .sort();
const idsOf = (name) => c.running(name).map(({ id }) => id);
const waiting = (name) =>
  c
    .live(name)
    .filter(({ nodeId }) => nodeId === "")
    .map(({ status }) => status.error);
const setAvailability = (id, availability) =>
  c.changeNode(id, (node) => ({ ...node, spec: { ...node.spec, availability } }));

/** After each command, no task shares a node with one that its spec avoids. */
const watchedCluster = (nodes) => {
  c = operatedCluster(nodes);
  c.state.watch(() => {
    const present = [...c.state.all("task")].filter((task) => task.nodeId !== "" && !hasEnded(task));
    for (const { name, nodeId, spec } of present)
      for (const other of present.filter((each) => each.nodeId === nodeId))
        if (spec.placement?.avoid.includes(other.serviceName)) met.push(`${name} and ${other.name} on ${nodeId}`);
  });
};
let met = [];

describe("a service that avoids another one", () => {
  afterEach(() => {
    const found = met;
    met = [];
    expect(found).to.deep.equal([]);
  });

  it("leaves it a node if both are created at once, and says why a task waits", () => {
    watchedCluster(3);
    c.create("replica", spec({ avoid: ["db"], replicas: 4 }));
    c.create("db", spec());
    c.settle();
    const [home] = nodesOf("db");
    expect(nodesOf("replica")).to.have.length(4).and.not.include(home);
    for (const id of ["n1", "n2", "n3"]) if (id !== home) setAvailability(id, NodeAvailability.PAUSE);
    c.update("replica", spec({ avoid: ["db"], replicas: 5 }));
    c.settle();
    expect(waiting("replica").join()).to.include(`it avoids db, which runs on ${home}`);
  });

  it("keeps the other one off its nodes, until it has gone", () => {
    watchedCluster(1);
    c.create("replica", spec({ avoid: ["DB"] }));
    c.settle();
    c.create("db", spec());
    c.settle();
    expect(waiting("db").join()).to.include("it is avoided by replica, which runs on n1");
    c.update("replica", spec({ avoid: ["DB"], replicas: 0 }));
    c.settle();
    expect(nodesOf("db")).to.deep.equal(["n1"]);
  });

  for (const node of ["n1", "n2"])
    for (const pinned of ["db", "replica"])
      it(`spares ${node} if the constraints of ${pinned} allow no other node`, () => {
        watchedCluster(2);
        c.create("replica", spec({ avoid: ["db"], node: pinned === "replica" ? node : "" }));
        c.create("db", spec({ node: pinned === "db" ? node : "" }));
        c.settle();
        expect([nodesOf(pinned), [...nodesOf("db"), ...nodesOf("replica")].sort()]).to.deep.equal([
          [node],
          ["n1", "n2"],
        ]);
      });

  it("does not take the node of a database that waits for it", () => {
    watchedCluster(1);
    const large = (memoryBytes) => ({ task: { ...spec({ volume: "data" }).task, reservations: { memoryBytes } } });
    c.changeNode("n1", (node) => ({ ...node, description: { ...node.description, volumes: ["data"] } }));
    c.create("db", large(20e9));
    c.create("replica", spec({ avoid: ["db"] }));
    c.settle();
    expect(waiting("replica").join()).to.include("the node with the data of db is kept");
    c.update("db", large(1e9));
    c.settle();
    expect(nodesOf("db")).to.deep.equal(["n1"]);
  });

  it("does not take the node of a database that is scaled to 0", () => {
    watchedCluster(1);
    const data = { volumes: ["data"], volumeOwners: [{ volume: "data", service: "db", slot: 1 }] };
    c.changeNode("n1", (node) => ({ ...node, description: { ...node.description, ...data } }));
    c.create("db", spec({ volume: "data", replicas: 0 }));
    c.create("replica", spec({ avoid: ["db"] }));
    c.settle();
    expect(waiting("replica").join()).to.include("the node with the data of db is kept");
  });

  it("keeps its task when the rule is added and already holds", () => {
    watchedCluster(2);
    c.create("db", spec({ node: "n1" }));
    c.create("replica", spec({ node: "n2" }));
    c.settle();
    const before = idsOf("replica");
    c.update("replica", spec({ avoid: ["db"] }));
    c.update("db", spec({ replicas: 2 }));
    c.settle();
    expect([idsOf("replica"), nodesOf("db")]).to.deep.equal([before, ["n1", "n1"]]);
  });

  it("moves when the rule is added and does not hold", () => {
    watchedCluster(2);
    for (const name of ["db", "replica"]) c.create(name, spec({ node: "n1" }));
    c.settle();
    const before = idsOf("db");
    c.update("replica", spec({ avoid: ["db"] }));
    c.settle();
    expect([idsOf("db"), nodesOf("replica")]).to.deep.equal([before, ["n2"]]);
  });

  it("stops nothing if it has no other node, and lets the other one be restarted there", () => {
    watchedCluster(1);
    for (const name of ["db", "replica"]) c.create(name, spec());
    c.settle();
    const before = idsOf("replica");
    const [warning] = updateWarnings(c.state, c.update("replica", spec({ avoid: ["db"] })));
    expect(warning).to.include("can't replace replica.1").and.include("it avoids db");
    c.settle();
    expect([idsOf("replica"), c.service("replica").updateStatus.state]).to.deep.equal([
      before,
      UpdateState.UPDATE_PAUSED,
    ]);
    c.update("db", spec({ version: "2" }));
    c.settle();
    expect(c.running("db").map((task) => task.spec.container.env.version)).to.deep.equal(["2"]);
  });

  it("is updated together with the other one", () => {
    watchedCluster(2);
    for (const version of ["1", "2"]) {
      c[version === "1" ? "create" : "update"]("db", spec({ version }));
      c[version === "1" ? "create" : "update"]("replica", spec({ avoid: ["db"], version }));
      c.settle();
    }
    const versions = ["db", "replica"].flatMap((name) =>
      c.running(name).map((task) => task.spec.container.env.version),
    );
    expect(versions).to.deep.equal(["2", "2"]);
  });

  it("is not drained to the node of the other one, and the drain warns", () => {
    watchedCluster(2);
    c.create("db", spec({ node: "n1" }));
    c.create("replica", spec({ avoid: ["db"] }));
    c.settle();
    setAvailability("n2", NodeAvailability.DRAIN);
    expect(checkEvictions(c.state, c.state.get("node", "n2"), c.cluster.now, true).join())
      .to.include("stays down")
      .and.include("it avoids db");
    c.settle();
    expect(nodesOf("replica")).to.deep.equal([]);
  });

  it("is not rebalanced to the same new node as the other one", () => {
    watchedCluster(2);
    c.create("db", spec({ replicas: 4, node: "n1" }));
    c.create("replica", spec({ avoid: ["db"], replicas: 4 }));
    c.settle();
    c.update("db", spec({ replicas: 4 }));
    c.settle();
    c.run((tx) => tx.put("node", makeNode("n3", { status: { state: NodeState.NODE_READY, addr: "192.0.2.3" } })));
    const { moves } = planRebalance(c.state, c.cluster.now);
    expect(new Set(moves.map(({ task, to }) => `${task.serviceName} ${to.id}`)).size).to.equal(1);
    expect(moves[0].to.id).to.equal("n3");
  });

  it("can't avoid itself, and is warned of a name that no service has", () => {
    watchedCluster(1);
    expect(() => c.create("db", spec({ avoid: ["db"] }))).to.throw(/can't avoid itself/);
    expect(() => c.create("db", spec({ avoid: ["a,b"] }))).to.throw(/not the name of a service/);
    expect(avoidWarnings(c.state, c.create("replica", spec({ avoid: ["bd"] })).spec).join()).to.include(
      "no such service",
    );
  });
});
