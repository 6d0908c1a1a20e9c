import { expect } from "chai";
import * as ops from "#control-plane/operations/index.ts";
import { rolloutOf } from "#control-plane/orchestrator/rollout/progress.ts";
import { createFakeCluster, type FakeCluster, makeNode } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { RolloutPhase } from "#proto/gen/control.ts";
import {
  type DeepPartial,
  Network,
  NodeAvailability,
  RestartCondition,
  type Schedule,
  ScheduleOverlap,
  type Service,
  ServiceMode,
  ServiceSpec,
  TaskState,
} from "#proto/gen/types.ts";
import { createdAt, isLive, observed } from "#proto/model/task.ts";

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;

const NIGHTLY = { cron: "0 3 * * *" };
const HOURLY = { cron: "0 * * * *" };

const spec = (version: string, schedule?: DeepPartial<Schedule>, more: DeepPartial<ServiceSpec> = {}): ServiceSpec =>
  ServiceSpec.fromPartial({
    annotations: { name: "job" },
    serviceMode: ServiceMode.REPLICATED_JOB,
    replicas: 2,
    task: { container: { image: "localhost/web:1", env: { version } } },
    ...(schedule && { schedule }),
    ...more,
  });
const job = (cluster: FakeCluster): Service => cluster.state.serviceByName("job")!;

/** A cluster of two nodes with the job. Its tasks succeed at once. */
const created = (wanted: ServiceSpec, at = "2027-01-10T12:00Z", seed = 1): FakeCluster => {
  const cluster = createFakeCluster(seed, 2);
  cluster.now = Date.parse(at);
  cluster.fate = () => "complete";
  cluster.commit((tx) => {
    const bridge = { annotations: { name: "bridge" }, driver: "bridge" };
    tx.put("network", Network.fromPartial({ id: "bridge", predefined: true, spec: bridge }));
    ops.createService(tx, cluster.ctx, { spec: wanted });
  });
  cluster.settle();
  return cluster;
};

/** Updates the job as a user does. Rolls it back if no spec is given. */
const change = (cluster: FakeCluster, wanted?: ServiceSpec): void => {
  cluster.commit((tx) => {
    const { id, meta } = job(cluster);
    ops.updateService(tx, cluster.ctx, { id, version: meta!.version, spec: wanted, rollback: wanted === undefined });
  });
  cluster.settle();
};
const phase = (cluster: FakeCluster): RolloutPhase =>
  rolloutOf({ tx: cluster.state, service: job(cluster) }, cluster.tasks(job(cluster).id), cluster.now).phase;

/** The tasks of one slot, oldest first: "10T03:00 v1". */
const runs = (cluster: FakeCluster, slot = 1): string[] =>
  cluster
    .tasks(job(cluster).id)
    .filter((task) => task.slot === slot)
    .sort((a, b) => createdAt(a) - createdAt(b))
    .map((task) => `${new Date(createdAt(task)).toISOString().slice(8, 16)} v${task.spec?.container?.env.version}`);

