// Compares the target with the observed state, one namespace at a time. Objects of the target that are missing are
// added. Objects of ours that are not in the target are removed. Objects of others are ignored.
//
// Ours are:
// - in the host's namespace, links in our group, with our alias, or with a name of the form that we use;
// - in an overlay's namespace, all links of the kinds that we make;
// - in a container's namespace, links in our group or with our alias (the container may make links itself);
// - addresses and entries on our links, except addresses in containers, where a privileged program may add some. There,
//   only addresses that the target calls lost are removed;
// - routes and rules with our protocol number, and the kernel's routes for our addresses;
// - on our links, the queue with our handle and the filters with our priorities (net/codec/tc.ts);
// - IPsec states with our reqids, and policies that need them or have our priority.

import { isLinkLocal6, splitPrefix } from "#net/model/cidr.ts";
import {
  type EspPolicy,
  freshNamespace,
  type HostState,
  type LinkState,
  linkOfSysctl,
  type NamespaceState,
  type NeighbourState,
  PORT_FLAGS,
  type PortFlags,
  type RouteState,
  sameQueue,
} from "#net/model/host-state.ts";
import {
  isContainerNs,
  isOurHostName,
  isOverlayNs,
  MARK,
  outerEndName,
  peerNsOfMark,
  VPN_LINK,
  VPN_NS,
} from "#net/model/ifname.ts";
import { wireGuardChange } from "#net/model/wireguard.ts";
import { backendSetChanges } from "#net/plan/nat/backend-sets.ts";
import { senderChange } from "#net/plan/nat/senders.ts";
import type { LinkChange, NetOp } from "#net/plan/op.ts";
import type { Target, TargetLink, TargetNamespace } from "#net/plan/target.ts";

/**
 * The operations that turn the observed state into the target. `inOrder` (order.ts) puts them into the order of
 * execution.
 */
export const diff = (target: Target, observed: HostState): NetOp[] => {
  const ops: NetOp[] = [];
  const leaving = new Set([...observed.namespaces.keys()].filter((ns) => ns !== "" && !target.has(ns)));
  for (const ns of leaving) removeNamespace(ns, target, observed, ops);
  for (const [ns, want] of target) {
    const have = observed.namespaces.get(ns);
    if (have === undefined) ops.push({ op: "netns-add", ns });
    diffNamespace({ ns, want, have: have ?? freshNamespace(), target, observed, leaving, ops });
  }
  return ops;
};

/**
 * Deletes a namespace. The kernel deletes its links too, but later, in a work queue. An overlay that is created again
 * at once would find its VNI and the name of its transit link in use, so these two links are deleted explicitly. The
 * same goes for the interfaces of containers that were detached from the overlay and keep running.
 */
const removeNamespace = (ns: string, target: Target, observed: HostState, ops: NetOp[]): void => {
  if (isOverlayNs(ns)) {
    for (const link of observed.namespaces.get(ns)!.links.values()) {
      const inner = peerNsOfMark(link.alias) ?? "";
      if (link.kind === "vxlan" || (isContainerNs(inner) && target.has(inner)))
        ops.push({ op: "link-del", ns, name: link.name });
    }
    for (const link of observed.namespaces.get("")?.links.values() ?? [])
      if (peerNsOfMark(link.alias) === ns) ops.push({ op: "link-del", ns: "", name: link.name });
  }
  // Its port must be free for the next client.
  if (ns === VPN_NS && observed.namespaces.get(ns)!.links.has(VPN_LINK))
    ops.push({ op: "link-del", ns, name: VPN_LINK });
  ops.push({ op: "netns-del", ns });
};

/** The comparison of one namespace. */
type Pass = {
  readonly ns: string;
  readonly want: TargetNamespace;
  readonly have: NamespaceState;
  readonly target: Target;
  readonly observed: HostState;
  readonly leaving: ReadonlySet<string>;
  readonly ops: NetOp[];
};

