// Collects from the node view what the compiler needs for each network with guarded links. Pure.
import { type Family, familyOf, hostPrefix } from "#net/model/cidr.ts";
import { digestBase36 } from "#net/model/digest.ts";
import { DRIVERS } from "#net/model/drivers.ts";
import type { HostNetwork } from "#net/model/host-networks.ts";
import { TRANSIT_V4, TRANSIT_V6 } from "#net/model/own-prefixes.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import { hostPortOf, type Self } from "#node-agent/network/desired/desired-networks.ts";
import { type Entrance, entrancesOf, nodeAddresses } from "#node-agent/network/desired/shortcuts.ts";
import { proxyIdOf } from "#proto/model/route.ts";
import { endpointKey, fullKey } from "#proto/node-view/keys.ts";
import { workloadsByAddress } from "#specs/policy/addresses.ts";
import type { NetworkInput } from "./compile.ts";
import { type Classes, clientClasses, NODE, type PeerClass } from "./identities.ts";
import { identityOfLink, type WorkloadLink } from "./links.ts";
import { ownersOn, prefixesOf } from "./owners.ts";
import type { Subject } from "./rules.ts";

type OwnNode = Pick<Self, "nodeId" | "transitRange">;

const LINK_LOCAL = "fe80::/10";

const NODE_WITH_PROXY: PeerClass = { ...NODE, identity: "node with proxy", hasProxy: true };

const nodeWith = (entrances: readonly Entrance[], { workloads, routes }: View, family: Family): PeerClass => {
  const node = routes.size > 0 ? NODE_WITH_PROXY : NODE;
  const published = entrances.flatMap(({ port, workloadId }) => {
    const workload = workloads.get(workloadId);
    const { protocol } = hostPortOf(port);
    return workload === undefined ? [] : { protocol, port: port.published, target: port.target, workload };
  });
  if (published.length === 0) return node;
  const ports = published.map(({ protocol, port, target, workload }) => `${port}/${protocol} ${workload.id}:${target}`);
  return { ...node, published, family, identity: `${node.identity} IPv${family} ${digestBase36(ports.join(), 12)}` };
};

/** Addresses of nodes differ by the ports that are published on them. Only `allow_to` depends on those. */
const nodeClasses = (view: View, { nodeId, transitRange = TRANSIT_V4 }: OwnNode, withPorts: boolean): Classes => {
  const byNode = nodeAddresses(view, nodeId);
  const entrances = withPorts ? entrancesOf(view, nodeId) : [];
  const indexesAt = new Map([...byNode.values()].flat().map((address): [string, number[]] => [address, []]));
  for (const [index, { addresses }] of entrances.entries())
    for (const address of addresses) indexesAt.get(address)?.push(index);
  const ofAddresses = [
    ...Map.groupBy(indexesAt, ([address, indexes]) => `${familyOf(address)} ${indexes}`).values(),
  ].flatMap((alike) => {
    const open = alike[0]![1].map((index) => entrances[index]!);
    const peer = nodeWith(open, view, familyOf(alike[0]![0]));
    return alike.map(([address]) => [hostPrefix(address), peer] as const);
  });
  const own = new Set(byNode.get(nodeId));
  const unbound = entrances.filter(({ port, addresses }) => port.hostIp === "" && addresses.some((a) => own.has(a)));
  return [[transitRange, nodeWith(unbound, view, 4)], [TRANSIT_V6, nodeWith(unbound, view, 6)], ...ofAddresses];
};

/** The subnet of a LAN also has machines outside of the cluster, and its gateway is one of them. */
const subnetsOf = ({ driver, subnets, mesh }: HostNetwork): Pick<NetworkInput, "subnets" | "gateways"> => {
  if (DRIVERS[driver].needsParent) return { subnets: [LINK_LOCAL], gateways: [] };
  const members = mesh === undefined ? [] : [mesh.self, ...mesh.others];
  return {
    subnets: [LINK_LOCAL, ...subnets.map(({ subnet }) => subnet)],
    gateways: [...subnets.map(({ gateway }) => hostPrefix(gateway)), ...members.flatMap(prefixesOf)],
  };
};

const proxiesOn = ({ nodes, endpoints }: View, { id, mesh }: HostNetwork): string[] => {
  if (mesh === undefined) return [];
  const proxies = nodes.keys().map((nodeId) => endpoints.get(fullKey(id, endpointKey(proxyIdOf(nodeId)))));
  return [...proxies.filter((proxy) => proxy !== undefined).flatMap(prefixesOf)];
};

const subjectOf = (replicas: readonly WorkloadLink[]): Subject => ({
  workload: replicas[0]!.workload,
  addresses: replicas.flatMap(({ addresses }) => addresses.map(hostPrefix)),
});

/** By network id. */
export const networkInputs = (view: View, self: OwnNode, links: readonly WorkloadLink[]): Map<string, NetworkInput> => {
  const inputs = new Map<string, NetworkInput>();
  if (links.length === 0) return inputs;
  const hasAllowTo = links.some(({ workload }) => workload.policy?.allowTo !== undefined);
  const ofNodes = nodeClasses(view, self, hasAllowTo);
  const withClients = [...ofNodes, ...clientClasses(workloadsByAddress(view.workloads))];
  for (const [network, local] of Map.groupBy(links, (link) => link.network)) {
    const subjects = new Map([...Map.groupBy(local, identityOfLink)].map(([own, list]) => [own, subjectOf(list)]));
    const owners = ownersOn(view, network, self.nodeId, [...subjects.values()]);
    const nodes = network.mesh !== undefined || DRIVERS[network.driver].takesHostPorts ? withClients : ofNodes;
    inputs.set(network.id, {
      ...subnetsOf(network),
      proxies: proxiesOn(view, network),
      nodes,
      subjects,
      owners,
    });
  }
  return inputs;
};
