// The parts of a container's namespace that don't depend on the drivers of its networks: whether IPv6 is enabled,
// routes, sysctls, and the virtual IPs of the services that the container reaches.

import { contains, familyOf, splitPrefix } from "#net/model/cidr.ts";
import { isRoutedByParent } from "#net/model/driver-options.ts";
import { DRIVERS } from "#net/model/drivers.ts";
import type { Attachment, HostNetwork, LocalContainer } from "#net/model/host-networks.ts";
import { DEFAULT_ROUTE, MAIN_TABLE, OWN_NETWORKS, RETURN_ROUTES, routeKey } from "#net/model/host-state.ts";
import { encryptedSubnetGuard } from "#net/plan/nat/encrypted-subnets.ts";
import { lanGuard } from "#net/plan/nat/lan-guard.ts";
import type { Chain } from "#net/plan/nat/ruleset.ts";
import {
  type Ruleset,
  type Target,
  type TargetNamespace,
  targetNamespace,
  wantRoute,
  wantRule,
} from "#net/plan/target.ts";
import { vpnChains } from "#net/plan/vpn.ts";

/**
 * Writes the container's namespace into the target. `rulesetFor` returns the ruleset for containers on exactly these
 * networks, with these further chains.
 */
export const planContainer = (
  container: LocalContainer,
  networks: ReadonlyMap<string, HostNetwork>,
  rulesetFor: (networks: readonly HostNetwork[], guard: readonly Chain[]) => Ruleset | undefined,
  target: Target,
): void => {
  const ns = targetNamespace(target, container.netns);
  if (container.hasDnsFilter) ns.hasDnsFilter = true;
  const hasIpv6 = container.attachments.some((a) => a.ipv6 !== "" || a.lan?.hasIpv6);
  ns.sysctls.set("net/ipv6/conf/all/disable_ipv6", hasIpv6 ? "0" : "1");
  // The managers give out every address only once. Duplicate address detection would only delay the start.
  if (hasIpv6) ns.sysctls.set("net/ipv6/conf/all/accept_dad", "0").set("net/ipv6/conf/default/accept_dad", "0");
  // The LAN's own addresses may be in use by anybody there.
  for (const { ifname, lan } of container.attachments)
    if (lan?.hasIpv6) ns.sysctls.set(`net/ipv6/conf/${ifname}/accept_dad`, "1");
  // Neighbours and switches may still have the former MAC of the address, or the former port of the MAC. New interfaces
  // therefore announce their addresses when they come up.
  ns.sysctls.set("net/ipv4/conf/default/arp_notify", "1");
  if (hasIpv6) ns.sysctls.set("net/ipv6/conf/default/ndisc_notify", "1");
  const on = container.attachments.map((attachment) => ({ attachment, network: networks.get(attachment.networkId)! }));
  for (const { attachment } of on)
    for (const [key, value] of Object.entries(attachment.sysctls))
      ns.sysctls.set(key.replaceAll(".", "/").replace("/IFNAME/", `/${attachment.ifname}/`), value);
  const byPriority = on.toSorted((a, b) => b.attachment.gatewayPriority - a.attachment.gatewayPriority);
  // A VPN client gets no route out of its networks.
  if (container.vpn) for (const place of on) wantOtherSubnets(ns, place);
  else for (const place of byPriority) wantNetworkRoutes(ns, place, on.indexOf(place), on.length === 1);
  if (on.some(({ network }) => DRIVERS[network.driver].needsParent)) protectOwnNetworks(ns, on);
  const attached = on.map(({ network }) => network);
  const interfaces = on.map(({ attachment: { ifname }, network }) => ({ ifname, network }));
  const guard = [...lanGuard(attached), ...encryptedSubnetGuard(interfaces, container.formerEncryptedSubnets ?? [])];
  ns.ruleset = rulesetFor(attached, [...guard, ...vpnChains(container.vpn, attached)]);
};

/**
 * Whether connections to published ports arrive over this network. The host that translated them must also translate
 * the answers.
 */
