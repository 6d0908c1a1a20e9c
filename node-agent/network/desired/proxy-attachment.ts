// For the networking, the proxy is a container on the ingress network to which the ports 80 and 443 lead. Pure.
import { contains, splitPrefix } from "#net/model/cidr.ts";
import type { HostNetworks, PublishedPort } from "#net/model/host-networks.ts";
import { ingressOf, type View } from "#node-agent/cluster/session/view.ts";
import type { Endpoint } from "#proto/gen/dispatcher.ts";
import { Task } from "#proto/gen/types.ts";
import { isProxyId, PROXY_PORTS, proxyIdOf } from "#proto/model/route.ts";
import { endpointKey, fullKey } from "#proto/node-view/keys.ts";

export type ProxyProcess = {
  /** 0 if it is not known. */
  readonly pid: number;
  /** The ports on which it can answer. */
  readonly ports: readonly number[];
};

/** Undefined while the cluster has no routes, or the proxy has no address. */
export const proxyEndpointOf = ({ routes, networks, endpoints }: View, nodeId: string): Endpoint | undefined => {
  if (routes.size === 0) return undefined;
  const ingress = ingressOf({ networks });
  return ingress && endpoints.get(fullKey(ingress.id, endpointKey(proxyIdOf(nodeId))));
};

/** Returns a task that stands for the proxy of this node. */
export const proxyTaskOf = (view: View, nodeId: string): Task | undefined => {
  const endpoint = proxyEndpointOf(view, nodeId);
  if (endpoint === undefined) return undefined;
  const { taskId, networkId, mac } = endpoint;
  const { subnets } = view.networks.get(networkId)!;
  const withLength = (address: string): string => {
    const own = address && subnets.find(({ subnet }) => contains(subnet, address));
    return own ? `${address}/${splitPrefix(own.subnet).length}` : "";
  };
  const attachment = { networkId, mac, ipv4: withLength(endpoint.ipv4), ipv6: withLength(endpoint.ipv6) };
  return Task.fromPartial({ id: taskId, attachments: [attachment] });
};

/**
 * Adds the ports of the proxy, unless a container or service has them. Those on which this node's proxy can't answer lead
 * to the proxies of the other nodes. The mesh delivers to these directly, so no connection is forwarded twice.
 */
export const withProxyPorts = (
  published: HostNetworks["published"],
  view: View,
  nodeId: string,
  process: ProxyProcess | undefined,
): HostNetworks["published"] => {
  const own = proxyEndpointOf(view, nodeId);
  if (own === undefined) return published;
  const isFree = (port: number): boolean => !published.some((other) => other.protocol === "tcp" && other.port === port);
  const isOther = ({ taskId, vtep }: Endpoint): boolean => isProxyId(taskId) && taskId !== own.taskId && vtep !== "";
  const portOf = (port: number): PublishedPort => {
    const others = process?.ports.includes(port) ? [] : [...view.endpoints.values().filter(isOther)];
    const backends = (others.length > 0 ? others : [own]).map(({ ipv4, ipv6 }) => ({ ipv4, ipv6 }));
    return { protocol: "tcp", port, hostIp: "", target: port, backends };
  };
  return [...published, ...PROXY_PORTS.filter(isFree).map(portOf)];
};
