// Reads the state of the host's namespace and of ours from the kernel.

import { existsSync, readFileSync } from "node:fs";
import { type Link, namesByIndex } from "#net/codec/link.ts";
import type { ReportedFdbEntry } from "#net/codec/neigh.ts";
import type { ReportedRoute } from "#net/codec/route.ts";
import type { Rule } from "#net/codec/rule.ts";
import type { Policy, ReportedState } from "#net/codec/xfrm.ts";
import { Kernel, type SeenTable } from "#net/exec/kernel.ts";
import { type Listing, listOurTables } from "#net/exec/listing.ts";
import { readOwnForwarding } from "#net/exec/own-forwarding.ts";
import { NO_TABLE, namespaceInode } from "#net/exec/tables.ts";
import { lacksUdpTable } from "#net/exec/udp-timeouts.ts";
import { readFlows } from "#net/kernel/conntrack.ts";
import { needsLinkChains } from "#net/kernel/dont-fragment.ts";
import { withNetns } from "#net/kernel/netns.ts";
import { routeMtu } from "#net/kernel/route-mtu.ts";
import type { Rtnl } from "#net/kernel/rtnl.ts";
import { unlessErrno } from "#net/kernel/unless-errno.ts";
import { routesOfAddress } from "#net/model/address-routes.ts";
import { isLinkLocal6, splitPrefix } from "#net/model/cidr.ts";
import { CIPHERS, POLICY_PRIORITY } from "#net/model/encryption.ts";
import type { HostNetworks } from "#net/model/host-networks.ts";
import {
  acceptRouters,
  addressKey,
  DEFAULT_ROUTE,
  type EspPolicy,
  type EspState,
  espPolicyKey,
  espStateKey,
  type FdbState,
  FORWARDING,
  type ForeignRules,
  fdbKey,
  type HostState,
  isOurRuleProtocol,
  type LinkState,
  type NamespaceState,
  NO_FOREIGN_RULES,
  neighbourKey,
  ROUTE_PROTOCOL,
  type RuleState,
  routeKey,
  ruleKey,
} from "#net/model/host-state.ts";
import { isContainerNs, isWireGuardName, LINK_GROUP } from "#net/model/ifname.ts";
import { STAMPED_GROUP } from "#net/model/stamp.ts";
import { isOurs } from "#net/plan/diff.ts";
import { digestOfDump } from "#net/plan/nat/ruleset.ts";
import { peersOf } from "#net/plan/overlay/mtu.ts";
import { transitsOf } from "#net/plan/overlay/transit.ts";
import type { Target } from "#net/plan/target.ts";

/**
 * Reads everything that a plan depends on, except what the `learn…` functions add on demand. Closes the sockets that it
 * opened.
 */
export const observe = (kernel: Kernel): HostState => {
  const namespaces = new Map<string, NamespaceState>();
  observeInto(namespaces, kernel, ["", ...kernel.namespaces()]);
  for (const ns of kernel.tables.keys()) if (!namespaces.has(ns)) kernel.tables.delete(ns);
  const bridgeNetfilter = existsSync("/proc/sys/net/bridge/bridge-nf-call-iptables");
  return { namespaces, bridgeNetfilter, needsLinkChains: needsLinkChains(), ...observeHost(kernel) };
};

const DISABLE_IPV6 = "net/ipv6/conf/default/disable_ipv6";

const observeHost = (kernel: Kernel): Pick<HostState, "ipv6" | "ownForwarding" | "pathMtuBytes"> => {
  const isDisabled = readSysctls(kernel.path(""), [DISABLE_IPV6]).get(DISABLE_IPV6);
  const ipv6 = isDisabled === undefined ? "missing" : isDisabled === "0" ? "enabled" : "disabled";
  return { ipv6, ownForwarding: readOwnForwarding(kernel.runDir), pathMtuBytes: new Map() };
};

/** Returns `state` with these namespaces read again. Namespaces that no longer exist are left out. */
export const observeAgain = (kernel: Kernel, state: HostState, which: ReadonlySet<string>): HostState => {
  const namespaces = new Map(state.namespaces);
  for (const ns of which) namespaces.delete(ns);
  observeInto(
    namespaces,
    kernel,
    ["", ...kernel.namespaces()].filter((ns) => which.has(ns)),
  );
  return { ...state, namespaces, ...(which.has("") && observeHost(kernel)) };
};

