// The order in which a plan is executed. Deletions come first, from the edges inwards. Then follow namespaces,
// rulesets, links, addresses, and last the routes and entries that let traffic flow. Rulesets are written before links
// come up, so that no packet passes unfiltered.
//
// The IPsec policies that drop everything exist as long as there may be an encrypted overlay or a state: they are set before
// the others, and deleted after them. States are added before the policy that needs them, and deleted after it has changed.
// Packets of peers are only accepted while there is a VXLAN device for them. Without one, the kernel would answer with an ICMP
// error that contains a part of the decrypted packet.
//
// The host's routes and rules are deleted last, so that packets find those that replace them without a gap. So are those of
// the mesh's way back, which are also added before the ruleset that selects them.
//
// Forwarding entries and neighbours on links that stay unchanged come before the rulesets, because there may be many of
// those. Operations of the same rank keep the order of the planner.

import { linkOfSysctl, MAIN_TABLE } from "#net/model/host-state.ts";
import { isOverlayNs, OVERLAY_BRIDGE } from "#net/model/ifname.ts";
import type { NetOp, OpName } from "#net/plan/op.ts";

const RANK: { readonly [K in OpName]: number } = {
  "redirect-del": 0,
  "stamp-del": 0,
  "queue-del": 0,
  "policer-del": 0,
  "rule-del": 0,
  "route-del": 0,
  "neigh-del": 1,
  "fdb-del": 2,
  "addr-del": 3,
  "link-del": 4,
  "nft-del": 5,
  "netns-del": 6,
  "esp-state-add": 8,
  "esp-port-open": 8,
  "esp-policy-set": 9,
  "esp-state-del": 10,
  "esp-port-close": 10,
  "esp-policy-del": 10,
  "netns-add": 11,
  "sysctl-set": 12,
  "nft-backends": 15,
  "nft-senders": 15,
  "nft-nodes": 15,
  "nft-set": 15,
  "link-add": 16, // to 18, see NEW_LINK_RANK: bridges before their ports
  "link-set": 19,
  "stamp-set": 19,
  "dns-filter-set": 19,
  "tunnel-filters-set": 19,
  "queue-set": 19,
  "policer-set": 19,
  "addr-add": 20,
  "link-up": 21,
  "route-restore": 21,
  "redirect-add": 22, // a redirect to a link that is down drops the packets
  "wireguard-set": 22, // only a link that is up reports a port that is taken
  "route-set": 22,
  "rule-add": 23,
  "fdb-set": 24,
  "neigh-set": 25,
};
/**
 * For entries on links that stay unchanged: a new endpoint should not have to wait for the rulesets of all containers.
 */
const EARLY_ENTRY_RANK = { "fdb-set": 13, "neigh-set": 14 } as const;

/** Policies that accept the packets of a peer are deleted first and, for a new VXLAN device, set last. See above. */
const POLICY_RANK = { withdrawn: 0, blocks: 7, forNewDevice: 26 } as const;

/**
 * Settings of a new link come after its creation. Those of an existing link come before the settings of its namespace,
 * because enabling forwarding drops the routes from router advertisements unless `accept_ra` is set by then.
 */
const LINK_SYSCTL_RANK = { new: RANK["link-set"], old: RANK["netns-add"] } as const;
const NEW_LINK_RANK = { bridge: 0, vlan: 0, ifb: 0, wireguard: 0, vxlan: 1, veth: 2, macvlan: 2, ipvlan: 2 } as const;

const HOST_ROUTING_DEL_RANK = 27;
const ISOLATION_RANK = RANK["sysctl-set"];

const isWayBack = (op: NetOp): boolean => "table" in op && op.table !== MAIN_TABLE && isOverlayNs(op.ns);

const rank = (
  op: NetOp,
  changing: ReadonlySet<string>,
  newOnHost: ReadonlySet<string>,
  newPorts: ReadonlySet<number>,
): number => {
  if (op.ns === "" && (op.op === "route-del" || op.op === "rule-del")) return HOST_ROUTING_DEL_RANK;
  if (isWayBack(op)) {
    if (op.op === "route-del" || op.op === "rule-del") return HOST_ROUTING_DEL_RANK;
    if (!changing.has(`${op.ns}/${OVERLAY_BRIDGE}`)) return EARLY_ENTRY_RANK["neigh-set"];
  }
  if (op.op === "esp-policy-del" && op.requires !== undefined) return POLICY_RANK.withdrawn;
  if (op.op === "esp-policy-set") {
    if (op.requires === undefined) return POLICY_RANK.blocks;
    return op.direction === "in" && newPorts.has(op.port) ? POLICY_RANK.forNewDevice : RANK[op.op];
  }
  // A port gets its flag before it loses the rules that have isolated it (nat/isolated-backends.ts).
  const isolates = op.op === "link-set" && op.change.isolated && op.change.master === undefined;
  if (isolates && op.ns === "" && !newOnHost.has(op.name)) return ISOLATION_RANK;
  if (op.op === "link-add") return RANK[op.op] + NEW_LINK_RANK[op.link.kind];
  if (op.op === "fdb-set" || op.op === "neigh-set")
    return changing.has(`${op.ns}/${op.link}`) ? RANK[op.op] : EARLY_ENTRY_RANK[op.op];
  const link = op.op === "sysctl-set" ? linkOfSysctl(op.key) : undefined;
  if (link === undefined) return RANK[op.op];
  // The host's ruleset relies on the settings of its links, also of those that get another address.
  const isNew = op.ns === "" ? newOnHost.has(link) : changing.has(`${op.ns}/${link}`);
  return LINK_SYSCTL_RANK[isNew ? "new" : "old"];
};

/** Sorts the operations of a plan into the order of execution. */
export const inOrder = (ops: readonly NetOp[]): readonly NetOp[] => {
  const changing = new Set(ops.flatMap(changedLinks));
  const newOnHost = new Set(ops.flatMap((op) => (op.op === "link-add" && op.ns === "" ? op.name : [])));
  /** The UDP ports of new VXLAN devices. */
  const newPorts = new Set(
    ops.flatMap((op) => (op.op === "link-add" && op.link.kind === "vxlan" ? op.link.vxlan.port : [])),
  );
  const ranks: NetOp[][] = [];
  for (const op of ops) (ranks[rank(op, changing, newOnHost, newPorts)] ??= []).push(op);
  return ranks.flat();
};

/** The links, as "ns/name", that an operation creates or changes in a way that may remove the entries on them. */
const changedLinks = (op: NetOp): string[] => {
  switch (op.op) {
    case "link-add":
    case "link-del":
    case "link-set":
    case "link-up":
      return [`${op.ns}/${op.name}`];
    case "addr-add":
    case "addr-del":
      return [`${op.ns}/${op.link}`];
    default:
      return [];
  }
};