const diffNamespace = (pass: Pass): void => {
  const { ns, want, have, ops } = pass;
  const { gone, moved } = diffLinks(pass);
  // The kernel deletes everything on a link together with the link. So these objects need no deletion, and don't count
  // as present.
  const stays = (link: string): boolean => !gone.has(link);
  for (const [key, value] of want.sysctls)
    if (have.sysctls.get(key) !== value || !stays(linkOfSysctl(key) ?? ""))
      ops.push({ op: "sysctl-set", ns, key, value });
  const emptied = diffAddresses(pass, stays);
  // When a link loses its last address, the kernel deletes its routes and neighbours, even those that need no address.
  const keeps = (link: string): boolean => stays(link) && !emptied.has(link);
  diffRoutes(pass, stays, keeps);
  diffRules(pass);
  diffLimits(pass, stays);
  diffPolicers(pass, stays);
  diffWireGuard(pass, stays);
  if (want.hasDnsFilter && !have.links.get("lo")?.hasDnsFilter) ops.push({ op: "dns-filter-set", ns, link: "lo" });
  diffEsp(pass);
  diffEntries(pass, stays, keeps, moved);
  if (want.ruleset === undefined) {
    if (have.nftDigest !== "") ops.push({ op: "nft-del", ns });
  } else if (have.nftDigest !== want.ruleset.digest) {
    const { digest, text, backends, senders, nodes } = want.ruleset;
    ops.push({
      op: "nft-set",
      ns,
      digest,
      ruleset: text,
      backends,
      senders,
      nodes,
      translates: want.ruleset.translates,
      replaces: have.nftDigest !== "",
    });
  } else {
    const { changes, after } = backendSetChanges(have.nftBackends, want.ruleset);
    if (changes.length > 0) ops.push({ op: "nft-backends", ns, changes, after });
    const { senders, nodes } = want.ruleset;
    const { added, removed } = senderChange(have.nftSenders, senders);
    if (added.length + removed.length > 0) ops.push({ op: "nft-senders", ns, added, removed, after: senders });
    const change = senderChange(have.nftNodes, nodes);
    if (change.added.length + change.removed.length > 0) ops.push({ op: "nft-nodes", ns, ...change, after: nodes });
  }
};

type LinkNames = ReadonlySet<string>;

/**
 * Compares the links. `gone`: links that this plan deletes, including those that it creates again and inner ends that
 * disappear with their outer ones. `moved`: ports that move to another bridge.
 */
const diffLinks = (pass: Pass): { readonly gone: LinkNames; readonly moved: LinkNames } => {
  const { ns, want, have, leaving, ops } = pass;
  const gone = new Set<string>();
  const moved = new Set<string>();
  for (const link of have.links.values()) {
    if (want.links.has(link.name) || !isOurs(ns, link)) continue;
    gone.add(link.name);
    const peerNs = peerNsOfMark(link.alias);
    // Deleting one end of a veth deletes the other. An outer end disappears with the namespace of the inner one, and an
    // inner end with the outer one, which is not in the target either.
    const goesByItself = peerNs === undefined ? hasOuterEnd(pass, link) : leaving.has(peerNs);
    if (!goesByItself) ops.push({ op: "link-del", ns, name: link.name });
  }
  for (const link of want.links.values()) {
    const existing = have.links.get(link.name);
    const fate = fateOf(pass, link, existing);
    if (fate === "theirs") continue;
    if (fate === "keep") {
      // The port moves to another bridge, or its present bridge is deleted and created again.
      const moves = link.master !== "" && (link.master !== existing!.master || gone.has(link.master));
      if (moves) moved.add(link.name);
      changeLink(pass, link, existing!, moves);
      continue;
    }
    if (existing !== undefined) {
      gone.add(link.name);
      if (fate === "replace") ops.push({ op: "link-del", ns, name: link.name });
    }
    if (link.kind !== "veth" || link.peer !== undefined) addLink(pass, link);
    ops.push({
      op: "link-set",
      ns,
      name: link.name,
      change: {
        alias: link.alias,
        ...Object.fromEntries(PORT_FLAGS.filter((flag) => link[flag]).map((flag) => [flag, true])),
        // The inner end of a pair is created without a bridge.
        ...(link.kind === "veth" && link.peer === undefined && link.master !== "" && { master: link.master }),
      },
    });
    ops.push(linkUp(ns, link));
  }
  const lo = have.links.get("lo");
  if (ns !== "" && lo !== undefined && !lo.up) ops.push({ op: "link-up", ns, name: "lo" });
  return { gone, moved };
};

