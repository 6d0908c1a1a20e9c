import { expect } from "chai";
import { seededRandom } from "#base/testing/seeded-random.ts";
import * as ops from "#control-plane/operations/index.ts";
import {
  createFakeCluster,
  type FakeCluster,
  makeNode,
  makeSpec,
  setSpec,
} from "#control-plane/orchestrator/testing/fake-cluster.ts";
import {
  type DeepPartial,
  Mount,
  NodeAvailability,
  PortConfig,
  PortMode,
  PortProtocol,
  RestartCondition,
  ServiceMode,
  type Task,
  UpdateOrder,
} from "#proto/gen/types.ts";
import { isLive, isRunning } from "#proto/model/task.ts";
import { planRebalance } from "./rebalance.ts";

const deploy = (cluster: FakeCluster, ...[name, ...spec]: Parameters<typeof makeSpec>): void => {
  cluster.commit((tx) => setSpec(tx, name, makeSpec(name, ...spec)));
  cluster.settle(10_000);
};

const join = (cluster: FakeCluster, id: string, fields: DeepPartial<ReturnType<typeof makeNode>> = {}): void =>
  cluster.commit((tx) => tx.put("node", { ...makeNode(id, fields), meta: tx.get("node", id)?.meta }));

const plan = (cluster: FakeCluster) => planRebalance(cluster.state, cluster.now);

/** Writes the plan, as the API does. Returns the number of moves. */
const begin = (cluster: FakeCluster): number => {
  const { moves } = ops.rebalance(cluster.state, cluster.now);
  cluster.commit((tx) => ops.beginMoves(tx, moves));
  return moves.length;
};

const tasksPerNode = (cluster: FakeCluster, serviceId?: string): Record<string, number> => {
  const all = serviceId === undefined ? [...cluster.state.all("task")] : cluster.tasks(serviceId);
  return Object.fromEntries(
    [...Map.groupBy(all.filter(isLive), (task) => task.nodeId)].map(([id, t]) => [id, t.length]),
  );
};

const step = (cluster: FakeCluster): boolean => {
  const before = cluster.state.index;
  cluster.control();
  return cluster.agentStep() || cluster.state.index !== before;
};

