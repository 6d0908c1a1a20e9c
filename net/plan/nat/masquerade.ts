// Masquerading and isolation. Packets that leave a host or an overlay get a translated source address. Nothing is
// forwarded between networks or into internal ones, and from outside only published ports are reachable.

import { familyOf } from "#net/model/cidr.ts";
import { overlayPorts } from "#net/model/encryption.ts";
import type { NodeDataPath } from "#net/model/host-networks.ts";
import { OVERLAY_BRIDGE, OVERLAY_UPLINK } from "#net/model/ifname.ts";
import type { Placement } from "#net/plan/nat/backend-sets.ts";
import type { GatewayLink } from "#net/plan/nat/gateway-link.ts";
import { INBOUND_HOPS, OUTBOUND_HOPS, returnHop } from "#net/plan/nat/hop-limits.ts";
import { hostSource } from "#net/plan/nat/host-source.ts";
import { STRAY_RESETS } from "#net/plan/nat/invalid-packets.ts";
import { isolateBackends } from "#net/plan/nat/isolated-backends.ts";
import { addressSet, type NodeSet } from "#net/plan/nat/node-sets.ts";
import { type ArrivingPort, publishRules } from "#net/plan/nat/publish.ts";
import { anyOf, type Chain, ipOf, makeRuleset, quoted, quotedLink } from "#net/plan/nat/ruleset.ts";
import { earlyOutput, joinChains, lateInput } from "#net/plan/nat/shared-chains.ts";
import { stampChains, stampRules } from "#net/plan/nat/stamps.ts";
import type { Ruleset, TargetNamespace } from "#net/plan/target.ts";

const IS_SYN = "tcp flags & syn != 0";
const FORWARD = "filter hook forward priority 0";
const IPV4_TCP_HEADER_BYTES = 40;

/** Only the first packet of a connection passes it. The first rule that translates the source is the last one. */
const sourceNat = (rules: readonly string[]): Chain => ({
  name: "postrouting",
  hook: "nat hook postrouting priority 100",
  rules,
});

/**
 * The ruleset of an overlay's namespace. Packets of containers leave it with the overlay's transit address as their
 * source, so that networks with overlapping subnets don't conflict on the host.
 * `pathMtuBytes`: the largest packet that reaches other nodes in one piece.
 */
export const overlayRuleset = (
  mesh: readonly Chain[],
  leadsOut: boolean,
  ns: TargetNamespace,
  pathMtuBytes: number,
  bridgeChains: readonly Chain[],
  portRules: readonly string[],
): Ruleset | undefined => {
  const postrouting = sourceNat([`oifname "${OVERLAY_UPLINK}" masquerade`]);
  const hops = returnHop(`iifname "${OVERLAY_BRIDGE}" oifname "${OVERLAY_UPLINK}"`, OUTBOUND_HOPS);
  const forward: Chain = {
    name: "forward",
    hook: FORWARD,
    rules: [
      // The links' MTU can be larger, for IPv6. The host's connections to its own published ports ignore ICMP errors about that.
      `${IS_SYN} meta nfproto ipv4 tcp option maxseg size set ${pathMtuBytes - IPV4_TCP_HEADER_BYTES}`,
      // These packets are not translated, and would leave with the address of their container.
      `ct state invalid oifname "${OVERLAY_UPLINK}" drop`,
      ...hops.forward,
    ],
  };
  const chains = leadsOut ? [...mesh, ...hops.chains, forward, STRAY_RESETS, postrouting] : mesh;
  const hasBridgeTable = ns.senders.size + bridgeChains.length > 0;
  return makeRuleset(
    [...chains, ...stampChains(ns, "input")],
    [],
    ns.senders,
    bridgeChains,
    [...stampRules(ns), ...portRules],
    hasBridgeTable,
  );
};

/**
 * The ruleset of the host's namespace: isolation, masquerading and published ports. Undefined if there is nothing to do.
 * `more`: further chains. `noRouter`: see `forwardingGuard`. `placement`: the backends in the host's present table.
 */