const observeInto = (namespaces: Map<string, NamespaceState>, kernel: Kernel, which: readonly string[]): void => {
  let hostNames: Names | undefined;
  const namesOnHost = (): Names => (hostNames ??= namesByIndex(kernel.rtnl("").linkDump()));
  for (const ns of which) {
    namespaces.set(ns, observeNamespace(kernel, ns, namesOnHost));
    kernel.release(ns);
  }
  kernel.release("");
};

const observeNamespace = (kernel: Kernel, ns: string, namesOnHost: () => Names): NamespaceState => {
  const rtnl = kernel.rtnl(ns);
  const { links, names } = observeLinks(rtnl, ns === "" ? undefined : namesOnHost);
  if (!isContainerNs(ns)) observeLimits(rtnl, ns, links, names);
  else if (rtnl.hasDnsFilter()) observeDnsFilter(links);
  observeWireGuard(kernel, ns, links);
  const hasVxlan = links.values().some((link) => link.kind === "vxlan");
  const hasPorts = links.values().some((link) => link.master !== "");
  const addresses = observeAddresses(rtnl, names);
  const routes = rtnl.routeDump();
  const active = links.values().filter((link) => link.up && isOurs(ns, link));
  markLostRoutes(addresses, new Set(active.map(({ name }) => name)), routes, names);
  return {
    links,
    addresses,
    routes: observeRoutes(routes, names),
    rules: observeRules(rtnl),
    neighbours: hasVxlan ? observeNeighbours(rtnl, links, names) : new Map(),
    fdb: hasVxlan || hasPorts ? observeFdb(rtnl, names) : new Map(),
    sysctls: new Map(),
    ...(ns === "" ? observeEsp(kernel) : { espStates: new Map(), espPolicies: new Map(), espPorts: new Map() }),
    ...observeTable(kernel, ns),
  };
};

type Names = ReadonlyMap<number, string>;

/**
 * `namesOnHost`: returns the names of the host's links, where the lower links of other namespaces are. Undefined when
 * this is the host's namespace.
 */
const observeLinks = (
  rtnl: Rtnl,
  namesOnHost: (() => Names) | undefined,
): { links: Map<string, LinkState>; names: Names } => {
  const dump = rtnl.linkDump();
  const names = namesByIndex(dump);
  const lowerName = (link: Link): string =>
    link.linkIndex === undefined ? "" : ((namesOnHost === undefined ? names : namesOnHost()).get(link.linkIndex) ?? "");
  return { links: new Map(dump.map((link) => [link.name, linkStateOf(link, names, lowerName)])), names };
};

const kindOf = ({ name, kind }: Link): string => {
  if (name === "lo") return "loopback";
  return kind === "tun" && isWireGuardName(name) ? "wireguard" : kind;
};

const observeWireGuard = (kernel: Kernel, ns: string, links: NamespaceState["links"]): void => {
  for (const link of links.values()) {
    if (link.kind !== "wireguard" || !isOurs(ns, link)) continue;
    const wireguard = kernel.wireguard.read(kernel.path(ns), link.name);
    if (wireguard !== undefined) links.set(link.name, { ...link, wireguard });
  }
};

/** Converts a link as the kernel reports it. `lowerName` is called only for links on top of another one. */
export const linkStateOf = (link: Link, names: Names, lowerName: (link: Link) => string): LinkState => {
  const { vxlan } = link;
  const mode = link.macvlanMode ?? ipvlanMode(link) ?? link.vlanId?.toString();
  return {
    name: link.name,
    kind: kindOf(link),
    mac: link.address ?? "",
    mtuBytes: link.mtu,
    up: link.up,
    master: (link.masterIndex !== undefined && names.get(link.masterIndex)) || "",
    isolated: link.port?.isolated ?? false,
    hairpin: link.port?.hairpin ?? false,
    noBroadcast: link.port?.bcastFlood === false,
    noLearning: link.port?.learning === false,
    noFlood: link.port?.unicastFlood === false,
    alias: link.alias ?? "",
    inGroup: link.group === LINK_GROUP || link.group === STAMPED_GROUP,
    ...(link.group === STAMPED_GROUP && { stamp: "partial" }),
    ...(vxlan && {
      vxlan: { vni: vxlan.id, port: vxlan.port, local: vxlan.local ?? "", udpChecksum: vxlan.udpChecksum },
    }),
    ...(mode !== undefined && { upper: { lower: lowerName(link), mode } }),
  };
};

