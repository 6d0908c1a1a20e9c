import { expect } from "chai";
import { createUsageSource } from "#dashboard/server/usage-source.ts";
import { sampleTask } from "#dashboard/testing/sample-cluster.ts";
import { createFeed } from "#diagnosis/sources/feed.ts";
import type { Cluster } from "#diagnosis/sources/sources.ts";
import { type StatsRequest, StatsResponse } from "#proto/gen/control.ts";

describe("usage in the dashboard", () => {
  it("is the sum of a service's containers, with rates per second and a history that begins with that of the nodes", async () => {
    const feed = createFeed("");
    for (const id of ["web.1", "web.2"]) feed.put("task", id, sampleTask({ service: "web" }));
    const old = { cpu: 9, memory: 9, traffic: 9, disk: 9, processes: 9 };
    feed.put("usage", "web", { ...old, history: { cpu: [9], memory: [9], traffic: [9] } });
    let polls = 0;
    const control = {
      async *stats({ hosts, history }: StatsRequest) {
        if (hosts) return;
        if (history) {
          const sample = { nanoCpus: 1e8, memoryBytes: 10, trafficBytesPerSecond: 5 };
          // The second node has got its task later.
          for (const samples of [[sample, sample], [sample]])
            yield StatsResponse.fromPartial({ histories: [{ serviceId: "web", samples }] });
          return;
        }
        polls++;
        const counted = polls * 6_000;
        const usage = {
          nanoCpus: 5e8,
          memoryBytes: 100 * polls,
          sentBytes: counted,
          writtenBytes: 2 * counted,
          pids: 3,
        };
        yield StatsResponse.fromPartial({ containers: ["web.1", "web.2"].map((taskId) => ({ taskId, usage })) });
      },
    };
    const stop = new AbortController();
    const sleep = async (): Promise<void> => {
      if (polls === 3) stop.abort();
    };
    const cluster = { control: async () => control, now: () => polls * 3_000, sleep } as unknown as Cluster;
    await createUsageSource().read({ cluster, feed, signal: stop.signal, isCurrent: () => {} });
    const history = {
      cpu: [0.1, 0.1, 0.2, 0.2, 1, 1],
      memory: [10, 10, 20, 20, 400, 600],
      traffic: [5, 5, 10, 10, 4_000, 4_000],
    };
    const usage = { cpu: 1, memory: 600, traffic: 4_000, disk: 8_000, processes: 6, history };
    expect(feed.get("usage", "web")).to.deep.equal(usage);
  });
});
