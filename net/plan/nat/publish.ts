// Published ports, in the host's namespace. A connection to a port of the host is translated to a backend and forwarded
// with its source address unchanged, so the backend sees the client. Only the first packet of a connection passes these
// rules.
//
// Two kinds of connections are masqueraded, because their answers would not come back otherwise: those of the host from
// its loopback address, and those that leave over the link that they came in by. IPv6 has no equivalent of
// route_localnet, so a connection to [::1] is refused.

import { contains, familyOf, isLoopback, splitPrefix } from "#net/model/cidr.ts";
import type { PublishedPort } from "#net/model/host-networks.ts";
import type { NamespaceState } from "#net/model/host-state.ts";
import { linksOfContainers } from "#net/plan/forwarding.ts";
import type { Placement } from "#net/plan/nat/backend-sets.ts";
import { balancedSet, bucketLookup, bucketMap, bucketMapName } from "#net/plan/nat/balanced-sets.ts";
import { clientRules } from "#net/plan/nat/database-ports.ts";
import type { GatewayLink } from "#net/plan/nat/gateway-link.ts";
import { anyOf, type Chain, ipOf, quoted, quotedLink } from "#net/plan/nat/ruleset.ts";
import { earlyPrerouting } from "#net/plan/nat/shared-chains.ts";
import type { BackendSet } from "#net/plan/target.ts";

const PUBLISHED = "published";
const FAMILIES = [
  { family: 4, ip: "ip" },
  { family: 6, ip: "ip6" },
] as const;

export type PublishRules = {
  readonly chains: readonly Chain[];
  readonly backendSets: readonly BackendSet[];
  /** Rules for the chains of these hooks. */
  readonly input: readonly string[];
  readonly forward: readonly string[];
  /** Matches for the connections that need the host's address as their source. */
  readonly masqueraded: readonly string[];
};

/** `isForAllLinks`: its address belongs to no network of the host, so the routers decide where packets for it arrive. */
export type ArrivingPort = PublishedPort & { readonly isForAllLinks?: boolean };

export const withArrivals = (published: readonly PublishedPort[], host: NamespaceState): readonly ArrivingPort[] => {
  const virtual = new Set(
    host.addresses
      .values()
      .filter(({ link }) => ["loopback", "dummy"].includes(host.links.get(link)?.kind ?? ""))
      .map(({ address }) => splitPrefix(address).address),
  );
  return published.map((port) => (virtual.has(port.hostIp) ? { ...port, isForAllLinks: true } : port));
};

/** The chains, backend sets and rules for published ports. `gatewayLinks`: the links that lead to the backends. */
export const publishRules = (
  published: readonly ArrivingPort[],
  gatewayLinks: readonly GatewayLink[],
  placement: Placement,
): PublishRules => {
  if (published.length === 0) return { chains: [], backendSets: [], input: [], forward: [], masqueraded: [] };
  const isRouted: IsRouted = (address) =>
    gatewayLinks.some(({ prefixes }) => prefixes.some(({ prefix, routed }) => routed && contains(prefix, address)));
  const links = anyOf(quoted(gatewayLinks.map(({ link }) => link)));
  // Each connection on an overlay is a new flow of UDP here. The protocol spares those the lookup of a route.
  const protocols = anyOf([...new Set(published.map(({ protocol }) => protocol))].sort());
  const dispatch = `meta l4proto ${protocols} fib daddr type local jump published`;
  return {
    chains: [
      ...published.map((port) => ({ name: chainName(port), rules: [...clientRules(port), ...portRules(port)] })),
      { name: PUBLISHED, rules: dispatchRules(published) },
      // With `route_localnet` containers could otherwise reach programs that listen on the host's loopback address
      // only.
      earlyPrerouting([`ip daddr 127.0.0.0/8 iifname ${links} drop`]),
      ...arrivalChains(
        published,
        gatewayLinks.map(({ link }) => link),
        dispatch,
      ),
      { name: "output", hook: "nat hook output priority -100", rules: ["ip6 daddr ::1 accept", dispatch] },
    ],
    backendSets: backendSetsOf(published, isRouted, placement),
    // With br_netfilter, a refusal skips the hook output, which would drop it for these packets (invalid-packets.ts).
    input: ["ct state invalid accept", ...refusals(published)],
    forward: published.flatMap((port) => open(port, isRouted)),
    masqueraded: [
      `ip saddr 127.0.0.0/8 oifname ${links}`,
      ...gatewayLinks.flatMap(({ link, prefixes }) =>
        prefixes.map(({ prefix }) => `${ipOf(prefix)} saddr ${prefix} oifname ${quotedLink(link)} ct status dnat`),
      ),
    ],
  };
};

/** ARPHRD_NONE (linux/if_arp.h): WireGuard and tun devices. */
const TUNNEL = 65_534;

/**
 * Translates what arrives from elsewhere. That happens before the kernel checks the destination, so packets for a loopback address
 * are left to it. A port on an address is not open to neighbours on other links, who only need a route to that address.
 */
