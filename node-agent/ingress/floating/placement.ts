// Finds the link of this host on which a floating address belongs.
import { networkInterfaces } from "node:os";
import type { ReportedRoute } from "#net/codec/route.ts";
import type { KernelEvent } from "#net/kernel/events.ts";
import { withNetns } from "#net/kernel/netns.ts";
import { Rtnl } from "#net/kernel/rtnl.ts";
import { contains, familyOf, splitPrefix } from "#net/model/cidr.ts";
import { MAIN_TABLE } from "#net/model/host-state.ts";
import { isOurHostName } from "#net/model/ifname.ts";

export type Placement = {
  readonly address: string;
  readonly link: string;
  readonly linkIndex: number;
  /** The MACs of the host's links on that LAN. Linux answers ARP on each of them. */
  readonly ownMacs: readonly string[];
  /** Why this host can't hold the address now, or "". */
  readonly problem: string;
};

const leadsTo = ({ destination, gateway }: ReportedRoute, address: string): boolean =>
  gateway === undefined && destination !== "default" && contains(destination, address);

const covers = ({ destination, family }: ReportedRoute, address: string): boolean =>
  destination === "default" ? (family === "inet") === (familyOf(address) === 4) : contains(destination, address);

/** Routes say what is on a link. Addresses don't: those from DHCPv6 have no prefix. */
const isLanRoute = ({ table, type }: ReportedRoute): boolean => table === MAIN_TABLE && type === "unicast";

const lengthOf = ({ destination }: ReportedRoute): number =>
  destination === "default" ? 0 : splitPrefix(destination).length;

const byPreference = (a: ReportedRoute, b: ReportedRoute): number => lengthOf(b) - lengthOf(a) || a.metric - b.metric;

/**
 * Leaves out the addresses that are on no LAN of this host. A hook can bring those too: they belong on the link of the route
 * that leads towards them, which is usually the default route.
 */
export const readPlacements = (
  netnsPath: string | null,
  addresses: readonly string[],
  hasHook = false,
): Placement[] => {
  using rtnl = Rtnl.open(netnsPath);
  const ethernet = rtnl
    .linkDump()
    .filter(({ name, address }) => name !== "lo" && !isOurHostName(name) && address?.split(":").length === 6);
  const allRoutes = rtnl.routeDump();
  const own = new Set(rtnl.addrDump().map(({ cidr }) => splitPrefix(cidr).address));
  const withCarrier = withNetns(netnsPath, networkInterfaces);
  const linksOf = (routes: readonly ReportedRoute[]): typeof ethernet =>
    routes
      .filter(isLanRoute)
      .sort(byPreference)
      .flatMap((route) => ethernet.filter(({ index }) => index === route.linkIndex));
  return addresses.flatMap((address) => {
    const routes = allRoutes.filter((route) => leadsTo(route, address));
    let links = linksOf(routes);
    if (hasHook && links.length === 0) links = linksOf(allRoutes.filter((route) => covers(route, address)));
    const usable = links.find(({ name }) => Object.hasOwn(withCarrier, name));
    const link = usable ?? links[0];
    if (link === undefined) return [];
    let problem = "";
    if (own.has(address)) problem = "the host has this address as its own";
    else if (routes.some(({ type }) => type === "broadcast")) problem = "it is the broadcast address of the LAN";
    else if (usable === undefined) problem = `${link.name} has no carrier`;
    return { address, link: link.name, linkIndex: link.index, ownMacs: links.map((each) => each.address!), problem };
  });
};

/** Whether `readPlacements` may have another result now. Containers that come and go change nothing. */
export const mayChangePlacements = (event: KernelEvent, addresses: readonly string[]): boolean => {
  if (event.topic === "link") return !isOurHostName(event.link.name);
  if (event.topic === "addr") return !event.address.isFloating && event.address.scope !== "link";
  if (event.topic === "route") return isLanRoute(event.route) && addresses.some((each) => covers(event.route, each));
  return true;
};
