import { expect } from "chai";
import { repetitions } from "#base/testing/repetitions.ts";
import { rebalance } from "#control-plane/operations/index.ts";
import type { StateBatch } from "#control-plane/state/types.ts";
import { TaskState, UpdateState } from "#proto/gen/types.ts";
import { isLost, isSilent } from "#proto/model/node.ts";
import { hasEnded, isLeaving, isRunning } from "#proto/model/task.ts";
import type { FakeCluster } from "./testing/fake-cluster.ts";
import { createWalk } from "./testing/random-walk.ts";

const SEEDS = repetitions(60);
const STEPS = 400;

/** A slot has at most one task that may run, or two with start-first during an update. Those that were on a silent node come on top. */
const checkSlots = (cluster: FakeCluster, unsupervised: Set<string>): void => {
  for (const { id, nodeId } of cluster.state.all("task"))
    if (isSilent(cluster.state.get("node", nodeId))) unsupervised.add(id);
  for (const [id, most] of [
    ["web", 1],
    ["db", 2],
    ["agent", 2],
  ] as const) {
    const wanted = cluster
      .tasks(id)
      .filter((task) => task.desiredState === TaskState.TASK_RUNNING && !hasEnded(task) && !unsupervised.has(task.id));
    for (const members of Map.groupBy(wanted, (task) => task.slot).values())
      expect(members.length, `${id}.${members[0]?.slot}`).to.be.at.most(most);
  }
};

/** A task may start only after all stopping tasks of its slot have ended, except those on lost nodes. */
const checkStarts = (batch: StateBatch, cluster: FakeCluster): void => {
  for (const event of batch.events) {
    if (event.table !== "task" || event.action === "remove") continue;
    const { id, slot, serviceId, desiredState } = event.object;
    // Standalone containers have no slots.
    if (serviceId === "") continue;
    if (desiredState !== TaskState.TASK_RUNNING || event.previous?.desiredState === desiredState) continue;
    // It has run all along.
    if (event.previous?.revocable) continue;
    const leaving = cluster.tasks(serviceId).filter((task) => task.slot === slot && isLeaving(task));
    const known = leaving.filter((task) => !isLost(cluster.state.get("node", task.nodeId)));
    expect(known, `${id} starts before ${known[0]?.id} has ended`).to.deep.equal([]);
  }
};

/**
 * With start-first a running task is stopped only when another one runs in its slot, or at the drain deadline of its
 * node. Scaling down uses REMOVE instead.
 */
const checkLeaves = (batch: StateBatch, cluster: FakeCluster): void => {
  for (const event of batch.events) {
    if (event.table !== "task" || event.action !== "update") continue;
    const { id, slot, serviceId, nodeId, desiredState } = event.object;
    if (serviceId !== "db" || desiredState !== TaskState.TASK_SHUTDOWN || !event.previous || !isRunning(event.previous))
      continue;
    const node = cluster.state.get("node", nodeId);
    if (hasEnded(event.object) || isLost(node)) continue;
    if (node!.drainDeadline !== 0 && node!.drainDeadline <= cluster.now) continue;
    const others = cluster.tasks(serviceId).filter((task) => task.slot === slot && isRunning(task));
    expect(others, `${id} leaves and nothing runs in its slot`).not.to.have.length(0);
  }
};

const checkGoal = (cluster: FakeCluster): void => {
  expect(rebalance(cluster.state, cluster.now).answer.inProgress, "unfinished moves").to.equal(false);
  const agents = cluster.tasks("agent").filter(isRunning);
  const agentNodes = cluster.state.get("service", "agent") === undefined ? [] : ["n1", "n2", "n3", "n4"];
  expect(agents.map((task) => task.nodeId).sort()).to.deep.equal(agentNodes);
  for (const id of ["web", "db"]) {
    const service = cluster.state.get("service", id);
    const running = cluster.tasks(id).filter(isRunning);
    expect(service?.pendingDelete ?? false).to.equal(false);
    expect(running.length, id).to.equal(service?.spec?.replicas ?? 0);
    expect(new Set(running.map((task) => task.slot)).size).to.equal(running.length);
    expect(cluster.tasks(id).filter((task) => !hasEnded(task)).length).to.equal(running.length);
    const status = service?.updateStatus?.state ?? UpdateState.UPDATE_STATE_UNSPECIFIED;
    expect([UpdateState.UPDATE_UPDATING, UpdateState.UPDATE_ROLLBACK_STARTED]).not.to.include(status);
  }
};

describe("orchestrator, random walks", () => {
  it(`reaches the desired state after any history and never runs a slot twice (${SEEDS} seeds)`, () => {
    for (let seed = 1; seed <= SEEDS; seed++) {
      try {
        const unsupervised = new Set<string>();
        const { cluster, act, settle } = createWalk(seed, (batch, walked) => {
          checkSlots(walked, unsupervised);
          checkStarts(batch, walked);
          checkLeaves(batch, walked);
        });
        for (let i = 0; i < STEPS; i++) act();
        settle();
        checkGoal(cluster);
        const before = cluster.state.index;
        cluster.control("all");
        expect(cluster.state.index, "a full pass finds nothing that the incremental ones missed").to.equal(before);
      } catch (error) {
        throw new Error(`seed ${seed}`, { cause: error });
      }
    }
  });
});