const arrivalChains = (published: readonly ArrivingPort[], links: readonly string[], dispatch: string): Chain[] => {
  const onOneLink = published.filter(
    ({ hostIp, isForAllLinks }) => hostIp !== "" && !isForAllLinks && !isLoopback(hostIp),
  );
  const rules = ["ip daddr 127.0.0.0/8 accept", ...onOneLink.map((port) => `${matchOf(port)} jump arrival`), dispatch];
  const prerouting = { name: "prerouting", hook: "nat hook prerouting priority -100", rules };
  if (onOneLink.length === 0) return [prerouting];
  const allowed = ["fib daddr . iif type local", `meta iiftype ${TUNNEL}`, `iifname ${linksOfContainers(links)}`];
  return [{ name: "arrival", rules: [...allowed.map((match) => `${match} return`), "accept"] }, prerouting];
};

const matchOf = ({ hostIp, protocol, port }: PublishedPort): string =>
  `${ipOf(hostIp)} daddr ${hostIp} ${protocol} dport ${port}`;

const REFUSALS = { tcp: "reject with tcp reset", udp: "reject with icmpx port-unreachable" } as const;

/**
 * Refuses what was not translated, as for a port without backends. It would otherwise arrive at the socket with which the
 * agent reserves the port, which never answers.
 */
const refusals = (published: readonly PublishedPort[]): string[] =>
  Object.entries(REFUSALS).flatMap(([protocol, refusal]) => {
    const ports = published.filter((port) => port.protocol === protocol);
    const anywhere = ports.filter(({ hostIp }) => hostIp === "").map(({ port }) => String(port));
    const matches = ports.filter(({ hostIp }) => hostIp !== "").map(matchOf);
    if (anywhere.length > 0) matches.push(`${protocol} dport ${anyOf(anywhere)}`);
    return matches.map((match) => `${match} ${refusal}`);
  });

const dispatchRules = (published: readonly PublishedPort[]): string[] => {
  const bound = published.filter(({ hostIp }) => hostIp !== "");
  const anywhere = published.filter(({ hostIp }) => hostIp === "");
  const rules = bound.map((port) => `${matchOf(port)} goto ${chainName(port)}`);
  for (const [protocol, ports] of Map.groupBy(anywhere, ({ protocol }: PublishedPort) => protocol))
    rules.push(`${protocol} dport vmap ${anyOf(ports.map((port) => `${port.port} : goto ${chainName(port)}`))}`);
  return rules;
};

type IsRouted = (address: string) => boolean;

const addressesOf = ({ backends }: PublishedPort, family: 4 | 6): string[] =>
  backends.map(({ ipv4, ipv6 }) => (family === 4 ? ipv4 : ipv6)).filter((a) => a !== "");

/** On routed networks, containers are reached at their own addresses: publishing a port opens it there. */
const open = (port: PublishedPort, isRouted: IsRouted): string[] =>
  FAMILIES.flatMap(({ family, ip }) =>
    addressesOf(port, family)
      .filter(isRouted)
      .map((address) => `${ip} daddr ${address} ${port.protocol} dport ${port.target}`)
      .flatMap((match) => [
        ...clientRules(port, [family]).map((rule) => `${match} ct state new ${rule}`),
        `${match} accept`,
      ]),
  );

/** The families in which a port accepts connections: both, or that of its `hostIp`. */
const familiesOf = ({ hostIp }: PublishedPort) =>
  FAMILIES.filter(({ family }) => hostIp === "" || family === familyOf(hostIp));

const portRules = (port: PublishedPort): string[] =>
  familiesOf(port).map(({ family, ip }) =>
    port.balancing?.mode === "client-ip"
      ? `meta l4proto ${port.protocol} dnat ${ip} to ${bucketLookup(port.balancing, family)}:${port.target}`
      : `meta nfproto ipv${family} goto ${backendSetName(port, ip)}`,
  );

const backendSetsOf = (published: readonly PublishedPort[], isRouted: IsRouted, placement: Placement): BackendSet[] => {
  const sets: BackendSet[] = [];
  const bucketMaps = new Map<string, BackendSet>();
  for (const port of published)
    for (const { family, ip } of familiesOf(port)) {
      const { protocol, target, balancing } = port;
      const backends = addressesOf(port, family).filter((address) => !isRouted(address));
      if (balancing?.mode === "client-ip") {
        const name = bucketMapName(balancing, family);
        if (!bucketMaps.has(name)) bucketMaps.set(name, bucketMap(balancing, family, backends));
      } else {
        const spec = { name: backendSetName(port, ip), family, port: { protocol, target } };
        sets.push(balancedSet(spec, backends, balancing, placement));
      }
    }
  return [...sets, ...bucketMaps.values()];
};

const backendSetName = (port: PublishedPort, ip: string): string => `${chainName(port)}_${ip}`;

const chainName = ({ protocol, port, hostIp }: PublishedPort): string =>
  `${protocol}_${port}${hostIp === "" ? "" : `_${hostIp.replaceAll(/[.:]/g, "_")}`}`;
