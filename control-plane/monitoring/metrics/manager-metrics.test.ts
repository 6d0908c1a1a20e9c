import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { createHistogram } from "#base/histogram.ts";
import type { MetricDefinitions } from "#base/metrics.ts";
import { MANAGER_METRICS } from "#control-plane/monitoring/metrics/definitions.ts";
import { createManagerMetrics } from "#control-plane/monitoring/metrics/manager-metrics.ts";
import { commit } from "#control-plane/operations/testing/network-fixture.ts";
import { createState } from "#control-plane/state/state.ts";
import type { LogHealth, LogStatus } from "#control-plane/store/log/log.ts";
import { AGENT_METRICS } from "#node-agent/reports/metrics/definitions.ts";
import { Node, NodeState, Task, TaskState } from "#proto/gen/types.ts";

describe("the metrics of a manager", () => {
  const member = (nodeId: string, match: number) => ({
    raftId: 1,
    nodeId,
    addr: "",
    voter: true,
    leader: false,
    reachable: true,
    match,
  });
  let report: (status: LogStatus) => void;
  let status: LogStatus;
  let leads: boolean;
  const collect = () => {
    const state = createState();
    commit(state, (tx) => {
      tx.put(
        "node",
        Node.fromPartial({ id: "m2", description: { hostname: "beta" }, status: { state: NodeState.NODE_DOWN } }),
      );
      const description = { hostname: "gamma", componentErrors: ["control groups: no room"] };
      tx.put("node", Node.fromPartial({ id: "w1", description, status: { state: NodeState.NODE_READY } }));
      for (const id of ["t1", "t2"])
        tx.put("task", Task.fromPartial({ id, name: id, status: { state: TaskState.TASK_RUNNING } }));
    });
    const log = {
      status: () => status,
      health: () => ({ pending: 4, syncTimes: createHistogram([1]).counts() }) as unknown as LogHealth,
      onStatus(listener: typeof report) {
        report = listener;
        listener(status);
        return () => {};
      },
    };
    return createManagerMetrics({
      log,
      state,
      leading: () => leads,
      sessions: () => 7,
      findings: async () => [{ kind: "wrong" }, { kind: "wrong" }],
      commitTimes: createHistogram([1]).counts,
      passTimes: createHistogram([1]).counts,
      logBytes: () => 99,
      longestTurnMs: () => 250,
    });
  };
  beforeEach(() => {
    leads = true;
    const members = [member("m1", 100), member("m2", 90)];
    status = { raftId: 1, term: 3, leaderId: 1, isLeader: true, commit: 100, applied: 98, members };
  });

  it("contain values of the whole cluster only on the leader", async () => {
    const metrics = collect();
    const lines = (await metrics()).split("\n");
    expect(lines).to.include.members([
      "tswarm_raft_leader 1",
      "tswarm_raft_committed_entries_total 100",
      "tswarm_raft_unapplied_entries 2",
      'tswarm_raft_lag_entries{node="beta"} 10',
      "tswarm_manager_event_loop_longest_turn_seconds 0.25",
      'tswarm_cluster_findings{kind="wrong"} 2',
      "tswarm_cluster_sessions 7",
      'tswarm_cluster_nodes{state="down"} 1',
      'tswarm_cluster_nodes{state="unknown"} 0',
      'tswarm_cluster_failing_components{node="gamma"} 1',
      'tswarm_cluster_tasks{state="running"} 2',
      'tswarm_cluster_tasks{state="failed"} 0',
    ]);
    leads = false;
    expect(await metrics())
      .to.contain("tswarm_raft_unapplied_entries 2")
      .and.not.to.contain("tswarm_cluster");
  });

  it("count each elected leader once", async () => {
    const metrics = collect();
    report({ ...status, term: 4, leaderId: 0 });
    report({ ...status, term: 5, leaderId: 2 });
    report({ ...status, term: 5, leaderId: 2, members: [] });
    expect(await metrics()).to.contain("\ntswarm_raft_elections_total 2\n");
  });
});

describe("the definitions of metrics", () => {
  const all: MetricDefinitions = { ...AGENT_METRICS, ...MANAGER_METRICS };

  it("contain all that the alerts and the dashboard use", () => {
    for (const name of ["alerts.yaml", "grafana.json"]) {
      const text = readFileSync(join(import.meta.dirname, "../../../deploy/monitoring", name), "utf8");
      const used = new Set(
        [...text.matchAll(/\btswarm_[a-z_]+/g)].map(([metric]) => metric.replace(/_(bucket|count)$/, "")),
      );
      expect(used.size).to.be.greaterThan(5);
      for (const metric of used) expect(all, name).to.have.property(metric);
    }
  });

  it("follow the conventions of Prometheus", () => {
    expect(Object.keys(all)).to.have.length(Object.keys(AGENT_METRICS).length + Object.keys(MANAGER_METRICS).length);
    for (const [name, { type, help }] of Object.entries(all)) {
      expect(name).to.match(/^tswarm_[a-z_]+$/);
      expect(name.endsWith("_total"), name).to.equal(type === "counter");
      expect(name).not.to.match(/_(ms|milliseconds|us|ns|kb|mb|percent|count|sum|bucket)$/);
      // Backslashes and line feeds would have to be escaped.
      expect(help, name).to.match(/^[^\\\n]+\.$/);
    }
  });
});
