// How the host routes connections to backends on the ingress network. Others may use the same addresses, for example behind
// the default route. So the ingress subnets are not in the main table. They are in a table of our own, which only packets
// with our mark are looked up in: those of connections that were translated from a published port, and their ICMP errors.
//
// The connection has the mark too, so it continues when its port is no longer published. Answers get the mark for the kernel's
// reverse path filter, which looks up their source. For the filters of firewalls, see reverse-path.ts.

import { type Family, familyOf } from "#net/model/cidr.ts";
import type { HostNetwork, PublishedPort } from "#net/model/host-networks.ts";
import { type ForeignRules, INGRESS_ROUTES } from "#net/model/host-state.ts";
import { egressName } from "#net/model/ifname.ts";
import { TO_HOST_SOURCE } from "#net/plan/nat/host-source.ts";
import { anyOf, type Chain } from "#net/plan/nat/ruleset.ts";
import { earlyOutput } from "#net/plan/nat/shared-chains.ts";
import type { Transit } from "#net/plan/overlay/transit.ts";
import { byFamily, LOOSE_RP_FILTER, ownRulePriority } from "#net/plan/routing/common.ts";
import { type TargetNamespace, wantRoute, wantRule } from "#net/plan/target.ts";

const { mark, table } = INGRESS_ROUTES;
const hex = (bits: number): string => `0x${(bits >>> 0).toString(16)}`;
export const MARK = hex(mark);
export const MARK_PACKET = `meta mark set meta mark | ${MARK}`;
export const UNMARK_PACKET = `meta mark set meta mark & ${hex(~mark)}`;

/** Adds the rule that selects our table by the mark. */
export const wantMarkRule = (
  host: TargetNamespace,
  family: Family,
  foreign: Readonly<Record<Family, ForeignRules>>,
): void => wantRule(host, { family, priority: ownRulePriority(foreign[family]), from: "", mark, mask: mark, table });

/** A port that is published on several addresses is listed once. */
const portsByProtocol = (published: readonly PublishedPort[]): [string, string[]][] =>
  [...Map.groupBy(published, ({ protocol }: PublishedPort) => protocol)].map(([protocol, group]) => [
    protocol,
    [...new Set(group.map(({ port }) => String(port)))],
  ]);

/** Rules for the output hook that mark the first packet of the host's own connections to published ports. */
export const markOwnConnections = (published: readonly PublishedPort[]): string[] =>
  portsByProtocol(published).map(
    ([protocol, ports]) => `ct state new ${protocol} dport ${anyOf(ports)} fib daddr type local ${MARK_PACKET}`,
  );

/** Adds the routes to the ingress subnets and the rules that select them. */
export const wantIngressRoutes = (
  host: TargetNamespace,
  { vni, subnets }: HostNetwork,
  transit: Transit,
  foreign: Readonly<Record<Family, ForeignRules>>,
): void => {
  const link = egressName(vni);
  for (const { subnet } of subnets) {
    const family = familyOf(subnet);
    wantRoute(host, { table, destination: subnet, via: transit[family].overlay, link });
    wantMarkRule(host, family, foreign);
  }
  host.sysctls.set(`net/ipv4/conf/${link}/src_valid_mark`, "1");
  // For the answers that lose the mark.
  host.sysctls.set(`net/ipv4/conf/${link}/rp_filter`, LOOSE_RP_FILTER);
};

/**
 * The chains that mark connections to the ingress network, and masquerade clients that have one of its addresses.
 * `afterFilters`: rules for the packets from there, once they have passed the prerouting chains of others.
 */
export const ingressChains = (
  { vni, subnets }: HostNetwork,
  published: readonly PublishedPort[],
  afterFilters: readonly string[],
): Chain[] => {
  const link = `"${egressName(vni)}"`;
  const families = byFamily(subnets.map(({ subnet }) => subnet));
  // nft 1.0.6 lists a set of these ports in a form that it can't read again. A verdict map has no such fault.
  const byPort = portsByProtocol(published).map(([protocol, ports]) => {
    const verdicts = anyOf(ports.map((port) => `${port} : goto ingress_connection`));
    return `meta l4proto ${protocol} ct original proto-dst vmap ${verdicts}`;
  });
  const translated = families.map(({ ip, set }) => `ct reply ${ip} saddr ${set} goto ingress_mark`);
  const isAnswer = `ct direction reply ct mark & ${MARK} != 0`;
  const markAnswers = [`iifname ${link} ${isAnswer} ${MARK_PACKET}`];
  return [
    { name: "ingress_connection", rules: [`ct mark set ct mark | ${MARK} ${MARK_PACKET}`] },
    {
      name: "ingress_mark",
      rules: [
        `ct mark & ${MARK} != 0 ${MARK_PACKET} return`,
        // Other programs may translate their ports to the same addresses. The port is compared until the connection has the mark,
        // because it may be older than these rules.
        ...byPort,
      ],
    },
    { name: "ingress_translated", rules: translated },
    // For reverse path filters that regard marks: those in iptables' table mangle (-150), and later ones, because others overwrite
    // the whole mark in that table.
    { name: "ingress_early", hook: "filter hook prerouting priority -160", rules: markAnswers },
    { name: "ingress_late", hook: "filter hook prerouting priority -90", rules: markAnswers },
    {
      name: "ingress_arrival",
      rules: [
        ...afterFilters,
        // Most answers still have that mark, and no other.
        ...families.map(({ ip, set }) => `meta mark ${MARK} ${ip} daddr != ${set} accept`),
        "ct status dnat jump ingress_translated",
        // The mark must not lead an answer back to the ingress network, nor hide it from rules that compare the whole mark.
        `meta mark != ${MARK} ${isAnswer} ${UNMARK_PACKET}`,
        ...families.map(({ ip, set }) => `${ip} daddr ${set} ${isAnswer} ${UNMARK_PACKET}`),
      ],
    },
    // After the chains in which others overwrite the whole mark, and before answers.ts changes the source.
    {
      name: "ingress_prerouting",
      hook: "filter hook prerouting priority 9999",
      rules: [`iifname ${link} goto ingress_arrival`, "ct status dnat goto ingress_translated"],
    },
    // The translation routes the host's own packets again, and drops them if that fails. So they need the mark before it.
    earlyOutput(["ct status dnat jump ingress_translated", ...markOwnConnections(published)]),
    {
      // A backend would look for such a client on the ingress network.
      name: "ingress_clients",
      hook: "nat hook postrouting priority 99",
      rules: families.map(({ ip, set }) => `${ip} saddr ${set} oifname ${link} ct status dnat ${TO_HOST_SOURCE}`),
    },
  ];
};
