import { expect } from "chai";
import {
  createFakeCluster,
  type FakeCluster,
  makeSpec,
  setSpec,
} from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { RestartCondition, ServiceMode, TaskState, UpdateOrder } from "#proto/gen/types.ts";
import { hasEnded, isLive, isRunning } from "#proto/model/task.ts";
import { beginEvacuation, isEvacuating } from "./evacuation.ts";

const deploy = (cluster: FakeCluster, ...[name, ...spec]: Parameters<typeof makeSpec>): void => {
  cluster.commit((tx) => setSpec(tx, name, makeSpec(name, ...spec)));
  cluster.settle(10_000);
};

const evacuate = (cluster: FakeCluster): void => cluster.commit((tx) => beginEvacuation(tx, "n1", cluster.now));

describe("moving the tasks off a node that shuts down", () => {
  for (const [order, fewest] of [
    [UpdateOrder.STOP_FIRST, 5],
    [UpdateOrder.START_FIRST, 6],
  ] as const)
    it(`keeps ${fewest} of 6 replicas running, and ends when all run elsewhere`, () => {
      const cluster = createFakeCluster(1, 3);
      deploy(cluster, "web", 6, {}, { update: { order, parallelism: 1 } });
      evacuate(cluster);
      for (let steps = 0; isEvacuating(cluster.state, "n1"); steps++) {
        expect(steps).to.be.below(200);
        cluster.control();
        cluster.agentStep();
        evacuate(cluster);
        expect(cluster.tasks().filter(isRunning).length).to.be.at.least(fewest);
      }
      const nodes = cluster.tasks().flatMap((task) => (isRunning(task) ? task.nodeId : []));
      expect(nodes.sort()).to.deep.equal(["n2", "n2", "n2", "n3", "n3", "n3"]);
      expect(cluster.state.tasksOfNode("n1").every(hasEnded)).to.equal(true);
    });

  for (const [order, fewest] of [
    [UpdateOrder.STOP_FIRST, 1],
    [UpdateOrder.START_FIRST, 2],
  ])
    for (const slot of [1, 2])
      it(`keeps ${fewest} of 2 replicas running during an update, if the node has slot ${slot}`, () => {
        const cluster = createFakeCluster(1, 3);
        const { state } = cluster;
        const update = { order, parallelism: 1 };
        deploy(cluster, "web", 2, {}, { update });
        const node = state.get("node", cluster.tasks().find((task) => task.slot === slot).nodeId);
        const description = { ...node.description, componentErrors: ["host: it is shutting down"] };
        cluster.commit((tx) => tx.put("node", { ...node, description }));
        cluster.fate = () => "hang";
        deploy(cluster, "web", 2, { forceUpdate: 1 }, { update });
        cluster.commit((tx) => beginEvacuation(tx, node.id, cluster.now));
        const expectEnough = () => {
          // The agent stops its containers as soon as it is told that the moves have ended.
          const stays = ({ nodeId }) => nodeId !== node.id || isEvacuating(state, node.id);
          expect(cluster.tasks().filter(isRunning).filter(stays).length).to.be.at.least(fewest);
        };
        cluster.settle(10_000);
        cluster.fate = () => "run";
        do {
          cluster.control();
          expectEnough();
        } while (cluster.agentStep());
        expect(isEvacuating(state, node.id)).to.equal(false);
      });

  it("leaves the tasks that no other node can take", () => {
    const cluster = createFakeCluster(1, 2);
    deploy(cluster, "bound", 1, { placement: { constraints: ["node.hostname==n1"] } });
    deploy(cluster, "each", 0, {}, { serviceMode: ServiceMode.GLOBAL });
    deploy(
      cluster,
      "job",
      2,
      { restart: { condition: RestartCondition.RESTART_ON_FAILURE } },
      { serviceMode: ServiceMode.REPLICATED_JOB },
    );
    evacuate(cluster);
    expect(isEvacuating(cluster.state, "n1")).to.equal(false);
    cluster.settle();
    const left = cluster.state.tasksOfNode("n1").filter(isLive);
    expect(left.map((task) => [task.serviceId, task.serviceTraits?.isJob])).to.have.deep.members([
      ["bound", false],
      ["each", false],
      ["job", true],
    ]);
  });
});

describe("attempts that a node has used without the managers", () => {
  it("count for the restart policy", () => {
    const cluster = createFakeCluster(1, 1);
    deploy(cluster, "web", 1, { restart: { condition: RestartCondition.RESTART_ANY, maxAttempts: 2 } });
    const task = cluster.tasks()[0]!;
    const status = { ...task.status!, state: TaskState.TASK_FAILED, attempts: { count: 2, since: cluster.now } };
    cluster.commit((tx) => tx.put("task", { ...task, status }));
    cluster.settle(10_000);
    expect(cluster.tasks().map(({ id }) => id)).to.deep.equal([task.id]);
  });
});
