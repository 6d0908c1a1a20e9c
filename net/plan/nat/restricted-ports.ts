// Gives a container's connection to a restricted port the address of its workload as the source (docs/design/policy-names.md).
// Only the first packet of a connection passes the chains of type nat.
//
//   container → its overlay: from the hop address → host A: from the workload address, to B's address on the ingress network
//   → B's ingress namespace: to host B → host B: to a backend, as for any client
//
// A bridge needs no hop address, and a port of A itself no relay.

import { contains, type Family, familyOf, splitPrefix } from "#net/model/cidr.ts";
import type { HostNetwork, HostNetworks, RestrictedPort } from "#net/model/host-networks.ts";
import { INGRESS_ROUTES, MAIN_TABLE, type NamespaceState } from "#net/model/host-state.ts";
import { egressName, OVERLAY_UPLINK } from "#net/model/ifname.ts";
import { HOP_RANGES, hopAddress, WORKLOAD_RANGES, workloadAddress } from "#net/model/workload-address.ts";
import type { NetworkOnHost } from "#net/plan/drivers/driver.ts";
import type { GatewayLink } from "#net/plan/nat/gateway-link.ts";
import { addressSetsOf, type NodeSet, nodeMap } from "#net/plan/nat/node-sets.ts";
import { anyOf, type Chain, ipOf, quoted } from "#net/plan/nat/ruleset.ts";
import { byFamily } from "#net/plan/routing/common.ts";
import { MARK } from "#net/plan/routing/ingress.ts";
import { type TargetNamespace, wantRoute } from "#net/plan/target.ts";

type Pair = readonly [from: string, to: string];
type Client = { readonly family: Family; readonly address: string; readonly hop: string; readonly source: string };

const BEFORE_PUBLISHED = "nat hook prerouting priority -101";
const BEFORE_MASQUERADE = "nat hook postrouting priority 98";
const WORKLOADS = byFamily(Object.values(WORKLOAD_RANGES));
const HOPS = byFamily(Object.values(HOP_RANGES));

const translations = (pairs: readonly Pair[]): string[] =>
  [...Map.groupBy(new Map(pairs.toSorted()), ([from]) => ipOf(from))].map(([ip, list]) => {
    const map = anyOf(list.map((pair) => pair.join(" : ")));
    return `snat ${ip} to ${ip} saddr map ${map}`;
  });

/** Ports with the same match share a rule. */
const jumps = (ports: readonly RestrictedPort[], matchOf: (port: RestrictedPort) => string, chain: string): string[] =>
  [...Map.groupBy(ports, matchOf)].map(
    ([match, list]) => `${match} vmap ${anyOf([...new Set(list.map(({ port }) => `${port} : jump ${chain}`))])}`,
  );

type PortSets = ReadonlyMap<RestrictedPort, NodeSet>;

const destinationOf = (port: RestrictedPort, sets: PortSets): string =>
  `${ipOf(port.addresses[0]!)} daddr @${sets.get(port)!.name}`;
const beforeTranslation = (port: RestrictedPort, sets: PortSets): string =>
  `${destinationOf(port, sets)} ${port.protocol} dport`;
/** A host also has addresses that the cluster does not know. */
const afterTranslation = (port: RestrictedPort, sets: PortSets): string => {
  const address = port.isLocal && port.hostIp === "" ? "" : `ct original ${destinationOf(port, sets)} `;
  return `ct status dnat ${address}meta l4proto ${port.protocol} ct original proto-dst`;
};

const clientsOn = ({ network, attachments, restricted }: NetworkOnHost): Client[] =>
  attachments.flatMap(({ container: { taskId }, attachment: { ipv4, ipv6 } }) => {
    const id = restricted?.workloads[taskId] ?? taskId;
    return [ipv4, ipv6].filter(Boolean).map((prefix) => {
      const family = familyOf(prefix);
      const { address } = splitPrefix(prefix);
      return { family, address, hop: hopAddress(id, network.id, family), source: workloadAddress(id, family) };
    });
  });

/** The address that the client has used is lost, so two ports with the same number and different backends stay closed. */
const arrivals = ({ network: { mesh }, transit, restricted }: NetworkOnHost): string[] =>
  WORKLOADS.flatMap(({ family, ip, set }) => {
    const own = mesh?.self[`ipv${family}`];
    if (!own) return [];
    const local = restricted!.ports.filter(({ isLocal, addresses }) => isLocal && familyOf(addresses[0]!) === family);
    const distinct = [...Map.groupBy(local, ({ protocol, port }) => `${port}/${protocol}`).values()].flatMap((same) =>
      same.every(({ backendKey }) => backendKey === same[0]!.backendKey) ? same[0]! : [],
    );
    return [...Map.groupBy(distinct, ({ protocol, hostIp }) => protocol + hostIp).values()].map((ports) => {
      const { protocol, hostIp } = ports[0]!;
      const match = `${protocol} dport ${anyOf(ports.map(({ port }) => String(port)))}`;
      return `${ip} saddr ${set} ${ip} daddr ${own} ${match} dnat ${ip} to ${hostIp || transit![family].host}`;
    });
  });

