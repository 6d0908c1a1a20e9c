// The routes of this host. Managers don't choose subnets for networks that overlap with them, because the containers
// and the host could no longer reach those destinations.
import { watchNetns } from "#net/kernel/events.ts";
import { Rtnl } from "#net/kernel/rtnl.ts";
import { isLinkLocal6, splitPrefix } from "#net/model/cidr.ts";
import { MAIN_TABLE, ROUTE_PROTOCOL } from "#net/model/host-state.ts";

/** Shorter prefixes are parts of a default route, such as OpenVPN's 0.0.0.0/1 and 128.0.0.0/1. They would leave no subnet free. */
const SHORTEST_PREFIX = 8;

/**
 * Returns the destinations in the main routing table, sorted. Excludes default routes, link-local prefixes and routes
 * to links of tswarm.
 * @param netnsPath null for the namespace of this process
 */
export const hostRoutes = (netnsPath: string | null, isOwn: (ifname: string) => boolean): string[] => {
  using rtnl = Rtnl.open(netnsPath);
  const names = new Map(rtnl.linkDump().map((link) => [link.index, link.name]));
  const found = new Set<string>();
  for (const { table, type, protocol, destination, linkIndex } of rtnl.routeDump()) {
    if (table !== MAIN_TABLE || type !== "unicast" || protocol === ROUTE_PROTOCOL || destination === "default")
      continue;
    if (splitPrefix(destination).length < SHORTEST_PREFIX) continue;
    const link = linkIndex === undefined ? "" : (names.get(linkIndex) ?? "");
    if (link === "lo" || isOwn(link) || isLinkLocal6(splitPrefix(destination).address)) continue;
    found.add(destination);
  }
  return [...found].sort();
};

/** Longer prefixes take little of a pool, and routing daemons change them all the time. They wait for the periodic description. */
const LONGEST_WATCHED_PREFIX = 16;

/** Calls back when a large route comes or goes, as when a VPN starts. Returns a function that stops watching. */
export const watchLargeRoutes = (netnsPath: string | null, onChange: () => void): (() => void) =>
  watchNetns(netnsPath, ["route"], (event) => {
    if (event.topic !== "route" || event.route.table !== MAIN_TABLE || event.route.destination === "default") return;
    if (splitPrefix(event.route.destination).length <= LONGEST_WATCHED_PREFIX) onChange();
  }).close;
