// Translates what the managers and the nodes report to the terms of policies. Pure.

import { addressOn, type ClusterView } from "#diagnosis/paths/model/cluster-view.ts";
import { nodeAt } from "#diagnosis/paths/model/path.ts";
import { canonicalAddress, isAddress } from "#net/model/cidr.ts";
import type { Flow, FlowEnd } from "#proto/gen/control.ts";
import type { Workload } from "#proto/gen/policy.ts";
import type { PortConfig } from "#proto/gen/types.ts";
import { flowProtocol } from "#proto/model/flow-sums.ts";
import { isProxyPort, isRouted, PROXY_PEER } from "#proto/model/route.ts";
import { hasEnded } from "#proto/model/task.ts";
import { hasNodeAddress } from "#proto/model/tunnel.ts";
import { ingressPorts, portDefaults, protocolName, sameHostIp } from "#specs/network/ports.ts";
import { peerOf } from "#specs/policy/peer.ts";
import { hasPort } from "#specs/policy/server-port.ts";
import { type Connection, type Consent, type Party, PROXY_PARTY } from "#specs/policy/verdict.ts";
import { type NetworkOf, workloadIdOf, workloadOfContainer, workloadOfService } from "#specs/policy/workload.ts";

export type PolicyCluster = ClusterView & { readonly workloads: ReadonlyMap<string, Workload> };

export const withWorkloads = (cluster: ClusterView): PolicyCluster => {
  const networks = new Map(cluster.networks.map((network) => [network.id, network]));
  const networkOf: NetworkOf = (id) => networks.get(id);
  const tasks = Map.groupBy(
    cluster.tasks.filter((task) => !hasEnded(task)),
    workloadIdOf,
  );
  const attached = (id: string): string[] =>
    (tasks.get(id) ?? []).flatMap(({ attachments }) => attachments.map(({ networkId }) => networkId));
  const all = [
    ...cluster.services.map((service) => workloadOfService(service, networkOf, attached(service.id))),
    ...cluster.tasks
      .filter((task) => workloadIdOf(task) === task.id)
      .map((task) => workloadOfContainer(task, networkOf)),
  ];
  return { ...cluster, workloads: new Map(all.map((workload) => [workload.id, workload])) };
};

export const outsideParty = (host: string | undefined): Party => {
  if (!host) return { kind: "outside" };
  return isAddress(host) ? { kind: "outside", address: host } : { kind: "outside", dnsNames: [host] };
};

/** CIDRs are compared with the address of one proxy. */
export const proxyParty = ({ nodes }: ClusterView): Party => {
  const proxy = nodes.find((node) => node.proxy !== undefined)?.proxy;
  return { ...PROXY_PARTY, ...(proxy && { address: proxy.ipv4 || proxy.ipv6 }) };
};

/** An end that is no container: a proxy, a node by any of its addresses, or else something outside. */
export const partyAt = (cluster: ClusterView, host = ""): Party => {
  if (!isAddress(host)) return outsideParty(host);
  const address = canonicalAddress(host);
  if (cluster.nodes.some(({ proxy }) => proxy?.ipv4 === address || proxy?.ipv6 === address))
    return { ...PROXY_PARTY, address };
  const isFloating = cluster.nodes.some(({ description }) => description?.floating?.addresses.includes(address));
  return isFloating || nodeAt(cluster, host) ? { kind: "node", address: host } : outsideParty(host);
};

/** A connection to a published port of a node is one to the port of a container, or to the proxy. */
export const behindPublishedPort = (cluster: PolicyCluster, connection: Connection): Connection => {
  const { to, protocol, port } = connection;
  if (to.kind !== "node" || to.isProxy || port === 0) return connection;
  if (isProxyPort(protocol, port) && cluster.services.some(isRouted))
    return { ...connection, to: { ...to, isProxy: true } };
  const node = to.address === undefined ? undefined : nodeAt(cluster, to.address);
  const local = cluster.tasks.filter((task) => (node === undefined || task.nodeId === node.id) && !hasEnded(task));
  const isIt = (config: PortConfig): boolean =>
    config.published === port &&
    protocolName(config.protocol) === protocol &&
    sameHostIp(config.hostIp, to.address ?? "");
  const owners = [
    ...local.map((task) => ({ id: workloadIdOf(task), ports: task.ports })),
    ...cluster.services.map(({ id, ports }) => ({ id, ports: ingressPorts(ports.map(portDefaults)) })),
  ];
  const owner = owners.find(({ ports }) => ports.some(isIt));
  const workload = owner && cluster.workloads.get(owner.id);
  if (workload === undefined) return connection;
  return {
    ...connection,
    to: { kind: "workload", workload },
    port: owner!.ports.find(isIt)!.target,
    isPublished: true,
  };
};

const partyOf = (cluster: PolicyCluster, { kind, id, host }: FlowEnd, networkId: string): Party | undefined => {
  if (kind === "node" && id === PROXY_PEER) return proxyParty(cluster);
  const node = cluster.nodes.find((known) => known.id === id || hasNodeAddress(known, host ?? id));
  if (kind === "node" || node !== undefined)
    return { kind: "node", ...(node?.status && { address: node.status.addr }) };
  if (kind === "outside") return partyAt(cluster, host);
  const workload = cluster.workloads.get(id);
  const task = cluster.tasks.find((known) => workloadIdOf(known) === id && !hasEnded(known));
  const address =
    task &&
    addressOn(
      task,
      cluster.networks.filter((network) => network.id === networkId),
    );
  return workload && { kind: "workload", workload, ...(address && { address }) };
};

/** Undefined for lookups of names, and if one of the ends is gone. */
export const connectionOfFlow = (cluster: PolicyCluster, flow: Flow): Connection | undefined => {
  const from = partyOf(cluster, flow.from!, flow.networkId);
  const to = partyOf(cluster, flow.to!, flow.networkId);
  const protocol = flowProtocol(flow);
  return from && to && behindPublishedPort(cluster, { from, to, protocol, port: flow.port });
};

/** Whether a CIDR might allow the connection, if the address of the other end were known. It lets no name resolve. */
export const dependsOnAddress = ({ workload, direction, rule }: Consent, connection: Connection): boolean =>
  rule === undefined &&
  connection.to.dnsNames === undefined &&
  connection[direction === "allowTo" ? "to" : "from"].address === undefined &&
  (workload.policy?.[direction]?.rules ?? []).some(
    (one) => peerOf(one.peer).kind === "prefix" && hasPort(one, connection),
  );

export const partyName = (party: Party): string => {
  if (party.kind === "workload") return party.workload.name;
  if (party.isProxy) return PROXY_PEER;
  return party.kind === "node" ? "nodes" : (party.dnsNames?.[0] ?? party.address ?? "outside");
};

/** Such as "shop_api -> shop_db 5432/tcp". */
export const connectionText = ({ from, to, protocol, port }: Connection): string =>
  `${partyName(from)} -> ${partyName(to)} ${port === 0 ? "" : `${port}/`}${protocol}`;

export const kindOf = ({ services }: ClusterView, { id }: Workload): "service" | "container" =>
  services.some((service) => service.id === id) ? "service" : "container";
