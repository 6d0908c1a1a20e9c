// Flows of containers that began before their port was restricted. They keep a node's address as their source, so the server
// can't tell whose they are. Once such a flow is deleted, its next packet has the workload address.
// Relayed flows must be deleted too, if the ingress network goes with the last restriction. Pure.
import { contains, familyOf, splitPrefix } from "#net/model/cidr.ts";
import { DRIVERS } from "#net/model/drivers.ts";
import type { HostNetwork, HostNetworks } from "#net/model/host-networks.ts";
import { overlayNs } from "#net/model/ifname.ts";
import { HOP_RANGES, WORKLOAD_RANGES } from "#net/model/workload-address.ts";
import { isConnected, type KnownFlow, NUMBERS } from "#net/plan/nat/stale-flows.ts";

export type IsOlder = (flow: KnownFlow & { readonly source: string; readonly translatedSource: string }) => boolean;

const gatewayNsOf = ({ driver, vni }: HostNetwork): string => (DRIVERS[driver].spansNodes ? overlayNs(vni) : "");

const hasWorkloadSource = (namespace: string, translatedSource: string): boolean =>
  contains((namespace === "" ? WORKLOAD_RANGES : HOP_RANGES)[familyOf(translatedSource)], translatedSource);

/**
 * By namespace: the flows to restricted ports of other nodes, which would hang without the ingress network. After their deletion,
 * datagrams take the underlay, and the server resets connections. The host comes last, because it gets the overlays' packets.
 */
export const relayedFlows = ({ networks }: HostNetworks, ownAddresses: ReadonlySet<string>): Map<string, IsOlder> => {
  const overlays = networks.map(gatewayNsOf).filter((namespace) => namespace !== "");
  const isRelayedIn =
    (namespace: string): IsOlder =>
    ({ source, translatedSource, destination }) =>
      source !== translatedSource && hasWorkloadSource(namespace, translatedSource) && !ownAddresses.has(destination);
  return new Map([...overlays, ""].map((namespace) => [namespace, isRelayedIn(namespace)]));
};

/** By namespace. A connection would not survive the new address, so it is deleted only if it is forbidden. */
export const olderFlows = ({ restricted, networks, containers }: HostNetworks): Map<string, IsOlder> => {
  const found = new Map<string, IsOlder>();
  if (restricted === undefined) return found;
  const gateways = new Map(networks.map((network) => [network.id, gatewayNsOf(network)]));
  const clients = containers.flatMap(({ taskId, attachments }) =>
    attachments.flatMap(({ networkId, ipv4, ipv6 }) =>
      [ipv4, ipv6].filter(Boolean).map((prefix) => ({ taskId, networkId, address: splitPrefix(prefix).address })),
    ),
  );
  const ports = Map.groupBy(restricted.ports, ({ protocol, port }) => `${port}/${NUMBERS[protocol]}`);
  for (const [namespace, list] of Map.groupBy(clients, ({ networkId }) => gateways.get(networkId)!)) {
    const workloads = new Map(list.map(({ address, taskId }) => [address, restricted.workloads[taskId]]));
    found.set(namespace, (flow) => {
      const workload = workloads.get(flow.source);
      const port = ports
        .get(`${flow.destinationPort}/${flow.protocol}`)
        ?.find(({ addresses }) => addresses.includes(flow.destination));
      if (workload === undefined || port === undefined) return false;
      if (hasWorkloadSource(namespace, flow.translatedSource)) return false;
      return !isConnected(flow) || port.deniedTo.includes(workload);
    });
  }
  return found;
};
