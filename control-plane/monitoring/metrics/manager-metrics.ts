// Collects the metrics of this manager from the components that count them.

import type { HistogramCounts } from "#base/histogram.ts";
import { formatMetrics, type MetricValues } from "#base/metrics.ts";
import { certificateMetrics } from "#control-plane/controllers/certificates/metrics.ts";
import { LEADER_METRICS, OWN_METRICS } from "#control-plane/monitoring/metrics/definitions.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { ReplicatedLog } from "#control-plane/store/log/log.ts";
import { backupMetrics } from "#control-plane/volumes/backup/metrics.ts";
import { type Finding, KINDS } from "#diagnosis/findings/findings.ts";
import type { Kind } from "#diagnosis/findings/kind.ts";
import { type Node, TaskState } from "#proto/gen/types.ts";
import { componentErrors } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";
import { countNodeStates, countTaskStates } from "#proto/model/state-counts.ts";

export type ManagerMetricsOptions = {
  readonly log: Pick<ReplicatedLog, "status" | "health" | "onStatus">;
  readonly state: Pick<ReadTx, "all" | "get" | "cluster" | "routedServices">;
  /** Whether this manager leads and its leader components are running. */
  readonly leading: () => boolean;
  /** The number of connected agents. */
  readonly sessions: () => number;
  /** Undefined if it is not known yet what is wrong. */
  readonly findings: () => Promise<readonly Pick<Finding, "kind" | "code">[] | undefined>;
  readonly commitTimes: () => HistogramCounts;
  readonly passTimes: () => HistogramCounts;
  readonly logBytes: () => number;
  readonly longestTurnMs: () => number;
};

/** The leader reports these too, because a degraded node may be unable to serve its own metrics. */
const failingComponents = (nodes: Iterable<Node>): Record<string, number> =>
  Object.fromEntries(
    [...nodes].map((node) => [nodeName(node), componentErrors(node).length] as const).filter(([, count]) => count > 0),
  );

/** Returns a function that formats the current values. */
export const createManagerMetrics = (options: ManagerMetricsOptions): (() => Promise<string>) => {
  const { log, state, leading, sessions, findings, commitTimes, passTimes, logBytes, longestTurnMs } = options;
  let elections = 0;
  /** The term of the last leader that is known. Each term has at most one. */
  let ledTerm = 0;
  log.onStatus(({ term, leaderId }) => {
    if (leaderId === 0 || term === ledTerm) return;
    ledTerm = term;
    elections++;
  });

  const ofLeader = (found: Awaited<ReturnType<typeof findings>>) => {
    const { commit, members } = log.status();
    const count = (wanted: Finding["kind"]): number => found!.filter(({ kind }) => kind === wanted).length;
    const ofCode = ({ code }: Kind) => [code, found!.filter((finding) => finding.code === code).length] as const;
    const tasks = [...state.all("task")].map(({ status }) => status?.state ?? TaskState.TASK_NEW);
    const certificates = certificateMetrics(state);
    const lags = new Map<string, number>();
    for (const { nodeId, match } of members) {
      const node = state.get("node", nodeId);
      const name = node === undefined ? nodeId : nodeName(node);
      // Two hosts may have the same name.
      lags.set(name, Math.max(lags.get(name) ?? 0, commit - match));
    }
    return {
      tswarm_raft_lag_entries: Object.fromEntries(lags),
      tswarm_cluster_findings: found && { wrong: count("wrong"), change: count("change"), advice: count("advice") },
      tswarm_cluster_findings_by_code: found && Object.fromEntries(KINDS.map(ofCode)),
      tswarm_cluster_sessions: sessions(),
      tswarm_cluster_nodes: countNodeStates(state.all("node")),
      tswarm_cluster_failing_components: failingComponents(state.all("node")),
      tswarm_cluster_tasks: countTaskStates(tasks),
      tswarm_cluster_certificate_expiry_timestamp_seconds: certificates.expiries,
      tswarm_cluster_certificate_lifetime_seconds: certificates.lifetimes,
      tswarm_cluster_certificates_failing: certificates.failing,
      ...backupMetrics(state, Date.now()),
    };
  };

  return async () => {
    const found = leading() ? await findings() : undefined;
    const { isLeader, commit, applied } = log.status();
    const { pending, syncTimes } = log.health();
    const { user, system } = process.cpuUsage();
    const values: MetricValues<typeof OWN_METRICS> = {
      tswarm_raft_leader: Number(isLeader),
      tswarm_raft_elections_total: elections,
      tswarm_raft_committed_entries_total: commit,
      tswarm_raft_unapplied_entries: Math.max(0, commit - applied),
      tswarm_raft_pending_proposals: pending,
      tswarm_raft_commit_duration_seconds: commitTimes(),
      tswarm_raft_sync_duration_seconds: syncTimes,
      tswarm_raft_log_bytes: logBytes(),
      tswarm_manager_event_loop_longest_turn_seconds: longestTurnMs() / 1_000,
      tswarm_manager_cpu_seconds_total: (user + system) / 1e6,
      tswarm_manager_resident_memory_bytes: process.memoryUsage.rss(),
      tswarm_leader_loop_pass_duration_seconds: passTimes(),
    };
    return formatMetrics(OWN_METRICS, values) + (leading() ? formatMetrics(LEADER_METRICS, ofLeader(found)) : "");
  };
};
