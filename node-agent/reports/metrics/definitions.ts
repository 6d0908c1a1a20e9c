// The metrics of the agent. docs/reference/metrics.md is generated from this table.
import type { MetricDefinitions } from "#base/metrics.ts";

export const AGENT_METRICS = {
  tswarm_build_info: { type: "gauge", label: "version", help: "The version of the agent. The value is always 1." },
  tswarm_node_info: {
    type: "gauge",
    label: "node",
    help: "The hostname of the node. The value is always 1. Join it with others to get their node.",
  },
  tswarm_node_connected: { type: "gauge", help: "1 if this node is connected to the leader, otherwise 0." },
  tswarm_node_tasks: { type: "gauge", label: "state", help: "Tasks of this node by state." },
  tswarm_service_cpu_seconds_total: {
    type: "counter",
    label: "service",
    help: "CPU time of a service's containers on this node. Standalone containers have no name here.",
  },
  tswarm_service_memory_bytes: {
    type: "gauge",
    label: "service",
    help: "Memory of a service's containers on this node, without cached files.",
  },
  tswarm_service_received_bytes_total: {
    type: "counter",
    label: "service",
    help: "Network traffic that a service's containers on this node have received.",
  },
  tswarm_service_sent_bytes_total: {
    type: "counter",
    label: "service",
    help: "Network traffic that a service's containers on this node have sent.",
  },
  tswarm_service_disk_read_bytes_total: {
    type: "counter",
    label: "service",
    help: "What a service's containers on this node have read from disks.",
  },
  tswarm_service_disk_written_bytes_total: {
    type: "counter",
    label: "service",
    help: "What a service's containers on this node have written to disks.",
  },
  tswarm_service_processes: {
    type: "gauge",
    label: "service",
    help: "Processes and threads of a service's containers on this node.",
  },
  tswarm_interrupted_connections_total: {
    type: "counter",
    help: "Connections that were still open when the drain time of their task was over, and the task was stopped.",
  },
  tswarm_node_failing_components: {
    type: "gauge",
    help: "Components of the agent that keep failing. The node gets no new tasks while there are any.",
  },
  tswarm_node_disk_used_ratio: {
    type: "gauge",
    label: "resource",
    help: "The share of the space and of the inodes that is in use, on the fullest disk with folders of the agent.",
  },
  tswarm_node_disk_filling: {
    type: "gauge",
    help: "1 if that disk has reached the agent's `--disk-warning`, otherwise 0.",
  },
  tswarm_floating_address_held: {
    type: "gauge",
    label: "address",
    help: "1 for each floating address that this node holds.",
  },
  tswarm_images_collected_total: { type: "counter", help: "Unused images that were removed to free disk space." },
  tswarm_network_apply_duration_seconds: {
    type: "histogram",
    help: "Time from a change of the desired networking until the kernel is configured accordingly.",
  },
  tswarm_network_drift_found_total: {
    type: "counter",
    help: "Objects of tswarm in the kernel that other programs have changed or removed.",
  },
  tswarm_network_drift_repaired_total: {
    type: "counter",
    help: "Objects that the agent has restored after other programs had changed or removed them.",
  },
  tswarm_network_backends: {
    type: "gauge",
    help: "Backends of all virtual IPs and published ports on this node.",
  },
  tswarm_published_ports: { type: "gauge", help: "Published ports that this node accepts connections to." },
  tswarm_published_ports_unavailable: {
    type: "gauge",
    help: "Published ports that are missing on this node, because other programs use them.",
  },
  tswarm_proxy_up: {
    type: "gauge",
    help: "1 if the proxy of this node runs and has its ports, otherwise 0. Absent without routes.",
  },
  tswarm_proxy_requests_total: {
    type: "counter",
    label: "service",
    help: "Requests for a service at the proxy of this node.",
  },
  tswarm_proxy_server_errors_total: {
    type: "counter",
    label: "service",
    help: "Requests for a service that got a status from 500 to 599 at the proxy of this node.",
  },
  tswarm_route_response_duration_seconds: {
    type: "histogram",
    label: "route",
    help: "Time until the answer began, for the requests of a route at the proxy of this node. Its count is that of the requests.",
  },
  tswarm_route_server_errors_total: {
    type: "counter",
    label: "route",
    help: "Requests for a route that got a status from 500 at the proxy of this node.",
  },
  tswarm_dns_queries_total: {
    type: "counter",
    label: "outcome",
    help:
      "DNS queries of containers. answered: names of the cluster, forwarded: answered by other resolvers, " +
      "not_found: neither, failed: no resolver has answered, refused: invalid queries, " +
      "denied: by a network policy.",
  },
  tswarm_policy_denied_total: {
    type: "counter",
    label: "service",
    help: "Attempts, datagrams and lookups that network policies have denied, by the service on whose link that happened: usually the client.",
  },
  tswarm_policy_audited_total: {
    type: "counter",
    label: "service",
    help: "Connections and lookups that network policies in mode audit would have denied.",
  },
  tswarm_network_pings_total: {
    type: "counter",
    label: "outcome",
    help: "Pings from containers of this node to those of other nodes, which test the network between them.",
  },
  tswarm_network_peers: {
    type: "gauge",
    label: "state",
    help: "Hosts that this node watches: answering, suspected (their backends are avoided), or unknown (they have never answered).",
  },
  tswarm_network_peer_suspicions_total: {
    type: "counter",
    help: "Times that a watched host has stopped answering.",
  },
  tswarm_agent_event_loop_longest_turn_seconds: {
    type: "gauge",
    help: "The longest time in the last one to two minutes in which the agent was busy without a break.",
  },
  tswarm_agent_cpu_seconds_total: { type: "counter", help: "CPU time of the agent, without the manager." },
  tswarm_agent_resident_memory_bytes: { type: "gauge", help: "Memory of the agent, without the manager." },
  tswarm_manager_up: { type: "gauge", help: "1 if the manager of this node answers, otherwise 0. Absent on workers." },
} as const satisfies MetricDefinitions;