describe("rebalancing", () => {
  it("fills a new node with as few moves as possible, and then finds nothing to do", () => {
    const cluster = createFakeCluster(1, 3);
    deploy(cluster, "web", 9);
    deploy(cluster, "db", 3);
    expect(plan(cluster).moves).to.deep.equal([]);
    join(cluster, "n4");
    expect(begin(cluster)).to.equal(3);
    cluster.settle();
    expect(tasksPerNode(cluster)).to.deep.equal({ n1: 3, n2: 3, n3: 3, n4: 3 });
    expect(plan(cluster)).to.deep.equal({ moves: [], stays: [] });
  });

  it("names the moves in progress instead of planning again", () => {
    const cluster = createFakeCluster(2, 1);
    deploy(cluster, "web", 4);
    join(cluster, "n2");
    const first = ops.rebalance(cluster.state, cluster.now).answer;
    expect(first.moves.map(({ task, from, to }) => [task, from, to])).to.deep.equal([
      ["web.4", "n1", "n2"],
      ["web.3", "n1", "n2"],
    ]);
    begin(cluster);
    let left = 2;
    while (step(cluster)) {
      const { answer, moves } = ops.rebalance(cluster.state, cluster.now);
      expect(moves).to.deep.equal([]);
      expect(answer.moves.length).to.be.at.most(left);
      expect(answer.inProgress).to.equal(answer.moves.length > 0);
      for (const { from, to } of answer.moves) expect([from, to]).to.deep.equal(["n1", "n2"]);
      left = answer.moves.length;
    }
    expect(left).to.equal(0);
  });

  it("moves tasks by the service's parallelism, and waits for the delay", () => {
    const cluster = createFakeCluster(3, 1);
    deploy(cluster, "web", 8, {}, { update: { parallelism: 2, delayMs: 10_000 } });
    join(cluster, "n2");
    expect(begin(cluster)).to.equal(4);
    let fewest = 8;
    const run = () => {
      while (step(cluster)) fewest = Math.min(fewest, cluster.tasks().filter(isRunning).length);
    };
    run();
    expect(fewest).to.equal(6);
    expect(tasksPerNode(cluster)).to.deep.equal({ n1: 6, n2: 2 });
    cluster.now += 9_999;
    run();
    expect(tasksPerNode(cluster)).to.deep.equal({ n1: 6, n2: 2 });
    cluster.now += 1;
    run();
    expect(tasksPerNode(cluster)).to.deep.equal({ n1: 4, n2: 4 });
  });

  const startFirst = { update: { parallelism: 1, order: UpdateOrder.START_FIRST } };

  it("with start-first, stops a task only after its replacement runs", () => {
    const cluster = createFakeCluster(4, 1);
    deploy(cluster, "web", 4, {}, startFirst);
    join(cluster, "n2");
    begin(cluster);
    while (step(cluster)) {
      const running = cluster.tasks().filter(isRunning);
      expect(new Set(running.map((task) => task.slot)).size).to.equal(4);
      expect(cluster.tasks().filter(isLive).length).to.be.at.most(5);
    }
    expect(tasksPerNode(cluster)).to.deep.equal({ n1: 2, n2: 2 });
  });

  it("with start-first, keeps a task whose replacement fails", () => {
    const cluster = createFakeCluster(5, 1);
    deploy(cluster, "web", 4, { restart: { condition: RestartCondition.RESTART_ANY, delayMs: 1_000 } }, startFirst);
    const before = cluster.tasks();
    join(cluster, "n2");
    begin(cluster);
    cluster.fate = (task: Task) => (task.nodeId === "n2" ? "reject" : "run");
    cluster.settle(60_000);
    expect(
      cluster
        .tasks()
        .filter(isLive)
        .map(({ id }) => id),
    ).to.have.members(before.map(({ id }) => id));
    expect(ops.rebalance(cluster.state, cluster.now).answer).to.deep.include({ inProgress: false, moves: [] });
    expect(plan(cluster).stays[0]!.reason).to.equal("its tasks have failed on nodes with fewer tasks");
  });

  it("cancels moves to a node that can't take the tasks any more, and those of a service that is updated", () => {
    const cluster = createFakeCluster(6, 1);
    deploy(cluster, "web", 4);
    deploy(cluster, "db", 4);
    join(cluster, "n2");
    begin(cluster);
    join(cluster, "n2", { spec: { availability: NodeAvailability.PAUSE } });
    cluster.settle();
    expect(tasksPerNode(cluster)).to.deep.equal({ n1: 8 });
    expect(cluster.tasks("db").every((task) => task.moveTo === "")).to.equal(true);
    join(cluster, "n2");
    begin(cluster);
    deploy(cluster, "web", 4, { container: { image: "localhost/web:1", env: { a: "b" } } });
    cluster.settle(60_000);
    expect(cluster.tasks().filter(isLive)).to.have.length(4);
    expect(ops.rebalance(cluster.state, cluster.now).answer.inProgress).to.equal(false);
  });

  it("explains which tasks can't move", () => {
    const cluster = createFakeCluster(7, 1);
    const data = { ...Mount.fromPartial({}), type: "volume", source: "data", target: "/data" };
    const image = "localhost/web:1";
    const port = PortConfig.fromPartial({ mode: PortMode.HOST, protocol: PortProtocol.TCP, target: 80, published: 80 });
    deploy(cluster, "bound", 2, { container: { image, mounts: [data] } });
    deploy(cluster, "constrained", 1, { placement: { constraints: ["node.id==n1"] } });
    deploy(cluster, "large", 1, { reservations: { nanoCpus: 2e9 } });
    deploy(cluster, "once", 1, { restart: { condition: RestartCondition.RESTART_NONE } });
    deploy(cluster, "job", 1, {}, { serviceMode: ServiceMode.REPLICATED_JOB });
    deploy(cluster, "agent", 0, {}, { serviceMode: ServiceMode.GLOBAL });
    deploy(cluster, "proxy", 1, {}, { ports: [port] });
    const small = makeNode("n2").description!;
    const taken = { protocol: PortProtocol.TCP, port: 80, hostIp: "", owner: "nginx" };
    const description = { ...small, resources: { nanoCpus: 1e9, memoryBytes: 1e9 }, hostPorts: [taken] };
    join(cluster, "n2", { description });
    cluster.settle();
    const { moves, stays } = plan(cluster);
    expect(moves).to.deep.equal([]);
    expect(Object.fromEntries(stays.map(({ service, reason }) => [service!.id, reason]))).to.deep.equal({
      bound: "the data of volume data is on this node",
      constrained: "node.id==n1 not satisfied on n2",
      large: "insufficient resources on n2: 2 CPUs requested, at most 1 CPUs free (n2)",
      once: "its restart condition allows no other task",
      job: "the tasks of jobs do not move",
      agent: "global services have a task on each node",
      proxy: "port 80/tcp in use on n2",
    });
  });

  it("respects placement preferences and the maximum of replicas per node", () => {
    const cluster = createFakeCluster(8, 0);
    const rack = (dc: string) => ({
      spec: { availability: NodeAvailability.ACTIVE, annotations: { labels: { dc } } },
    });
    join(cluster, "n1", rack("a"));
    join(cluster, "n2", rack("b"));
    deploy(cluster, "web", 8, { placement: { spread: ["node.labels.dc"] } });
    join(cluster, "n3", rack("b"));
    expect(plan(cluster).moves.map(({ from, to }) => [from.id, to.id])).to.deep.equal([
      ["n2", "n3"],
      ["n2", "n3"],
    ]);
    deploy(cluster, "web", 0);
    deploy(cluster, "few", 3, { placement: { maxReplicasPerNode: 1 } });
    deploy(cluster, "many", 9);
    join(cluster, "n4", rack("c"));
    const toNew = plan(cluster).moves.map(({ task }) => task.serviceName);
    expect(toNew.filter((name) => name === "few").length).to.be.at.most(1);
    expect(toNew).to.have.length(3);
  });

  it("never makes the balance worse, and finds nothing after its moves (random clusters)", () => {
    for (let seed = 1; seed <= 60; seed++) {
      const random = seededRandom(seed);
      const cluster = createFakeCluster(seed, 2 + random.int(3));
      const services = Array.from({ length: 1 + random.int(5) }, (_, i) => `s${i}`);
      for (const id of services) {
        const order = random.int(2) === 0 ? UpdateOrder.START_FIRST : UpdateOrder.STOP_FIRST;
        const spread = random.int(3) === 0 ? ["node.labels.dc"] : [];
        const constraints = random.int(4) === 0 ? ["node.id!=n2"] : [];
        const serviceMode = random.int(5) === 0 ? ServiceMode.GLOBAL : ServiceMode.REPLICATED;
        const replicas = serviceMode === ServiceMode.GLOBAL ? 0 : random.int(9);
        const update = { parallelism: random.int(3), order };
        deploy(cluster, id, replicas, { placement: { spread, constraints } }, { update, serviceMode });
      }
      for (let i = 0; i < 1 + random.int(3); i++)
        join(cluster, `m${i}`, {
          spec: { availability: NodeAvailability.ACTIVE, annotations: { labels: { dc: String(random.int(2)) } } },
        });
      cluster.settle();
      const squares = (counts: Record<string, number>) => Object.values(counts).reduce((sum, n) => sum + n * n, 0);
      const before = squares(tasksPerNode(cluster));
      begin(cluster);
      cluster.settle();
      expect(squares(tasksPerNode(cluster)), `seed ${seed}`).to.be.at.most(before);
      expect(plan(cluster).moves, `seed ${seed}`).to.deep.equal([]);
    }
  });
});