const linkUp = (ns: string, { name, isGuarded }: TargetLink): NetOp => ({
  op: "link-up",
  ns,
  name,
  ...(isGuarded && { isGuarded }),
});

const hasOuterEnd = ({ ns, observed }: Pass, link: LinkState): boolean => {
  if (ns === "" || link.kind !== "veth") return false;
  const outer = outerEndName(ns, link.name);
  for (const [other, { links }] of observed.namespaces) if (!isContainerNs(other) && links.has(outer)) return true;
  return false;
};

const OUR_KINDS: ReadonlySet<string> = new Set<TargetLink["kind"]>([
  "bridge",
  "veth",
  "vxlan",
  "macvlan",
  "ipvlan",
  "vlan",
  "ifb",
  "wireguard",
]);

/** Whether tswarm made this link, so that it may be changed and deleted. See the top of this file. */
export const isOurs = (ns: string, link: LinkState): boolean => {
  if (!OUR_KINDS.has(link.kind)) return false;
  return isOverlayNs(ns) || link.inGroup || link.alias.startsWith(MARK) || (ns === "" && isOurHostName(link.name));
};

/**
 * What happens to a link of the target:
 * - "keep": it exists, and settings that differ are changed.
 * - "add": it is created. If a foreign link has the name, that fails and is reported.
 * - "replace": it is deleted and created again.
 * - "remade": it is created again together with its other end.
 * - "theirs": a foreign link is used as it is.
 */
type Fate = "keep" | "theirs" | "add" | "replace" | "remade";

const fateOf = (pass: Pass, want: TargetLink, have: LinkState | undefined): Fate => {
  if (have === undefined) return "add";
  if (!isOurs(pass.ns, have)) return want.shared && fits(want, have) ? "theirs" : "add";
  if (!fits(want, have)) return "replace";
  if (want.kind !== "veth") return "keep";
  // The two ends of a veth can only be created and deleted together.
  if (want.peer !== undefined)
    return pass.observed.namespaces.get(want.peer.ns)?.links.has(want.peer.name) ? "keep" : "replace";
  const outer = outerEnds(pass.target).get(`${pass.ns}/${want.name}`)!;
  const existing = pass.observed.namespaces.get(outer.ns)?.links.get(outer.link.name);
  if (existing === undefined && hasOuterEnd(pass, have)) return "remade";
  if (existing === undefined) return "replace";
  return fits(outer.link, existing) ? "keep" : "remade";
};

type OuterEnd = { readonly ns: string; readonly link: TargetLink };
const outerEndsOf = new WeakMap<Target, Map<string, OuterEnd>>();

/** The outer end of each inner end, by "ns/name" of the inner one. Computed once per target. */
const outerEnds = (target: Target): ReadonlyMap<string, OuterEnd> => {
  let ends = outerEndsOf.get(target);
  if (ends === undefined) {
    ends = new Map();
    for (const [ns, { links }] of target)
      for (const link of links.values()) if (link.peer) ends.set(`${link.peer.ns}/${link.peer.name}`, { ns, link });
    outerEndsOf.set(target, ends);
  }
  return ends;
};

/** Whether the link has the wanted values in everything that can't be changed on an existing link. */
const fits = (want: TargetLink, have: LinkState): boolean =>
  want.kind === have.kind &&
  want.vxlan?.vni === have.vxlan?.vni &&
  want.vxlan?.port === have.vxlan?.port &&
  want.vxlan?.local === have.vxlan?.local &&
  want.vxlan?.udpChecksum === have.vxlan?.udpChecksum &&
  want.upper?.lower === have.upper?.lower &&
  want.upper?.mode === have.upper?.mode;

