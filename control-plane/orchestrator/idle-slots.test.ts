import { expect } from "chai";
import { sameData } from "#base/same-data.ts";
import { repetitions } from "#base/testing/repetitions.ts";
import { WorkQueue } from "#control-plane/controllers/work-queue.ts";
import { UpdateState } from "#proto/gen/types.ts";
import type { IdleSlots } from "./idle-slots.ts";
import { orchestrate } from "./orchestrate.ts";
import { createFakeCluster, type FakeCluster, makeSpec, setSpec } from "./testing/fake-cluster.ts";
import { createWalk } from "./testing/random-walk.ts";

const SEEDS = repetitions(30);

/** The writes and timers of a run, which is not committed. New tasks are identified by their names. */
const decisionsOf = ({ state, now }: FakeCluster, idle?: IdleSlots): unknown => {
  const tx = state.begin();
  let ids = 0;
  const { wakes } = orchestrate(tx, { now, newId: () => `new${ids++}` }, "all", undefined, undefined, idle);
  const tasks = [...tx.written("task")]
    .filter(({ before, after }) => before ?? after)
    .map(({ before, after }) => ({ ...after, id: before?.id ?? after!.name }))
    .sort((a, b) => a.id.localeCompare(b.id));
  return { tasks, services: [...tx.written("service")], wakes: [...wakes] };
};

/** Compares the decisions with and without the cache after each command. Returns the numbers of omitted slots. */
const compareAlways = (cluster: FakeCluster): { current: number; outdated: number } => {
  const queue = new WorkQueue();
  const omitted = { current: 0, outdated: 0 };
  cluster.state.watch((batch) => {
    queue.stateChanged(batch);
    queue.next(cluster.state, cluster.now);
    const [cached, complete] = [decisionsOf(cluster, queue.idleSlots), decisionsOf(cluster)];
    if (!sameData(cached, complete)) expect(cached).to.deep.equal(complete);
    const counts = queue.idleSlots.select(cluster.state.begin(), "web")?.counts;
    omitted.current += counts?.current ?? 0;
    omitted.outdated += counts?.outdated ?? 0;
  });
  return omitted;
};

describe("leaving out idle slots", () => {
  it(`changes no decision in random histories (${SEEDS} seeds)`, () => {
    let omitted = 0;
    for (let seed = 1; seed <= SEEDS; seed++) {
      const { cluster, act, settle } = createWalk(seed, undefined, { jobs: seed % 2 === 0 });
      const counts = compareAlways(cluster);
      try {
        for (let step = 1; step <= 600; step++) {
          act();
          if (step % 60 !== 0) continue;
          settle();
          cluster.now += 1_000;
        }
      } catch (error) {
        throw new Error(`seed ${seed}`, { cause: error });
      }
      omitted += counts.current;
    }
    expect(omitted).to.be.above(0);
  });

  it("changes no decision while a service is scaled, and updated until too many tasks have failed", () => {
    const cluster = createFakeCluster(1, 3);
    const omitted = compareAlways(cluster);
    const update = { parallelism: 2, monitorMs: 1_000, maxFailureRatio: 0.1 };
    const deploy = (forceUpdate: number): void => {
      const task = { forceUpdate, restart: { delayMs: 3_000 } };
      cluster.commit((tx) => setSpec(tx, "web", makeSpec("web", 20, task, { update })));
      cluster.settle(20_000);
    };
    const web = () => cluster.state.get("service", "web")!;
    const scale = (replicas: number): void => {
      cluster.commit((tx) => tx.put("service", { ...web(), spec: { ...web().spec!, replicas } }));
      cluster.settle(2_000);
    };
    deploy(0);
    [22, 23, 17, 20].forEach(scale);
    cluster.fate = ({ slot, id }) => {
      const first = cluster.tasks().find((task) => task.slot === slot && task.specVersion === 2);
      return slot % 6 === 3 && id === first?.id ? "fail" : "run";
    };
    deploy(1);
    expect(web().updateStatus).to.include({ state: UpdateState.UPDATE_PAUSED, message: "3 of 20 tasks failed" });
    [21, 22, 10].forEach(scale);
    expect(Math.min(omitted.current, omitted.outdated)).to.be.above(0);
  });
});