/** Sets `queue`, `policedBits`, `redirect`, `stamp` and `tunnelFilters` of our links. */
const observeLimits = (rtnl: Rtnl, ns: string, links: NamespaceState["links"], names: Names): void => {
  for (const { linkIndex, queue, holdsFilters } of rtnl.qdiscDump()) {
    const link = links.get(names.get(linkIndex) ?? "");
    if (link === undefined || !isOurs(ns, link)) continue;
    if (queue !== undefined) links.set(link.name, { ...link, queue });
    if (!holdsFilters) continue;
    const policedBits = rtnl.policedBits(linkIndex);
    const toIndex = rtnl.redirectOf(linkIndex);
    const tunnelFilters = link.kind === "veth" ? undefined : rtnl.tunnelFilters(linkIndex, link.name);
    links.set(link.name, {
      ...link,
      ...(policedBits !== undefined && { policedBits }),
      ...(toIndex !== undefined && { redirect: names.get(toIndex) ?? "" }),
      ...(tunnelFilters !== undefined && { tunnelFilters }),
      ...(rtnl.hasStamp(linkIndex) && { stamp: link.stamp ? "whole" : "partial" }),
    });
  }
};

const observeDnsFilter = (links: NamespaceState["links"]): void => {
  const loopback = links.get("lo");
  if (loopback !== undefined) links.set("lo", { ...loopback, hasDnsFilter: true });
};

const ipvlanMode = ({ ipvlanMode: mode, ipvlanFlag: flag }: Link): string | undefined =>
  mode === undefined || flag === "bridge" ? mode : `${mode} ${flag}`;

const observeAddresses = (rtnl: Rtnl, names: Names): NamespaceState["addresses"] => {
  const found: NamespaceState["addresses"] = new Map();
  for (const { linkIndex, cidr } of rtnl.addrDump()) {
    const address = { link: names.get(linkIndex) ?? "", address: cidr };
    if (!isLinkLocal6(splitPrefix(cidr).address)) found.set(addressKey(address), address);
  }
  return found;
};

/** Sets `lostRoutes` of the addresses on these links. Any route to the same destination on the link will do. */
const markLostRoutes = (
  addresses: NamespaceState["addresses"],
  links: ReadonlySet<string>,
  routes: readonly ReportedRoute[],
  names: Names,
): void => {
  const present = new Set<string>();
  for (const { linkIndex = 0, table, destination } of routes) {
    const link = names.get(linkIndex) ?? "";
    if (links.has(link)) present.add(`${link} ${routeKey({ table, destination })}`);
  }
  for (const [key, { link, address }] of addresses) {
    if (!links.has(link)) continue;
    const lostRoutes = routesOfAddress(address).filter((route) => !present.has(`${link} ${routeKey(route)}`));
    if (lostRoutes.length > 0) addresses.set(key, { link, address, lostRoutes });
  }
};

/** The metric of an IPv6 route that was added without one (linux/ipv6_route.h, IP6_RT_PRIO_USER). */
const IPV6_METRIC = 1024;

/** 0: none. The kernel reports unreachable routes of IPv6 on the loopback link. */
export const linkIndexOf = ({ type, linkIndex = 0 }: ReportedRoute): number => (type === "unreachable" ? 0 : linkIndex);

const observeRoutes = (routes: readonly ReportedRoute[], names: Names): NamespaceState["routes"] => {
  const found: NamespaceState["routes"] = new Map();
  for (const route of routes) {
    if (route.protocol !== ROUTE_PROTOCOL) continue;
    const family = route.family === "inet" ? 4 : 6;
    const destination = route.destination === "default" ? DEFAULT_ROUTE[family] : route.destination;
    const link = names.get(linkIndexOf(route)) ?? "";
    const unasked = family === 4 ? 0 : IPV6_METRIC;
    const metric = route.metric === unasked ? {} : { metric: route.metric };
    const seen = { table: route.table, destination, via: route.gateway ?? "", link, ...metric };
    found.set(routeKey(seen), seen);
  }
  return found;
};

const observeRules = (rtnl: Rtnl): NamespaceState["rules"] => {
  const found: NamespaceState["rules"] = new Map();
  for (const reported of rtnl.ruleDump()) {
    if (!isOurRuleProtocol(reported.protocol)) continue;
    const rule = ruleStateOf(reported);
    found.set(ruleKey(rule), rule);
  }
  return found;
};