export const hostRuleset = (
  more: readonly Chain[],
  noRouter: readonly string[],
  gatewayLinks: readonly GatewayLink[],
  published: readonly ArrivingPort[],
  node: NodeDataPath,
  ns: TargetNamespace,
  placement: Placement,
  hasRelays = false,
): Ruleset | undefined => {
  const guard: Chain[] = noRouter.length === 0 ? [] : [{ name: "no_router", rules: noRouter }];
  if (gatewayLinks.length === 0)
    return makeRuleset(joinChains([...more, ...guard.map((chain) => ({ ...chain, hook: FORWARD }))]));
  const publish = publishRules(published, gatewayLinks, placement);
  const internalLinks = gatewayLinks.filter(({ internal }) => internal);
  const all = anyOf(quoted(gatewayLinks.map(({ link }) => link)));
  const internal = anyOf(quoted(internalLinks.map(({ link }) => link)));
  const routed = gatewayLinks.flatMap(({ prefixes }) => prefixes.filter((p) => p.routed).map(({ prefix }) => prefix));
  // Containers choose these addresses freely, and clouds have their metadata and DNS there. They are not masqueraded, so a container
  // could pose as these services to the node and its LAN.
  const fromLinkLocal = `ip saddr 169.254.0.0/16 iifname ${all}`;
  const masqueraded = gatewayLinks
    .filter(({ internal }) => !internal)
    .flatMap(({ link, prefixes }) =>
      prefixes
        .filter((p) => p.masquerade)
        .map(({ prefix }) => `${ipOf(prefix)} saddr ${prefix} oifname != ${quotedLink(link)}`),
    );
  const isolation = isolateBackends(gatewayLinks);
  const transits = gatewayLinks.filter(({ isTransit }) => isTransit).map(({ link }) => link);
  const hops = transits.length === 0 ? undefined : returnHop(`oifname ${anyOf(quoted(transits))}`, INBOUND_HOPS);
  const closed = closedBeyond(all, node);
  const source = hostSource(gatewayLinks);
  const forward = [
    ...(hops?.forward ?? []),
    ...isolation.forward,
    // A container knows only its own link. If the way on has a smaller MTU, the peer would depend on ICMP errors.
    `${IS_SYN} jump clamp`,
    `${fromLinkLocal} jump between`,
    // Packets of published ports leave here. The rules above apply to established connections too.
    ...(hasRelays || published.length > 0 ? ["ct status dnat accept"] : []),
    ...guard.map(({ name }) => `jump ${name}`),
    ...publish.forward,
    `iifname ${all} oifname ${all} jump between`,
    ...closed.rules,
    `ct state invalid iifname ${all} jump invalid`,
    ...(internalLinks.length > 0 ? [`iifname ${internal} drop`, `oifname ${internal} drop`] : []),
    ...routed.map((prefix) => `${ipOf(prefix)} daddr ${prefix} meta l4proto { icmp, icmpv6 } accept`),
    `iifname != ${all} oifname ${all} ct state new drop`,
  ];
  // With br_netfilter, frames between two ports of a bridge pass this chain too.
  const between = gatewayLinks.map(({ link }) => `iifname ${quotedLink(link)} oifname ${quotedLink(link)} accept`);
  const chains: Chain[] = [
    ...more,
    ...guard,
    ...publish.chains,
    ...(hops?.chains ?? []),
    { name: "clamp", rules: ["iifname", "oifname"].map((end) => `${end} ${all} tcp option maxseg size set rt mtu`) },
    { name: "between", rules: [...between, "drop"] },
    // These packets are not translated, and would leave with the address of their container.
    { name: "invalid", rules: masqueraded.map((match) => `${match} drop`) },
    { name: "forward", hook: FORWARD, rules: forward, sets: closed.sets },
    earlyOutput(STRAY_RESETS.rules),
    { name: "unanswered", rules: publish.input },
    // These rules end the chain, so they follow those of `more`.
    lateInput([
      `iifname != ${all} goto unanswered`,
      `${fromLinkLocal} drop`,
      ...closedHere(all, node),
      "goto unanswered",
    ]),
    ...source.chains,
    sourceNat([...publish.masqueraded, ...masqueraded].map((match) => `${match} ${source.statement}`)),
  ];
  chains.push(...stampChains(ns, "prerouting"));
  // A bridge without containers keeps its rules, so that the next one only adds elements.
  const hasPorts = ns.senders.size > 0 || ns.links.values().some(({ kind }) => kind === "bridge");
  return makeRuleset(
    joinChains(chains),
    publish.backendSets,
    ns.senders,
    isolation.bridgeChains,
    stampRules(ns),
    hasPorts,
  );
};

/**
 * Rules for what containers send to other hosts. Nodes trust each other's addresses: VXLAN packets from a node's
 * address can put frames into any overlay. Packets of containers leave with their node's address, so containers must
 * reach neither the ports for overlays of any node nor the managers.
 */
const closedBeyond = (
  containers: string,
  { dataPathPort, managers }: NodeDataPath,
): { rules: string[]; sets: NodeSet[] } => {
  const rules = [`iifname ${containers} udp dport ${anyOf(overlayPorts(dataPathPort).map(String))} drop`];
  const sets: NodeSet[] = [];
  const byPort = managers.toSorted((a, b) => a.port - b.port || familyOf(a.address) - familyOf(b.address));
  for (const group of Map.groupBy(byPort, ({ address, port }) => `${port} ${familyOf(address)}`).values()) {
    const { address, port } = group[0]!;
    const addresses = group.map((manager) => manager.address);
    const set = addressSet(`managers${port}`, familyOf(address), addresses);
    sets.push(set);
    rules.push(`tcp dport ${port} iifname ${containers} ${ipOf(address)} daddr @${set.name} drop`);
  }
  return { rules, sets };
};

/**
 * The same for what containers send to this host. A manager may listen on all addresses of its node (--listen-addr),
 * including the gateway addresses of networks.
 */
const closedHere = (containers: string, { dataPathPort, managers }: NodeDataPath): string[] => {
  const ports = [...new Set(managers.map(({ port }) => port))].toSorted((a, b) => a - b);
  const data = `iifname ${containers} udp dport ${anyOf(overlayPorts(dataPathPort).map(String))} drop`;
  return ports.length === 0 ? [data] : [data, `iifname ${containers} tcp dport ${anyOf(ports.map(String))} drop`];
};
