import { expect } from "chai";
import { createHistory, type Measured } from "#node-agent/reports/usage/history.ts";
import { MAX_SAMPLES } from "#proto/model/usage-history.ts";

/** A task that has used half a CPU and 100 bytes per second since second 0. */
const task = (taskId: string, second: number): Measured => ({
  taskId,
  serviceId: taskId.split(".")[0]!,
  counters: {
    ...{ at: second * 1_000, cpuUsageUs: second * 500_000, receivedBytes: second * 60, sentBytes: second * 40 },
    ...{ memoryBytes: 7, memoryLimitBytes: 0, readBytes: 0, writtenBytes: 0, pids: 1 },
  },
});

describe("the history of usage", () => {
  it("adds up the tasks of a service, and has no rates of a task before its second measurement", () => {
    const history = createHistory();
    history.add([task("web.1", 0)]);
    expect(history.all()).to.deep.equal([]);
    for (const second of [10, 20]) history.add([task("web.1", second), task("web.2", second)]);
    const samples = [
      { nanoCpus: 5e8, memoryBytes: 14, trafficBytesPerSecond: 100 },
      { nanoCpus: 1e9, memoryBytes: 14, trafficBytesPerSecond: 200 },
    ];
    expect(history.all()).to.deep.equal([{ serviceId: "web", samples }]);
  });

  it("keeps the newest samples, and forgets a service some time after its last task", () => {
    const history = createHistory();
    const lengths = () => history.all().map(({ serviceId, samples }) => `${serviceId} ${samples.length}`);
    for (const second of [0, 1]) history.add([task("web.1", second), task("old.1", second)]);
    for (let second = 2; second <= MAX_SAMPLES; second++) history.add([task("web.1", second)]);
    expect(lengths()).to.deep.equal([`web ${MAX_SAMPLES}`, `old ${MAX_SAMPLES}`]);
    history.add([task("web.1", 100)]);
    expect(lengths()).to.deep.equal([`web ${MAX_SAMPLES}`]);
  });
});