describe("jobs with a schedule", () => {
  it("run at each scheduled time, but not when they are created", () => {
    const cluster = created(spec("1", NIGHTLY));
    expect(runs(cluster)).to.deep.equal([]);
    expect(phase(cluster)).to.equal(RolloutPhase.ROLLOUT_ARRIVED);
    cluster.settle(2 * DAY);
    for (const slot of [1, 2]) expect(runs(cluster, slot)).to.deep.equal(["11T03:00 v1", "12T03:00 v1"]);
    const { startedAt, endedAt, nextAt } = job(cluster).runs!;
    expect([startedAt, endedAt, nextAt]).to.deep.equal(
      ["2027-01-12T03:00Z", "2027-01-12T03:00Z", "2027-01-13T03:00Z"].map((at) => Date.parse(at)),
    );
  });

  it("keep as many former runs as other services keep tasks", () => {
    const cluster = created(spec("1", HOURLY));
    cluster.settle(DAY);
    expect(runs(cluster)).to.have.length(6);
    expect(runs(cluster).at(-1)).to.equal("11T12:00 v1");
  });

  it("run once on each node in mode global-job, and on new nodes from the next run", () => {
    const cluster = created(spec("1", NIGHTLY, { serviceMode: ServiceMode.GLOBAL_JOB, replicas: 0 }));
    const nodes = () => cluster.tasks(job(cluster).id).map((task) => task.nodeId);
    cluster.settle(DAY);
    expect(nodes()).to.have.members(["n1", "n2"]);
    cluster.commit((tx) => tx.put("node", makeNode("n3")));
    cluster.settle();
    expect(nodes()).to.have.length(2);
    cluster.settle(DAY);
    expect(nodes()).to.have.members(["n1", "n2", "n1", "n2", "n3"]);
  });

  it("run once after a time without a leader", () => {
    const cluster = created(spec("1", HOURLY));
    cluster.now += 3 * DAY + 20 * MINUTE;
    cluster.settle(HOUR);
    expect(runs(cluster)).to.deep.equal(["13T12:20 v1", "13T13:00 v1"]);
  });

  describe("record the runs that they skip", () => {
    const skipped = (cluster: FakeCluster) => {
      const found = job(cluster).runs!.skipped;
      return found && `${found.count} since ${new Date(found.since).toISOString().slice(11, 16)}: ${found.reason}`;
    };

    it("without a leader, until a run begins on time", () => {
      const cluster = created(spec("1", HOURLY));
      cluster.now += 3 * HOUR + 20 * MINUTE;
      cluster.settle(MINUTE);
      expect(skipped(cluster)).to.equal("2 since 13:00: the managers had no leader at that time");
      cluster.settle(HOUR);
      expect(skipped(cluster)).to.equal(undefined);
    });

    it("but not one that is only late", () => {
      const cluster = created(spec("1", HOURLY));
      cluster.now += HOUR + 20 * MINUTE;
      cluster.settle(MINUTE);
      expect([runs(cluster).length, skipped(cluster)]).to.deep.equal([1, undefined]);
    });

    it("while the previous run is active, until a user forces one", () => {
      const cluster = created(spec("1", HOURLY));
      cluster.fate = () => "run";
      cluster.settle(3 * HOUR + MINUTE);
      expect(skipped(cluster)).to.equal("2 since 14:00: the previous run had not ended");
      const forced = spec("1", HOURLY);
      forced.task!.forceUpdate = 1;
      change(cluster, forced);
      expect(skipped(cluster)).to.equal(undefined);
    });

    it("while a dependency is not ready", () => {
      const cluster = created(spec("1", HOURLY, { dependsOn: [{ service: "db" }] }));
      cluster.settle(HOUR + MINUTE);
      expect(skipped(cluster)).to.equal(undefined);
      cluster.settle(2 * HOUR);
      expect(skipped(cluster)).to.equal("2 since 13:00: the run was still waiting for db, which does not exist");
    });
  });

  it("do not repeat a run if the clock goes back a little, and continue after a correction", () => {
    const cluster = created(spec("1", HOURLY));
    cluster.settle(HOUR);
    cluster.now -= 5 * MINUTE;
    cluster.settle(20 * MINUTE);
    expect(runs(cluster)).to.deep.equal(["10T13:00 v1"]);
    cluster.now += 1_000 * DAY;
    cluster.settle();
    cluster.now -= 1_000 * DAY;
    cluster.settle(HOUR);
    expect(new Date(job(cluster).runs!.startedAt).toISOString()).to.equal("2027-01-10T14:00:00.000Z");
  });

  it("skip a time at which the last run is in progress", () => {
    const cluster = created(spec("1", HOURLY));
    cluster.fate = () => "run";
    cluster.settle(2 * HOUR);
    expect(runs(cluster)).to.deep.equal(["10T13:00 v1"]);
    cluster.fate = () => "complete";
    cluster.settle(HOUR);
    expect(runs(cluster)).to.deep.equal(["10T13:00 v1", "10T15:00 v1"]);
  });

  it("run late if the last run ended while no manager was leading", () => {
    const cluster = created(spec("1", HOURLY));
    cluster.fate = () => "run";
    cluster.settle(HOUR);
    cluster.fate = () => "complete";
    while (cluster.agentStep());
    cluster.now += HOUR + MINUTE;
    cluster.settle();
    expect(runs(cluster)).to.deep.equal(["10T13:00 v1", "10T14:01 v1"]);
  });

  it("replace a run that is in progress, if the overlap policy says so", () => {
    const cluster = created(spec("1", { ...HOURLY, overlap: ScheduleOverlap.OVERLAP_REPLACE }));
    cluster.fate = () => "run";
    cluster.settle(2 * HOUR);
    expect(runs(cluster)).to.deep.equal(["10T13:00 v1", "10T14:00 v1"]);
    const live = cluster.tasks(job(cluster).id).filter(isLive);
    expect(live.map(createdAt)).to.deep.equal([cluster.now, cluster.now]);
  });

  it("finish a run with limited concurrency before the next one", () => {
    const cluster = created(spec("1", HOURLY, { replicas: 5, maxConcurrent: 2 }));
    cluster.settle(2 * HOUR);
    for (const slot of [1, 5]) expect(runs(cluster, slot)).to.deep.equal(["10T13:00 v1", "10T14:00 v1"]);
  });

  it("use a new spec and number of replicas from the next run", () => {
    const cluster = created(spec("1", NIGHTLY));
    cluster.settle(DAY);
    change(cluster, spec("2", NIGHTLY, { replicas: 3 }));
    expect([runs(cluster), runs(cluster, 3)]).to.deep.equal([["11T03:00 v1"], []]);
    expect(phase(cluster)).to.equal(RolloutPhase.ROLLOUT_ARRIVED);
    cluster.settle(DAY);
    expect([runs(cluster), runs(cluster, 3)]).to.deep.equal([["11T03:00 v1", "12T03:00 v2"], ["12T03:00 v2"]]);
    change(cluster);
    cluster.settle(DAY);
    expect(runs(cluster).slice(1)).to.deep.equal(["12T03:00 v2", "13T03:00 v1"]);
  });

  it("run immediately with --force", () => {
    const cluster = created(spec("1", NIGHTLY));
    const forced = spec("1", NIGHTLY);
    change(cluster, { ...forced, task: { ...forced.task!, forceUpdate: 1 } });
    expect(runs(cluster)).to.deep.equal(["10T12:00 v1"]);
    cluster.settle(DAY);
    expect(runs(cluster)).to.deep.equal(["10T12:00 v1", "11T03:00 v1"]);
  });

  it("report a run that has failed", () => {
    const restart = { condition: RestartCondition.RESTART_NONE };
    const cluster = created(spec("1", HOURLY, { task: { container: { image: "localhost/web:1" }, restart } }));
    cluster.fate = () => "fail";
    cluster.settle(HOUR);
    expect(phase(cluster)).to.equal(RolloutPhase.ROLLOUT_FAILED);
    cluster.fate = () => "complete";
    cluster.settle(HOUR);
    expect(phase(cluster)).to.equal(RolloutPhase.ROLLOUT_ARRIVED);
  });

  it("follow a new schedule from the time of the change", () => {
    const cluster = created(spec("1", { cron: "0 0 1 * *" }));
    change(cluster, spec("1", NIGHTLY));
    expect(runs(cluster)).to.deep.equal([]);
    cluster.settle(DAY);
    expect(runs(cluster)).to.deep.equal(["11T03:00 v1"]);
  });

  it("do not run when the schedule is added or removed, but after the next update", () => {
    const cluster = created(spec("1"));
    change(cluster, spec("2", NIGHTLY));
    expect(runs(cluster)).to.deep.equal(["10T12:00 v1"]);
    change(cluster, spec("2"));
    cluster.settle(2 * DAY);
    expect(runs(cluster)).to.deep.equal(["10T12:00 v1"]);
    change(cluster, spec("3"));
    expect(runs(cluster)).to.deep.equal(["10T12:00 v1", "12T12:00 v3"]);
    expect(cluster.tasks(job(cluster).id).every((task) => observed(task) === TaskState.TASK_COMPLETE)).to.equal(true);
  });

  it("complete each slot once in each run, whatever happens to tasks and nodes", () => {
    for (let seed = 1; seed <= 12; seed++) {
      const overlap = seed % 2 === 0 ? ScheduleOverlap.OVERLAP_REPLACE : ScheduleOverlap.OVERLAP_SKIP;
      const cluster = created(
        spec("1", { ...HOURLY, overlap }, { replicas: 4, maxConcurrent: seed % 3 }),
        undefined,
        seed,
      );
      const { random } = cluster;
      cluster.fate = () => (["run", "fail", "reject", "complete", "complete"] as const)[random.int(5)]!;
      for (let step = 0; step < 500; step++) {
        const dice = random.int(100);
        if (dice < 5) cluster.now += random.int(40) * MINUTE;
        else if (dice < 8) {
          const availability = [NodeAvailability.ACTIVE, NodeAvailability.DRAIN][random.int(2)]!;
          cluster.commit((tx) =>
            tx.put("node", { ...tx.get("node", "n1")!, spec: makeNode("n1", { spec: { availability } }).spec }),
          );
        } else if (dice < 50) cluster.control("all", { writes: 1 + random.int(5), tasks: 10 });
        else cluster.agentStep();
        const ended = cluster
          .tasks(job(cluster).id)
          .filter(
            (task) => task.specVersion >= job(cluster).runs!.specVersion && observed(task) === TaskState.TASK_COMPLETE,
          );
        expect(new Set(ended.map((task) => task.slot)).size, `seed ${seed}`).to.equal(ended.length);
      }
      cluster.fate = () => "complete";
      cluster.settle(HOUR);
      cluster.settle(HOUR);
      const { startedAt, endedAt } = job(cluster).runs!;
      expect(endedAt, `seed ${seed}`).to.be.at.least(startedAt);
      expect(startedAt % HOUR, `seed ${seed}`).to.equal(0);
      expect(cluster.now - startedAt, `seed ${seed}`).to.be.below(HOUR);
    }
  });

  it("run once a day when daylight saving begins and ends", () => {
    const schedule = { cron: "30 2 * * *", timeZone: "Europe/Berlin" };
    const spring = created(spec("1", schedule), "2027-03-27T12:00Z");
    spring.settle(2 * DAY);
    expect(runs(spring)).to.deep.equal(["28T01:00 v1", "29T00:30 v1"]);
    const autumn = created(spec("1", schedule), "2027-10-30T12:00Z");
    autumn.settle(2 * DAY);
    expect(runs(autumn)).to.deep.equal(["31T00:30 v1", "01T01:30 v1"]);
  });
});
