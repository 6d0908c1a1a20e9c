import { setTimeout } from "node:timers/promises";
import { expect } from "chai";
import { createHistogram } from "#base/histogram.ts";
import { findingSample } from "#control-plane/monitoring/event-bus/sample-sources.ts";
import { createManagerMetrics } from "#control-plane/monitoring/metrics/manager-metrics.ts";
import { createState } from "#control-plane/state/state.ts";
import { renderPage } from "#dashboard/testing/render-page.ts";
import type { Finding } from "#diagnosis/findings/findings.ts";
import { readCluster } from "#diagnosis/sources/read-cluster.ts";
import { QuorumStatusResponse } from "#proto/gen/quorum.ts";
import { NodeState, Service, Task, TaskState } from "#proto/gen/types.ts";
import { FakeCluster, NOW, tsctl } from "#tsctl/testing/fake-cluster.ts";

const metricsWith = (findings: readonly Finding[]): Promise<string> => {
  const { counts } = createHistogram([1]);
  const status = { term: 1, leaderId: 1, isLeader: true, commit: 1, applied: 1, members: [] };
  return createManagerMetrics({
    log: { status: () => status, health: () => ({ pending: 0, syncTimes: counts() }), onStatus: () => {} } as never,
    state: createState(),
    leading: () => true,
    findings: async () => findings,
    sessions: () => 0,
    commitTimes: counts,
    passTimes: counts,
    logBytes: () => 0,
    longestTurnMs: () => 0,
  })();
};

describe("one fault", () => {
  const cluster = new FakeCluster();
  const spec = { annotations: { name: "web" }, replicas: 1, task: { limits: { memoryBytes: 64 << 20 } } };
  cluster.putService(Service.fromPartial({ id: "web", spec }));
  const task = Task.fromPartial({
    id: "1",
    name: "web.1",
    serviceId: "web",
    slot: 1,
    nodeId: cluster.nodes[0]!.id,
    desiredState: TaskState.TASK_RUNNING,
    status: { state: TaskState.TASK_FAILED, error: "it was killed", errorInfo: { code: "out_of_memory" } },
  });
  cluster.putTask(task);
  cluster.nodes[2]!.status!.state = NodeState.NODE_DOWN;
  const { listNodes, listNetworks, listServices, listTasks, watch } = cluster.control;
  const control = { async *doctor() {}, async *events() {}, getTask: async () => ({ task }) };
  const quorum = { status: async () => QuorumStatusResponse.fromPartial({ leaderNodeId: "n1" }) };
  const run = async (line: string): Promise<string> => (await tsctl(cluster, line.split(" "), { control, quorum })).out;
  const connection = {
    control: async () => ({ ...control, listNodes, listNetworks, listServices, listTasks, watch }),
    quorum: async () => quorum,
    now: () => NOW,
    monotonic: () => NOW,
    sleep: () => setTimeout(5),
  };

  for (const [code, objects, command] of [
    ["task_failing", ["service web", "task web.1"], "tsctl service update --limit-memory 128m web"],
    ["node_down", ["node node-3"], "ssh root@10.0.0.3 systemctl status tswarm-agent"],
  ] as const)
    it(`is ${code} with one remedy in status, describe, the dashboard, metrics and the event bus`, async () => {
      const { findings, records } = await readCluster(connection as never);
      const finding = findings.find((each) => each.code === code)!;
      const { title, text, args } = finding;
      const tables = Object.entries(records).map(([table, rows]) => [table, Object.fromEntries(rows)]);
      const page = await renderPage(Object.fromEntries(tables), "/map", NOW);
      const described = await Promise.all(objects.map((object) => run(`describe ${object}`)));
      // The page begins texts with a capital letter.
      for (const shown of [await run("status"), ...described, page.textContent])
        expect(shown).to.include(title).and.include(text.slice(1)).and.include(command);
      for (const shown of described) expect(shown).to.include(`Next: ${command}\n`);
      expect((await run("status --format json")).split("\n")).to.include(JSON.stringify(finding));
      expect(findingSample(finding)).to.include({ code, args, title, text, command });
      expect(await metricsWith(findings)).to.include(`tswarm_cluster_findings_by_code{code="${code}"} 1\n`);
    });
});
