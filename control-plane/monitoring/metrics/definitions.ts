// The metrics of a manager. docs/reference/metrics.md is generated from this table.
import type { MetricDefinitions } from "#base/metrics.ts";

/** Every manager has these. */
export const OWN_METRICS = {
  tswarm_raft_leader: { type: "gauge", help: "1 if this manager is the leader, otherwise 0." },
  tswarm_raft_elections_total: {
    type: "counter",
    help: "Elections of a leader that this manager has seen since it was started.",
  },
  tswarm_raft_committed_entries_total: {
    type: "counter",
    help: "Entries of the replicated log that are committed, since the cluster was created.",
  },
  tswarm_raft_unapplied_entries: { type: "gauge", help: "Committed entries that this manager has not applied yet." },
  tswarm_raft_pending_proposals: {
    type: "gauge",
    help: "Changes that this manager has proposed and that are not committed yet.",
  },
  tswarm_raft_commit_duration_seconds: {
    type: "histogram",
    help: "Time from a change that this manager proposes until a majority of the managers has stored it.",
  },
  tswarm_raft_sync_duration_seconds: {
    type: "histogram",
    help: "Time that the disk of this manager takes to store new entries of the log (fsync).",
  },
  tswarm_raft_log_bytes: { type: "gauge", help: "Size of the replicated log on the disk of this manager." },
  tswarm_manager_event_loop_longest_turn_seconds: {
    type: "gauge",
    help:
      "The longest time in the last one to two minutes in which the manager was busy without a break. A leader that is " +
      "busy for half a second is replaced.",
  },
  tswarm_manager_cpu_seconds_total: { type: "counter", help: "CPU time of the manager." },
  tswarm_manager_resident_memory_bytes: { type: "gauge", help: "Memory of the manager." },
  tswarm_leader_loop_pass_duration_seconds: {
    type: "histogram",
    help: "Time that this manager took, as the leader, to decide on changes and to commit them.",
  },
} as const satisfies MetricDefinitions;

/** Only the leader has these. Otherwise sums over all managers would count everything several times. */
export const LEADER_METRICS = {
  tswarm_raft_lag_entries: {
    type: "gauge",
    label: "node",
    help: "Entries of the log that each manager has not stored yet, by hostname. Only on the leader.",
  },
  tswarm_cluster_findings: {
    type: "gauge",
    label: "kind",
    help:
      "What `tsctl status` shows. A scrape renews it for the next ones, once a minute. wrong: somebody should look at it, change: it will end by itself, advice: a risk. " +
      "Only on the leader.",
  },
  tswarm_cluster_findings_by_code: {
    type: "gauge",
    label: "code",
    help: "What `tsctl status` shows, by the code of the finding. Only on the leader.",
  },
  tswarm_cluster_sessions: { type: "gauge", help: "Agents that are connected to the leader. Only on the leader." },
  tswarm_cluster_nodes: { type: "gauge", label: "state", help: "Nodes of the cluster by state. Only on the leader." },
  tswarm_cluster_failing_components: {
    type: "gauge",
    label: "node",
    help: "Components that keep failing, as each degraded node has reported them, by hostname. Only on the leader.",
  },
  tswarm_cluster_tasks: {
    type: "gauge",
    label: "state",
    help: "Tasks of the cluster by state, including ended ones that are kept. Only on the leader.",
  },
  tswarm_cluster_certificate_expiry_timestamp_seconds: {
    type: "gauge",
    label: "host",
    help: "When the certificate of each host of the routes expires, including those from secrets. Only on the leader.",
  },
  tswarm_cluster_certificate_lifetime_seconds: {
    type: "gauge",
    label: "host",
    help: "For how long that certificate was issued. Only on the leader.",
  },
  tswarm_cluster_certificates_failing: {
    type: "gauge",
    label: "code",
    help: "Hosts whose certificate could not be issued or renewed, by the code of the failure. Only on the leader.",
  },
  tswarm_cluster_backup_success_timestamp_seconds: {
    type: "gauge",
    label: "backup",
    help: "When each volume, or the cluster's state, was last saved in the repository. 0: never. Only on the leader.",
  },
  tswarm_cluster_backup_failing: {
    type: "gauge",
    label: "backup",
    help: "1 if the last attempt of a backup with a schedule has failed. Only on the leader.",
  },
  tswarm_cluster_backup_late: {
    type: "gauge",
    label: "backup",
    help: "1 if a scheduled backup should have ended by now. Only on the leader.",
  },
  tswarm_cluster_backup_damaged: {
    type: "gauge",
    label: "backup",
    help: "1 if the latest snapshot could not be read. Only on the leader.",
  },
  tswarm_cluster_backup_repository_damaged: {
    type: "gauge",
    help: "1 if a check has found damage in the repository for backups. Only on the leader.",
  },
  tswarm_cluster_backup_check_timestamp_seconds: {
    type: "gauge",
    help: "When the last check of that repository came to a result, or 0. Only on the leader.",
  },
} as const satisfies MetricDefinitions;

export const MANAGER_METRICS = { ...OWN_METRICS, ...LEADER_METRICS };