const hasPublishedPorts = ({ mesh, driver }: HostNetwork): boolean =>
  mesh !== undefined || DRIVERS[driver].takesHostPorts;

type Place = { readonly attachment: Attachment; readonly network: HostNetwork };

/** The subnets of the network in which the container has an address, at most one of each family. */
const ownSubnets = ({ attachment: { ipv4, ipv6 }, network }: Place) =>
  network.subnets.flatMap(({ subnet, gateway }) => {
    const family = familyOf(gateway);
    const assigned = family === 4 ? ipv4 : ipv6;
    if (assigned === "") return [];
    const { address } = splitPrefix(assigned);
    return contains(subnet, address) ? [{ family, address, subnet, gateway }] : [];
  });

/**
 * Adds the routes to the network's other subnets. Otherwise packets for them would follow the default route. It may be that of
 * another network, over which they would leave the node, unencrypted too.
 */
const wantOtherSubnets = (ns: TargetNamespace, place: Place): void => {
  const { attachment, network } = place;
  const { needsParent } = DRIVERS[network.driver];
  // On a LAN its router connects the subnets, and internal networks have none.
  if (needsParent && network.internal) return;
  for (const { family, subnet: own, gateway } of ownSubnets(place)) {
    const via = needsParent && !isRoutedByParent(network.options) ? gateway : "";
    for (const { subnet: destination } of network.subnets)
      if (destination !== own && familyOf(splitPrefix(destination).address) === family)
        wantRoute(ns, { table: MAIN_TABLE, destination, via, link: attachment.ifname });
  }
};

/**
 * Machines on a LAN can add routes to a container there (DHCP, router advertisements), also for the subnets of its other
 * networks. So it looks up these subnets in a table of their own first. Otherwise anybody on the LAN could read packets for an
 * encrypted network.
 */
const protectOwnNetworks = (ns: TargetNamespace, places: readonly Place[]): void => {
  const { priority, table } = OWN_NETWORKS;
  for (const place of places) {
    if (DRIVERS[place.network.driver].needsParent) continue;
    for (const { family } of ownSubnets(place)) {
      wantRule(ns, { family, priority, from: "", mark: 0, table });
      for (const { subnet: destination } of place.network.subnets)
        if (familyOf(splitPrefix(destination).address) === family)
          wantRoute(ns, { table, destination, via: "", link: place.attachment.ifname });
    }
  }
};

/**
 * Adds the routes over one network. The first network with a gateway of a family provides the default route of that
 * family.
 *
 * Answers to connections by a published port must leave over the network that the connection came in by, wherever the
 * client is. A container with several networks therefore gets a rule for each such network: packets with the
 * container's address there as their source are routed over that network.
 */
const wantNetworkRoutes = (ns: TargetNamespace, place: Place, index: number, alone: boolean): void => {
  const { attachment, network } = place;
  wantOtherSubnets(ns, place);
  if (network.internal) return;
  const { ifname } = attachment;
  for (const { destination, via } of attachment.lan?.routes ?? []) {
    const route = { table: MAIN_TABLE, destination, via, link: ifname };
    if (!ns.routes.has(routeKey(route))) wantRoute(ns, route);
  }
  for (const { family, address, subnet, gateway } of ownSubnets(place)) {
    const via = isRoutedByParent(network.options) ? "" : gateway;
    const route = { table: MAIN_TABLE, destination: DEFAULT_ROUTE[family], via, link: ifname };
    if (!ns.routes.has(routeKey(route))) wantRoute(ns, route);
    if (alone || !hasPublishedPorts(network)) continue;
    const table = RETURN_ROUTES.firstTable + index;
    wantRoute(ns, { ...route, table });
    wantRoute(ns, { table, destination: subnet, via: "", link: ifname });
    const from = `${address}/${family === 4 ? 32 : 128}`;
    wantRule(ns, { family, priority: RETURN_ROUTES.priority, from, mark: 0, table });
  }
};