const addLink = ({ ns, target, ops }: Pass, link: TargetLink): void => {
  const { name, mac, mtuBytes, master } = link;
  if (link.kind === "bridge" || link.kind === "ifb" || link.kind === "wireguard")
    ops.push({ op: "link-add", ns, name, link: { kind: link.kind, mac, mtuBytes } });
  else if (link.kind === "vxlan")
    ops.push({ op: "link-add", ns, name, link: { kind: "vxlan", mac, mtuBytes, master, vxlan: link.vxlan! } });
  else if (link.upper !== undefined && link.kind !== "veth")
    ops.push({ op: "link-add", ns, name, link: { kind: link.kind, mac, mtuBytes, upper: link.upper } });
  else {
    const inner = target.get(link.peer!.ns)!.links.get(link.peer!.name)!;
    const peer = { ...link.peer!, mac: inner.mac };
    ops.push({ op: "link-add", ns, name, link: { kind: "veth", mac, mtuBytes, master, peer } });
  }
};

/** `moves`: the link moves to another bridge. A port loses its settings then. */
const changeLink = ({ ns, ops }: Pass, want: TargetLink, have: LinkState, moves: boolean): void => {
  const change: LinkChange = {
    ...(want.mtuBytes !== have.mtuBytes && { mtuBytes: want.mtuBytes }),
    ...(want.mac !== "" && want.mac !== have.mac && { mac: want.mac }),
    ...((moves || want.master !== have.master) && { master: want.master }),
    ...Object.fromEntries(PORT_FLAGS.flatMap((flag) => setting(flag, want[flag], have[flag], moves))),
    ...(want.alias !== have.alias && { alias: want.alias }),
  };
  if (Object.keys(change).length > 0) ops.push({ op: "link-set", ns, name: want.name, change });
  if (!have.up) ops.push(linkUp(ns, want));
};

const setting = (flag: keyof PortFlags, want = false, have: boolean, moves: boolean): [string, boolean][] =>
  want !== have || (moves && want) ? [[flag, want]] : [];

/** Compares the addresses. Returns the links that lose one. */
const diffAddresses = ({ ns, want, have, ops }: Pass, stays: (link: string) => boolean): ReadonlySet<string> => {
  const emptied = new Set<string>();
  for (const [key, { link, address }] of want.addresses)
    if (!have.addresses.has(key) || !stays(link)) ops.push({ op: "addr-add", ns, link, address });
    else
      for (const route of have.addresses.get(key)!.lostRoutes ?? [])
        ops.push({ op: "route-restore", ns, link, address, ...route });
  if (isContainerNs(ns)) {
    for (const [key, { link, address }] of want.lostAddresses) {
      if (want.addresses.has(key) || !have.addresses.has(key) || !stays(link)) continue;
      ops.push({ op: "addr-del", ns, link, address });
      emptied.add(link);
    }
    return emptied;
  }
  for (const [key, { link, address }] of have.addresses) {
    const extra = !want.addresses.has(key) && want.links.has(link) && stays(link);
    if (!extra || isLinkLocal6(splitPrefix(address).address)) continue;
    ops.push({ op: "addr-del", ns, link, address });
    emptied.add(link);
  }
  return emptied;
};

type Stays = (link: string) => boolean;

const diffRoutes = ({ ns, want, have, ops }: Pass, stays: Stays, keeps: Stays): void => {
  const same = (a: RouteState, b: RouteState | undefined): boolean =>
    b !== undefined && a.via === b.via && a.link === b.link;
  for (const [key, route] of want.routes)
    if (!same(route, have.routes.get(key)) || !keeps(route.link)) ops.push({ op: "route-set", ns, ...route });
  for (const [key, route] of have.routes)
    if (!want.routes.has(key) && stays(route.link)) ops.push({ op: "route-del", ns, ...route });
};

