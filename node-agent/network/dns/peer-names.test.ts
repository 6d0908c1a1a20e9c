// The names of tasks that are not healthy, from the state of the managers to the answers on a node.
import { expect } from "chai";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { nodeView } from "#control-plane/nodes/view/testing/node-view.ts";
import { createFakeCluster, makeNetwork, makeSpec, setSpec } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { resolve } from "#net/dns/zone.ts";
import { applyAssignments, emptyView } from "#node-agent/cluster/session/view.ts";
import { Zones } from "#node-agent/network/dns/zones.ts";
import { createUsableBackends } from "#node-agent/network/reconciler/usable-backends.ts";
import { Assignments, Assignments_Kind } from "#proto/gen/dispatcher.ts";
import { HealthState, TaskState } from "#proto/gen/types.ts";

describe("names of tasks that start or are unhealthy", () => {
  let cluster: ReturnType<typeof createFakeCluster>;
  let zones: Zones;
  let view = emptyView;
  let dead = "";
  const networks = [{ target: "net1" }];
  const create = (name, replicas) => cluster.commit((tx) => setSpec(tx, name, makeSpec(name, replicas, { networks })));
  const taskOf = (slot, service = "etcd") => cluster.tasks(service).find((task) => task.slot === slot);
  const address = (task) => task.attachments[0].ipv4.split("/")[0];
  const slots = (...numbers) => numbers.map((slot) => address(taskOf(slot))).sort();
  const change = (slot, fields) => cluster.commit((tx) => tx.put("task", { ...taskOf(slot), ...fields }));
  const setStatus = (slot, fields) => change(slot, { status: { ...taskOf(slot).status, ...fields } });

  /** Sends only what has changed, as the leader does. The first replica asks. */
  const ask = (name, type = "A") => {
    const items = nodeView(cluster.state, taskOf(1).nodeId);
    const put = [...items.values()].filter((item) => JSON.stringify(item) !== JSON.stringify(view.items.get(item.key)));
    const remove = [...view.items.keys()].filter((key) => !items.has(key));
    view = applyAssignments(view, { ...Assignments.fromPartial({ kind: Assignments_Kind.INCREMENTAL, remove }), put });
    zones.update(createUsableBackends({ isServing: ({ id }) => id !== dead, silent: () => [] }).filter(view));
    const verdict = resolve(zones.of(taskOf(1)), name, type, seededRandom(1));
    return verdict.kind === "records" ? verdict.answers.map(({ data }) => data).sort() : verdict.kind;
  };

  beforeEach(() => {
    cluster = createFakeCluster(1, 3);
    [zones, view, dead] = [new Zones(emptyView), emptyView, ""];
    cluster.commit((tx) => tx.put("network", makeNetwork("net1")));
    create("etcd", 3);
  });

  it("exist as soon as the tasks have nodes, and each means its own replica", () => {
    cluster.control();
    expect(taskOf(2).status.state).to.equal(TaskState.TASK_ASSIGNED);
    for (const name of ["2.etcd", "etcd.2", "2.etcd.net1", taskOf(2).id])
      expect(ask(name), name).to.deep.equal(slots(2));
    expect(ask("peers.etcd")).to.deep.equal(slots(1, 2, 3));
    expect(ask(`${slots(2)[0].split(".").reverse().join(".")}.in-addr.arpa`, "PTR")).to.deep.equal(["etcd.2.net1"]);
    expect(ask("tasks.etcd")).to.deep.equal(slots(1));
    expect(ask("4.etcd")).to.equal("nxdomain");
  });

  it("stay while a task is unhealthy, and end when it is told to stop", () => {
    cluster.settle();
    expect(ask("tasks.etcd")).to.deep.equal(slots(1, 2, 3));
    setStatus(2, { health: { state: HealthState.HEALTH_UNHEALTHY, results: [] } });
    expect([ask("tasks.etcd"), ask("peers.etcd"), ask("2.etcd")]).to.deep.equal([
      slots(1, 3),
      slots(1, 2, 3),
      slots(2),
    ]);
    change(2, { desiredState: TaskState.TASK_SHUTDOWN });
    expect([ask("peers.etcd"), ask("2.etcd")]).to.deep.equal([slots(1, 3), "nxdomain"]);
  });

  it("stay if only the node knows that its task is unhealthy", () => {
    cluster.settle();
    dead = taskOf(1).id;
    expect([ask("tasks.etcd"), ask("peers.etcd"), ask("1.etcd")]).to.deep.equal([
      slots(2, 3),
      slots(1, 2, 3),
      slots(1),
    ]);
  });

  it("leave the name of a slot to its healthy task", () => {
    cluster.settle();
    const old = taskOf(2);
    const attachments = [{ ...old.attachments[0], ipv4: address(old).replace(/\d+$/, "200/24") }];
    const status = { ...old.status, state: TaskState.TASK_STARTING };
    cluster.commit((tx) => tx.put("task", { ...old, id: "new", meta: undefined, attachments, status }));
    expect(ask("2.etcd")).to.deep.equal([address(old)]);
    expect(ask("peers.etcd")).to.have.length(4);
  });

  it("take no name from other services or from the internet", () => {
    for (const name of ["peers", "peers.etcd", "php8.2"]) create(name, 1);
    cluster.settle();
    expect(ask("peers.1")).to.deep.equal([address(taskOf(1, "peers"))]);
    expect(ask("peers.etcd")).to.deep.equal([address(taskOf(1, "peers.etcd"))]);
    expect(ask("peers.php8.2")).to.deep.equal([address(taskOf(1, "php8.2"))]);
    expect(ask("peers.org")).to.equal("unknown");
  });
});