/** For the namespace of an overlay. */
export const restrictedOverlayChains = (on: NetworkOnHost): Chain[] => {
  if (on.restricted === undefined || on.transit === undefined) return [];
  const relayed = arrivals(on);
  const unmasqueraded = WORKLOADS.map(({ ip, set }) => `ct status dnat ${ip} saddr ${set} snat ${ip} to ${ip} saddr`);
  const sets = addressSetsOf(on.restricted.ports);
  const leaving = (port: RestrictedPort): string => `oifname "${OVERLAY_UPLINK}" ${beforeTranslation(port, sets)}`;
  const hops = clientsOn(on).map(({ address, hop }): Pair => [address, hop]);
  return [
    ...(relayed.length === 0 ? [] : [{ name: "restricted_arrival", hook: BEFORE_PUBLISHED, rules: relayed }]),
    { name: "restricted_client", rules: translations(hops) },
    {
      name: "restricted_source",
      hook: BEFORE_MASQUERADE,
      sets: [...sets.values()],
      rules: [
        ...(relayed.length === 0 ? [] : unmasqueraded),
        ...jumps(on.restricted.ports, leaving, "restricted_client"),
      ],
    },
  ];
};

const wantRouteTo = (host: TargetNamespace, { network, transit }: NetworkOnHost, destination: string): void => {
  const via = transit![familyOf(destination)].overlay;
  for (const table of [MAIN_TABLE, INGRESS_ROUTES.table])
    wantRoute(host, { table, destination, via, link: egressName(network.vni) });
};

const hasFamily = ({ subnets }: HostNetwork, family: Family): boolean =>
  subnets.some(({ subnet }) => familyOf(subnet) === family);

/** Connections outlast the last restricted port, so their routes stay as long as the overlay. */
const keepRoutes = (host: TargetNamespace, overlays: readonly NetworkOnHost[], observed: NamespaceState): void => {
  const byLink = new Map(overlays.map((on) => [egressName(on.network.vni), on]));
  for (const { destination, link } of observed.routes.values()) {
    const [on, family] = [byLink.get(link), familyOf(destination)];
    if (on === undefined || !hasFamily(on.network, family)) continue;
    if (destination === WORKLOAD_RANGES[family] || contains(HOP_RANGES[family], splitPrefix(destination).address))
      wantRouteTo(host, on, destination);
  }
};

/** Returns the workload address for each source that the host sees. An ambiguous hop address gets none. */
const wantSources = (host: TargetNamespace, networks: readonly NetworkOnHost[]): Pair[] => {
  const pairs = networks.flatMap((on) =>
    clientsOn(on).map(({ family, address, hop, source }): Pair => {
      if (on.transit === undefined) return [address, source];
      wantRouteTo(host, on, `${hop}/${family === 4 ? 32 : 128}`);
      return [hop, source];
    }),
  );
  return [...Map.groupBy(pairs, ([from]) => from).values()].flatMap((same) =>
    same.every(([, to]) => to === same[0]![1]) ? same : [],
  );
};

/** Adds the host's routes, and returns its chains. `networks`: those of `gatewayLinks`. */
export const wantRestrictedPorts = (
  host: TargetNamespace,
  { restricted }: HostNetworks,
  networks: readonly NetworkOnHost[],
  gatewayLinks: readonly GatewayLink[],
  observed: NamespaceState,
): Chain[] => {
  const overlays = networks.filter(({ transit }) => transit !== undefined);
  if (restricted === undefined || networks.length === 0) {
    keepRoutes(host, overlays, observed);
    return [];
  }
  const ingress = overlays.find(({ network }) => network.mesh !== undefined);
  for (const { family } of WORKLOADS)
    if (ingress && hasFamily(ingress.network, family)) wantRouteTo(host, ingress, WORKLOAD_RANGES[family]);
  const relayMaps = (ingress === undefined ? [] : WORKLOADS).map(({ family, ip }) => {
    const pairs = restricted.relays
      .filter(({ address }) => familyOf(address) === family)
      .map(({ address, via }): Pair => [address, via]);
    return { ip, ...nodeMap(`restricted_relays${family}`, pairs.toSorted()) };
  });
  const sets = addressSetsOf(restricted.ports);
  const links = anyOf(quoted(gatewayLinks.map(({ link }) => link)));
  const internal = quoted(gatewayLinks.filter((each) => each.internal).map(({ link }) => link));
  const ofContainers = byFamily(gatewayLinks.flatMap(({ prefixes }) => prefixes.map(({ prefix }) => prefix)));
  const notRelayed = ingress === undefined ? "" : `iifname != "${egressName(ingress.network.vni)}" `;
  return [
    {
      name: "restricted_relay",
      sets: relayMaps,
      rules: [
        // Its flow was deleted (older-flows.ts). The server's link would drop it silently.
        "tcp flags & syn == 0 reject with tcp reset",
        "fib daddr type local return",
        ...internal.map((link) => `iifname ${link} drop`),
        `ct mark set ct mark | ${MARK}`,
        ...relayMaps.map(({ ip, name }) => `dnat ${ip} to ${ip} daddr map @${name}`),
        // Over the underlay, the container would pass for its node.
        "meta l4proto tcp reject with tcp reset",
        "drop",
      ],
    },
    {
      name: "restricted_destination",
      hook: BEFORE_PUBLISHED,
      sets: [...sets.values()],
      rules: jumps(restricted.ports, (port) => `iifname ${links} ${beforeTranslation(port, sets)}`, "restricted_relay"),
    },
    {
      name: "restricted_client",
      rules: [
        ...WORKLOADS.map(({ ip, set }) => `${notRelayed}${ip} saddr ${set} drop`),
        ...HOPS.map(({ ip, set }) => `iifname != ${links} ${ip} saddr ${set} drop`),
        "fib saddr type local return",
        ...translations(wantSources(host, networks)),
        ...[...ofContainers, ...HOPS].map(({ ip, set }) => `${ip} saddr ${set} drop`),
      ],
    },
    {
      name: "restricted_source",
      hook: BEFORE_MASQUERADE,
      rules: jumps(restricted.ports, (port) => `oifname ${links} ${afterTranslation(port, sets)}`, "restricted_client"),
    },
  ];
};
