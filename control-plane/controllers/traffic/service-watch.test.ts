import { expect } from "chai";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { ServiceLoad } from "#proto/gen/traffic.ts";
import { ServiceWatch } from "./service-watch.ts";

describe("an autoscaled service of which only four of ten replicas run", () => {
  const replicasAfter = ({ cpus, ageMs }) => {
    const c = operatedCluster(1);
    c.create("web", { replicas: 10, autoscale: { min: 1, max: 20, cpuPercent: 70 } });
    c.settle();
    const [watch, tasks] = [new ServiceWatch(0), c.running("web").slice(0, 4)];
    const load = ServiceLoad.fromPartial({ nanoCpus: Object.fromEntries(tasks.map(({ id }) => [id, cpus * 1e9])) });
    for (let now = 0; now < 400_000; now += 3_000) {
      watch.add(tasks[0].nodeId, load, now);
      const state = { tasksOfService: () => tasks.map((task) => ({ ...task, runningSince: now - ageMs })) };
      const write = watch.decide(state, c.service("web"), { now, monotonic: now });
      if (write) c.run((tx) => write(tx, c.ctx));
    }
    return c.service("web").spec.replicas;
  };

  it("keeps its number while these are overloaded, also if they keep restarting", () => {
    for (const ageMs of [600_000, 40_000]) expect(replicasAfter({ cpus: 1, ageMs })).to.equal(10);
  });

  it("shrinks if these have little to do", () => {
    expect(replicasAfter({ cpus: 0.3, ageMs: 600_000 })).to.equal(2);
  });
});
