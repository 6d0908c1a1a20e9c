// Refuses services and containers that don't fit the routes of the cluster.
import { fieldError, validationError } from "#base/errors.ts";
import { listenersIn } from "#control-plane/allocator/ports.ts";
import { proxyPortIssues, routeConflicts } from "#control-plane/orchestrator/rollout/route-conflicts.ts";
import { countsForCluster } from "#control-plane/state/reports/counts-for-cluster.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { PortConfig, PortProtocol, type Service, type ServiceSpec } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import { PROXY_PORTS } from "#proto/model/route.ts";
import { rateLimitWarnings } from "./acme.ts";

const proxyListeners = (tx: ReadTx) =>
  PROXY_PORTS.map((published) => PortConfig.fromPartial({ protocol: PortProtocol.TCP, published })).flatMap(
    listenersIn(tx),
  );

/** As with a published port, programs and containers on a few workers don't keep the cluster from having routes. */
const refuseListeners = (tx: ReadTx, spec: ServiceSpec): void => {
  const listening = proxyListeners(tx);
  const isDecisive = countsForCluster(tx.all("node"));
  if (listening.length === 0 || !isDecisive([...new Set(listening.map(({ node }) => node))])) return;
  const { text } = listening.find(({ node }) => isDecisive([node])) ?? listening[0]!;
  const reason = `${text}, which the routes of service ${specName(spec)} need`;
  throw fieldError("conflict", "routes", reason, "Stop it there, or give it another port");
};

/** Throws TswarmError: invalid (proxies can't reach the tasks), conflict (nodes use their ports). */
export const checkRoutable = (tx: ReadTx, spec: ServiceSpec): void => {
  if (spec.routes.length === 0) return;
  for (const { target } of spec.task?.networks ?? []) {
    const network = tx.get("network", target)?.spec;
    if (driverProperties(network?.driver).interfaces === "own") continue;
    const reason = `the proxy can't reach containers on network ${specName(network)}`;
    throw fieldError("invalid", "routes", reason, "Use another network, or leave out the routes");
  }
  if (!tx.hasRoutes()) refuseListeners(tx, spec);
};

export const routeWarnings = (tx: ReadTx, specs: readonly (ServiceSpec | undefined)[]): string[] => {
  if (!specs.some((spec) => spec?.routes.length)) return [];
  const routes = specs.flatMap((spec) => spec?.routes ?? []);
  return [
    ...proxyListeners(tx).map(({ text }) => `${text}, so that node serves no routes on this port`),
    ...rateLimitWarnings(tx, routes),
  ];
};

/** Throws TswarmError `conflict`, which names both services. */
export const refuseRouteConflicts = (tx: ReadTx, { id, spec }: Pick<Service, "id" | "spec">): void => {
  const issues = routeConflicts(tx, spec!, new Set([id]));
  if (issues.length > 0) throw validationError("conflict", "The service", issues);
};

/** The same for the ports of a standalone container. */
export const refuseProxyPorts = (tx: ReadTx, name: string, ports: readonly PortConfig[]): void => {
  const issues = proxyPortIssues(tx, `container ${name}`, ports);
  if (issues.length > 0) throw validationError("conflict", "The container", issues);
};
