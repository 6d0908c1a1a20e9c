// How packets find containers on hosts with routing rules of others. The main table has the routes to gateway links, but a
// table that comes before it may match too: a VPN's with a default route, or the one of an uplink.
//
// So our table has these routes as well, and two kinds of packets get our mark: those that were translated to a container, and
// answers to containers. The host's own traffic follows the rules of others, even to the same addresses.

import { type Family, familyOf } from "#net/model/cidr.ts";
import type { PublishedPort } from "#net/model/host-networks.ts";
import { type ForeignRules, INGRESS_ROUTES, NO_FOREIGN_RULES } from "#net/model/host-state.ts";
import type { GatewayLink } from "#net/plan/nat/gateway-link.ts";
import { anyOf, type Chain, quoted } from "#net/plan/nat/ruleset.ts";
import { byFamily, LOOSE_RP_FILTER } from "#net/plan/routing/common.ts";
import { MARK, MARK_PACKET, markOwnConnections, wantMarkRule } from "#net/plan/routing/ingress.ts";
import { type TargetNamespace, wantRoute } from "#net/plan/target.ts";

/** Adds the routes and rules, and returns the chains that set the mark. Hosts without rules of others need none of them. */
export const wantGatewayRoutes = (
  host: TargetNamespace,
  gatewayLinks: readonly GatewayLink[],
  published: readonly PublishedPort[],
  foreign: Readonly<Record<Family, ForeignRules>>,
  /** Further prefixes of containers, for which our table has routes. */
  clients: readonly string[],
): Chain[] => {
  const hasRules = (family: Family): boolean => foreign[family].firstPriority < NO_FOREIGN_RULES[family].firstPriority;
  const routes = gatewayLinks.flatMap(({ link, prefixes }) =>
    prefixes.filter(({ prefix }) => hasRules(familyOf(prefix))).map(({ prefix }) => ({ link, destination: prefix })),
  );
  if (routes.length === 0) return [];
  for (const { link, destination } of routes) {
    const family = familyOf(destination);
    wantRoute(host, { table: INGRESS_ROUTES.table, destination, via: "", link });
    wantMarkRule(host, family, foreign);
    // The strict filter would look for the containers in the tables of others.
    if (family === 4) host.sysctls.set(`net/ipv4/conf/${link}/rp_filter`, LOOSE_RP_FILTER);
  }
  const links = anyOf(quoted([...new Set(routes.map(({ link }) => link))]));
  const families = byFamily(routes.map(({ destination }) => destination));
  const toContainers = [...families, ...byFamily(clients)].map(({ ip, set }) => `${ip} daddr ${set} jump gateway_mark`);
  const translated = families.map(
    ({ ip, set }) => `ct direction original ct status dnat ct reply ${ip} saddr ${set} ${MARK_PACKET}`,
  );
  return [
    {
      name: "gateway_mark",
      rules: [
        `ct direction original ct status dnat ${MARK_PACKET}`,
        `ct direction reply ct mark & ${MARK} != 0 ${MARK_PACKET}`,
      ],
    },
    {
      // After the chain that takes the mark from answers of the ingress network.
      name: "gateway_prerouting",
      hook: "filter hook prerouting priority 10001",
      rules: [`iifname ${links} ct direction original ct mark set ct mark | ${MARK}`, ...toContainers],
    },
    {
      // The translation routes the host's own packets again, and drops them if that fails.
      name: "gateway_own",
      hook: "filter hook output priority -101",
      rules: [...translated, ...markOwnConnections(published)],
    },
    { name: "gateway_output", hook: "route hook output priority -90", rules: toContainers },
  ];
};