const ALL_BITS = 0xffff_ffff;

export const ruleStateOf = ({
  family,
  from = "",
  mark = 0,
  mask = ALL_BITS,
  protocol: _,
  ...rest
}: Rule): RuleState => ({
  family: family === "inet" ? 4 : 6,
  from,
  mark,
  ...(mask !== ALL_BITS && { mask }),
  ...rest,
});

/** Adds, unless known, what a plan needs to know of the routing rules of others. */
export const learnForeignRules = (kernel: Kernel, state: HostState): void => {
  if (state.foreignRules !== undefined) return;
  const dump = kernel.rtnl("").ruleDump();
  const foreign = dump.filter(({ protocol }) => !isOurRuleProtocol(protocol)).map(ruleStateOf);
  const summary = (family: 4 | 6): ForeignRules => {
    const rules = foreign.filter((rule) => rule.family === family);
    // The kernel lists rules in the order of their priorities.
    const first = rules.find(({ priority }) => priority > 0);
    return {
      firstPriority: first?.priority ?? NO_FOREIGN_RULES[family].firstPriority,
      selectSource: rules.some(({ from }) => from !== ""),
    };
  };
  state.foreignRules = { 4: summary(4), 6: summary(6) };
};

/** Adds the former transit addresses that no flow uses any more. Reads the flows only if there are such addresses. */
export const learnUnusedTransits = (kernel: Kernel, desired: HostNetworks, state: HostState): void => {
  const former = [...transitsOf(desired, state).values()].flatMap((transit) => transit.former);
  if (former.length === 0) return;
  const tuples = readFlows(kernel.path("")).flatMap(({ original, reply }) => [original, reply]);
  const used = new Set(tuples.flatMap(({ source, destination }) => [source, destination]));
  const unused = former.filter(({ host, overlay }) => !used.has(host) && !used.has(overlay));
  state.unusedTransits = new Set(unused.map(({ prefix }) => prefix));
};

const OUR_REQIDS: ReadonlySet<number> = new Set(Object.values(CIPHERS).map(({ reqid }) => reqid));

const observeEsp = (kernel: Kernel): Pick<NamespaceState, "espStates" | "espPolicies" | "espPorts"> => {
  const espStates: NamespaceState["espStates"] = new Map();
  const espPolicies: NamespaceState["espPolicies"] = new Map();
  const espPorts = kernel.espPorts.list();
  const xfrm = unlessErrno(() => kernel.xfrm(""), ["EPROTONOSUPPORT"]);
  // The kernel has no IPsec.
  if (xfrm === undefined) return { espStates, espPolicies, espPorts };
  for (const reported of xfrm.stateDump()) {
    const state = espStateOf(reported);
    if (state !== undefined) espStates.set(espStateKey(state), state);
  }
  for (const policy of xfrm.policyDump().filter(isOurPolicy).map(espPolicyOf))
    espPolicies.set(espPolicyKey(policy), policy);
  return { espStates, espPolicies, espPorts };
};

/** Whether the kernel has states for encrypted overlays, which an earlier process has added. */
export const hasEspStates = (netnsPath: string | null): boolean => {
  const kernel = new Kernel({ runDir: "", ...(netnsPath !== null && { hostNetns: netnsPath }) });
  try {
    return observeEsp(kernel).espStates.size > 0;
  } finally {
    kernel.releaseAll();
  }
};

/** Converts a state; undefined for those of others, and for requests to key exchange daemons, which have no SPI. */
export const espStateOf = ({ source, destination, port, spi, reqid, udpPort }: ReportedState): EspState | undefined =>
  OUR_REQIDS.has(reqid) && spi !== 0 ? { source, destination, port, spi, reqid, udpPort } : undefined;

export const espPolicyOf = ({ family, priority: _, ...rest }: Policy): EspPolicy => ({
  ...rest,
  family: family === "inet" ? 4 : 6,
});

export const isOurPolicy = ({ requires, priority }: Policy): boolean =>
  requires === undefined ? priority === POLICY_PRIORITY.otherwise : OUR_REQIDS.has(requires.reqid);