const diffLimits = ({ ns, want, have, ops }: Pass, stays: Stays): void => {
  for (const { name: link, queue, redirect, isStamped } of want.links.values()) {
    const existing = stays(link) ? have.links.get(link) : undefined;
    if (existing?.stamp !== (isStamped && "whole")) ops.push({ op: isStamped ? "stamp-set" : "stamp-del", ns, link });
    if (!sameQueue(queue, existing?.queue))
      ops.push(queue ? { op: "queue-set", ns, link, queue } : { op: "queue-del", ns, link });
    if (redirect === existing?.redirect && (redirect === undefined || stays(redirect))) continue;
    if (existing?.redirect !== undefined) ops.push({ op: "redirect-del", ns, link });
    if (redirect !== undefined) ops.push({ op: "redirect-add", ns, link, to: redirect });
  }
};

const diffPolicers = ({ ns, want, have, ops }: Pass, stays: Stays): void => {
  for (const { name: link, policer } of want.links.values()) {
    const existing = stays(link) ? have.links.get(link) : undefined;
    if (policer?.rateBits !== existing?.policedBits)
      ops.push(policer ? { op: "policer-set", ns, link, policer } : { op: "policer-del", ns, link });
  }
};

const diffWireGuard = ({ ns, want, have, ops }: Pass, stays: Stays): void => {
  for (const { name: link, wireguard, tunnelFilters: filters } of want.links.values()) {
    const existing = stays(link) ? have.links.get(link) : undefined;
    if (filters !== undefined && filters !== existing?.tunnelFilters)
      ops.push({ op: "tunnel-filters-set", ns, link, filters });
    const change = wireguard && wireGuardChange(wireguard, existing?.wireguard);
    if (change) ops.push({ op: "wireguard-set", ns, link, ...change });
  }
};

const diffRules = ({ ns, want, have, ops }: Pass): void => {
  for (const [key, rule] of want.rules) if (!have.rules.has(key)) ops.push({ op: "rule-add", ns, ...rule });
  for (const [key, rule] of have.rules) if (!want.rules.has(key)) ops.push({ op: "rule-del", ns, ...rule });
};

const diffEsp = ({ ns, want, have, ops }: Pass): void => {
  for (const [key, state] of want.espStates)
    if (!have.espStates.has(key)) ops.push({ op: "esp-state-add", ns, ...state });
  for (const [key, state] of have.espStates)
    if (!want.espStates.has(key)) ops.push({ op: "esp-state-del", ns, ...state });
  for (const [key, port] of want.espPorts) if (!have.espPorts.has(key)) ops.push({ op: "esp-port-open", ns, ...port });
  for (const [key, port] of have.espPorts) if (!want.espPorts.has(key)) ops.push({ op: "esp-port-close", ns, ...port });
  for (const [key, policy] of want.espPolicies) {
    const existing = have.espPolicies.get(key);
    if (existing === undefined || !sameRequirement(policy, existing)) ops.push({ op: "esp-policy-set", ns, ...policy });
  }
  for (const [key, policy] of have.espPolicies)
    if (!want.espPolicies.has(key)) ops.push({ op: "esp-policy-del", ns, ...policy });
};

export const sameRequirement = ({ requires: a }: EspPolicy, { requires: b }: EspPolicy): boolean =>
  a?.spi === b?.spi && a?.reqid === b?.reqid;

const diffEntries = ({ ns, want, have, ops }: Pass, stays: Stays, keeps: Stays, moved: LinkNames): void => {
  const sameNeighbour = (a: NeighbourState, b: NeighbourState | undefined): boolean => a.mac === b?.mac;
  for (const [key, n] of want.neighbours)
    if (!sameNeighbour(n, have.neighbours.get(key)) || !keeps(n.link)) ops.push({ op: "neigh-set", ns, ...n });
  for (const [key, n] of have.neighbours)
    if (!want.neighbours.has(key) && want.links.has(n.link) && stays(n.link)) ops.push({ op: "neigh-del", ns, ...n });
  for (const [key, f] of want.fdb)
    if (have.fdb.get(key)?.vtep !== f.vtep || !stays(f.link) || (f.vtep === "" && moved.has(f.link)))
      ops.push({ op: "fdb-set", ns, ...f });
  for (const [key, f] of have.fdb)
    if (!want.fdb.has(key) && want.links.has(f.link) && stays(f.link)) ops.push({ op: "fdb-del", ns, ...f });
};
