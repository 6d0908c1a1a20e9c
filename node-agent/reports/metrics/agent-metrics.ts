// Collects the metrics of this node from the components that count them, and adds those of its manager.

import type { Client } from "@grpc/grpc-js";
import { formatMetrics, type MetricValues } from "#base/metrics.ts";
import { inTime } from "#base/node/in-time.ts";
import type { Supervisor } from "#base/supervisor.ts";
import { VERSION } from "#base/version.ts";
import type { ClusterNode } from "#node-agent/cluster/membership/cluster-node.ts";
import type { Floating } from "#node-agent/ingress/floating/floating.ts";
import type { HostProxy } from "#node-agent/ingress/proxy/proxy-on-host.ts";
import type { Denials } from "#node-agent/network/flows/denials/denials.ts";
import type { NetworkParts } from "#node-agent/network/reconciler/parts.ts";
import type { NodeHealth } from "#node-agent/reports/health/node-health.ts";
import { AGENT_METRICS } from "#node-agent/reports/metrics/definitions.ts";
import type { CollectMetrics } from "#node-agent/reports/metrics/server.ts";
import { createServiceUsage, type ServiceUsage } from "#node-agent/reports/metrics/service-usage.ts";
import type { Meter } from "#node-agent/reports/usage/meter.ts";
import type { TaskRunner } from "#node-agent/tasks/reconcile/task-runner.ts";
import { QuorumDefinition } from "#proto/gen/quorum.ts";
import { NodeRole } from "#proto/gen/types.ts";
import { countTaskStates } from "#proto/model/state-counts.ts";
import { observed } from "#proto/model/task.ts";
import { createClient } from "#proto/rpc/client.ts";

type ValueOf<M> = M extends ReadonlyMap<string, infer V> ? V : never;

export type AgentMetricsOptions = {
  readonly node: Pick<ClusterNode, "info" | "session" | "control">;
  readonly tasks: Pick<TaskRunner, "statuses" | "get" | "interruptedConnections">;
  readonly meter: Pick<Meter, "containers">;
  readonly network: Pick<NetworkParts<HostProxy>, "host" | "dnsServers" | "paths" | "peerWatch" | "proxy">;
  readonly denials: Pick<Denials, "totals">;
  readonly supervisor: Pick<Supervisor, "errors">;
  readonly health: Pick<NodeHealth, "describe" | "fullestDisk" | "removedImages">;
  readonly floating: Pick<Floating, "status">;
  readonly longestTurnMs: () => number;
  readonly hostname: string;
};

const askManager = async (control: Promise<Client>, deadlineMs: number): Promise<string> => {
  const { text } = await createClient(QuorumDefinition, await control).metrics({}, { deadlineMs });
  return text;
};

/**
 * Returns a function that formats the current values. If the manager does not answer within `managerMs`, its metrics are
 * missing.
 */
export const createAgentMetrics = (options: AgentMetricsOptions): CollectMetrics => {
  const { node, tasks, meter, network, denials, supervisor, health, longestTurnMs, hostname } = options;
  const usageOf = createServiceUsage();
  const serviceOf = (taskId: string): string | undefined => tasks.get(taskId)?.task.serviceName;
  return async (managerMs) => {
    const isManager = node.info().role === NodeRole.MANAGER;
    const answer = isManager ? askManager(node.control(), managerMs).catch(() => "") : Promise.resolve("");
    const ofManager = (await inTime(managerMs, answer)) ?? "";
    const usage = usageOf(await meter.containers(), serviceOf);
    const ofServices = (value: (usage: ValueOf<ServiceUsage>) => number): Record<string, number> =>
      Object.fromEntries([...usage].map(([service, sums]) => [service, value(sums)]));
    const { doctor, ports, applyRunner, inputs } = network.host;
    const balanced = [...inputs.view.services.values(), ...inputs.view.published.values()];
    const proxy = network.proxy.status();
    const routed = proxy && (await network.proxy.counts());
    const ofRoutes = proxy && network.proxy.requests.totals();
    const disk = health.fullestDisk();
    const held = options.floating.status()?.addresses ?? [];
    const { user, system } = process.cpuUsage();
    const states = tasks.statuses().map(observed);
    const values: MetricValues<typeof AGENT_METRICS> = {
      tswarm_build_info: { [VERSION]: 1 },
      tswarm_node_info: { [hostname]: 1 },
      tswarm_node_connected: Number(node.session()?.leader() !== undefined),
      tswarm_node_tasks: countTaskStates(states),
      tswarm_service_cpu_seconds_total: ofServices(({ cpuUsageUs }) => cpuUsageUs / 1e6),
      tswarm_service_memory_bytes: ofServices(({ memoryBytes }) => memoryBytes),
      tswarm_service_received_bytes_total: ofServices(({ receivedBytes }) => receivedBytes),
      tswarm_service_sent_bytes_total: ofServices(({ sentBytes }) => sentBytes),
      tswarm_service_disk_read_bytes_total: ofServices(({ readBytes }) => readBytes),
      tswarm_service_disk_written_bytes_total: ofServices(({ writtenBytes }) => writtenBytes),
      tswarm_service_processes: ofServices(({ pids }) => pids),
      tswarm_interrupted_connections_total: tasks.interruptedConnections(),
      tswarm_node_failing_components: supervisor.errors().length,
      tswarm_node_disk_used_ratio: disk && { space: disk.spacePercent / 100, inodes: disk.inodePercent / 100 },
      tswarm_node_disk_filling: Number(health.describe().diskWarning !== undefined),
      tswarm_floating_address_held: Object.fromEntries(held.map((address) => [address, 1])),
      tswarm_images_collected_total: health.removedImages(),
      tswarm_network_apply_duration_seconds: applyRunner.times(),
      tswarm_network_drift_found_total: doctor.drift().found,
      tswarm_network_drift_repaired_total: doctor.drift().repaired,
      tswarm_network_backends: balanced.reduce((sum, { backends }) => sum + backends.length, 0),
      tswarm_published_ports: ports.counts().available,
      tswarm_published_ports_unavailable: ports.counts().unavailable,
      tswarm_proxy_up: proxy && Number(proxy.error === ""),
      tswarm_proxy_requests_total: routed?.requests,
      tswarm_proxy_server_errors_total: routed?.serverErrors,
      tswarm_route_response_duration_seconds: ofRoutes?.seconds,
      tswarm_route_server_errors_total: ofRoutes?.errors,
      tswarm_dns_queries_total: network.dnsServers.queries(),
      tswarm_policy_denied_total: denials.totals("denied"),
      tswarm_policy_audited_total: denials.totals("audited"),
      tswarm_network_pings_total: network.paths.counts(),
      tswarm_network_peers: network.peerWatch.counts().peers,
      tswarm_network_peer_suspicions_total: network.peerWatch.counts().suspicions,
      tswarm_agent_event_loop_longest_turn_seconds: longestTurnMs() / 1_000,
      tswarm_agent_cpu_seconds_total: (user + system) / 1e6,
      tswarm_agent_resident_memory_bytes: process.memoryUsage.rss(),
      tswarm_manager_up: isManager ? Number(ofManager !== "") : undefined,
    };
    return formatMetrics(AGENT_METRICS, values) + ofManager;
  };
};