const observeNeighbours = (rtnl: Rtnl, links: NamespaceState["links"], names: Names): NamespaceState["neighbours"] => {
  const found: NamespaceState["neighbours"] = new Map();
  for (const { linkIndex, address, mac, state } of rtnl.neighDump()) {
    const link = names.get(linkIndex) ?? "";
    if (state !== "permanent" || links.get(link)?.kind !== "vxlan") continue;
    const neighbour = { link, ip: address, mac: mac ?? "" };
    found.set(neighbourKey(neighbour), neighbour);
  }
  return found;
};

const observeFdb = (rtnl: Rtnl, names: Names): NamespaceState["fdb"] => {
  const found: NamespaceState["fdb"] = new Map();
  for (const reported of rtnl.fdbDump()) {
    const entry = fdbStateOf(reported, names.get(reported.linkIndex) ?? "");
    if (entry !== undefined) found.set(fdbKey(entry), entry);
  }
  return found;
};

/**
 * Converts a forwarding entry; undefined for learned ones and for the addresses of links themselves. A kernel with VLAN
 * support in bridges adds a copy of each entry for VLAN 1. The copy is ignored, because it matters only on bridges that
 * filter by VLAN.
 */
export const fdbStateOf = (entry: ReportedFdbEntry, link: string): FdbState | undefined => {
  const { mac, destination: vtep, self, state, vlan } = entry;
  if (self) return vtep === undefined ? undefined : { link, mac, vtep };
  return state === "noarp" && vlan === undefined ? { link, mac, vtep: "" } : undefined;
};

/** Adds the path MTUs of peers that the state does not have yet. */
export const learnPaths = (kernel: Kernel, desired: HostNetworks, { pathMtuBytes }: HostState): void => {
  const unknown = peersOf(desired).filter((peer) => !pathMtuBytes.has(peer));
  if (unknown.length === 0) return;
  const rtnl = kernel.rtnl("");
  for (const peer of unknown) pathMtuBytes.set(peer, routeMtu(rtnl, desired.node.vtep, peer).bytes);
};

/** Adds, unless known, whether the host forwards and which links accept routes from router advertisements. */
export const learnRouters = (kernel: Kernel, { namespaces }: HostState): void => {
  const { links, sysctls } = namespaces.get("")!;
  if (sysctls.has(FORWARDING[4])) return;
  const foreign = links.values().filter((link) => !isOurs("", link));
  const keys = [...Object.values(FORWARDING), ...foreign.map(({ name }) => acceptRouters(name))];
  readSysctls(kernel.path(""), keys).forEach((value, key) => void sysctls.set(key, value));
};

/**
 * Adds the sysctls that the target names and that the state does not have yet. Those that don't exist (yet) stay
 * unknown.
 */
export const learnSysctls = (kernel: Kernel, target: Target, { namespaces }: HostState): void => {
  for (const [ns, { sysctls }] of target) {
    const known = namespaces.get(ns)?.sysctls;
    const unknown = known === undefined ? [] : [...sysctls.keys()].filter((key) => !known.has(key));
    if (unknown.length > 0) readSysctls(kernel.path(ns), unknown).forEach((value, key) => void known!.set(key, value));
  }
};

const readSysctls = (path: string | null, keys: readonly string[]): Map<string, string> =>
  withNetns(path, () => {
    const found = new Map<string, string>();
    for (const key of keys) {
      const file = `/proc/sys/${key}`;
      if (existsSync(file)) found.set(key, readFileSync(file, "utf8").trim());
    }
    return found;
  });

const observeTable = (kernel: Kernel, ns: string): SeenTable => {
  const path = kernel.path(ns);
  const inode = namespaceInode(path);
  const generation = kernel.nftSocket(ns).generation();
  const known = kernel.tables.get(ns);
  if (known?.generation === generation && known.inode === inode) return known.seen;
  const listing = listOurTables(path, ns, kernel.nftSocket(ns));
  const listed = listing === undefined ? NO_TABLE : seenTable(listing);
  const seen = listing?.translates && lacksUdpTable(path) ? { ...listed, nftDigest: "damaged" } : listed;
  kernel.tables.set(ns, { inode, generation, seen });
  return seen;
};

const seenTable = ({ baseChains, comments, backendSets, senders, nodes, digest }: Listing): SeenTable => ({
  nftDigest:
    backendSets === undefined || senders === undefined || nodes === undefined
      ? "damaged"
      : digestOfDump(baseChains, comments),
  nftBackends: backendSets ?? new Map(),
  nftSenders: senders ?? new Set(),
  nftNodes: nodes ?? new Set(),
  nftListing: digest,
});
