// Connects the proxy to the networking of this host.

import type { Logger } from "#base/log.ts";
import { realClock } from "#base/node/system.ts";
import { ingressOf } from "#node-agent/cluster/session/view.ts";
import { NodeProxy } from "#node-agent/ingress/proxy/node-proxy.ts";
import { transitAliases } from "#node-agent/ingress/proxy/own-clients.ts";
import { RequestLog } from "#node-agent/ingress/proxy/requests/request-log.ts";
import { proxyTaskOf } from "#node-agent/network/desired/proxy-attachment.ts";
import type { HostReconciler } from "#node-agent/network/reconciler/host-reconciler.ts";
import type { NodeRouteStats, RouteStatsRequest } from "#proto/gen/traffic.ts";
import { type PortConfig, PortProtocol, type ProxyStatus } from "#proto/gen/types.ts";
import { PROXY_PORTS } from "#proto/model/route.ts";
import { isWanted } from "#proto/model/task.ts";

/** More would make the node's description too large. */
const MOST_ROUTE_ERRORS = 100;

type Options = {
  readonly proxyDir: string;
  readonly hostname: string;
  readonly logger: Logger;
  readonly onChange: () => void;
};

const proxyOn = (
  { inputs, applyFor, applyView }: HostReconciler,
  netnsPath: (taskId: string) => string,
  { proxyDir, logger, onChange }: Options,
  requests: RequestLog,
): NodeProxy => {
  const proxy = new NodeProxy({
    folder: proxyDir,
    clock: realClock,
    logger,
    requests,
    loadDriver: () => import("#node-agent/ingress/proxy/haproxy/haproxy.ts"),
    async attach() {
      const task = proxyTaskOf(inputs.view, inputs.self.nodeId)!;
      await applyFor(task);
      return netnsPath(task.id);
    },
    aliases: () =>
      transitAliases(ingressOf(inputs.view)?.vni ?? 0, inputs.self.tunnel?.outerAddress ?? inputs.self.vtep),
    onProcess() {
      inputs.proxy = proxy.process();
      if (proxy.isWanted()) applyView();
    },
    onStatus: onChange,
  });
  inputs.proxy = proxy.process();
  return proxy;
};

/** Says what else has a port of the proxy. */
const portError = ({ inputs: { view }, ports }: HostReconciler, port: number): string[] => {
  const isSame = ({ published, protocol }: PortConfig): boolean =>
    published === port && (protocol || PortProtocol.TCP) === PortProtocol.TCP;
  const task = view.tasks.values().find((task) => isWanted(task) && task.ports.some(isSame));
  const reason = task
    ? `port ${port}/tcp of this host is in use by container ${task.name}`
    : ports.errorFor({ protocol: "tcp", port, hostIp: "" })?.message;
  return reason === undefined ? [] : [reason];
};

const proxyReports = (proxy: NodeProxy, host: HostReconciler, logger: Logger) => ({
  /** As in `NodeDescription`. */
  status(): ProxyStatus | undefined {
    const status = proxy.status();
    if (status === undefined) return undefined;
    const taken = PROXY_PORTS.flatMap((port) => portError(host, port)).join(", and ");
    return {
      error: status.error || (taken && `${taken}. Stop it, or give it another port`),
      routeErrors: Object.fromEntries(Object.entries(status.routeErrors).slice(0, MOST_ROUTE_ERRORS)),
    };
  },
  counters: proxy.counters.bind(proxy),
  countAttempts: proxy.countAttempts.bind(proxy),
  beginShutdown: (): void => proxy.beginShutdown(),
  /** By the names of services. Empty if the proxy does not answer. */
  async counts(): Promise<Record<"requests" | "serverErrors", Record<string, number>>> {
    const all = await proxy.counters().catch((error) => logger.warn("failed to read the proxy's counters", { error }));
    const names = new Map(host.inputs.view.routes.values().map(({ serviceId, name }) => [serviceId, name]));
    const routed = (all ?? []).filter(({ serviceId }) => names.has(serviceId));
    return {
      requests: Object.fromEntries(routed.map((each) => [names.get(each.serviceId), each.requests])),
      serverErrors: Object.fromEntries(routed.map((each) => [names.get(each.serviceId), each.responses["5xx"] ?? 0])),
    };
  },
});

export const startHostProxy = (host: HostReconciler, netnsPath: (taskId: string) => string, options: Options) => {
  const { hostname, logger } = options;
  const requests = new RequestLog({ hostname, clock: realClock, logger });
  const proxy = proxyOn(host, netnsPath, options, requests);
  return {
    ...proxyReports(proxy, host, logger),
    requests: {
      serve: requests.serve.bind(requests),
      totals: requests.totals.bind(requests),
      stats: async ({ host, earlier }: RouteStatsRequest): Promise<NodeRouteStats> =>
        earlier ? requests.earlier(earlier, await proxy.waitingRequests(earlier.serviceId)) : requests.lastMinute(host),
    },
    update: proxy.update.bind(proxy),
    whenApplied: proxy.whenApplied.bind(proxy),
    failingRequests: proxy.failingRequests.bind(proxy),
    remove: proxy.remove.bind(proxy),
    stop: proxy.stop.bind(proxy),
  };
};

export type HostProxy = ReturnType<typeof startHostProxy>;
