// The state of a host's kernel, as far as it matters to tswarm. The namespace "" is the host's own, the others are
// ours. Each map has a key by which the planner finds an object in one look-up.

import type { TunnelFilters, WireGuardState } from "#net/model/wireguard.ts";

export type HostState = {
  readonly namespaces: Map<string, NamespaceState>;
  /** Whether br_netfilter is loaded: bridged packets then pass netfilter too, unless a namespace disables that. */
  readonly bridgeNetfilter: boolean;
  /** Whether rules can clear "don't fragment" only in the family netdev. */
  readonly needsLinkChains?: boolean;
  /** "disabled": by the sysctl for new links of the host. "missing": the kernel has no IPv6, as with ipv6.disable=1. */
  readonly ipv6: "enabled" | "disabled" | "missing";
  /** The sysctls of `FORWARDING` that tswarm has enabled on the host. */
  readonly ownForwarding: Set<string>;
  /** Configured MTU of the route to other hosts, by address, as far as it was needed; 0 when there is no route. */
  readonly pathMtuBytes: Map<string, number>;
  /** The routing rules of others in the host's namespace, by family. Absent: not read yet. */
  foreignRules?: Readonly<Record<4 | 6, ForeignRules>> | undefined;
  /** The prefixes of former transit addresses that no flow uses any more. Absent: none is known. */
  unusedTransits?: ReadonlySet<string>;
};

export type ForeignRules = {
  /** The priority of the first rule, apart from those with priority 0. */
  readonly firstPriority: number;
  /** Whether a rule selects packets by their source address. */
  readonly selectSource: boolean;
};

/** A new namespace has the rule for the main table at this priority. */
const ONLY_MAIN: ForeignRules = { firstPriority: 32_766, selectSource: false };
export const NO_FOREIGN_RULES = { 4: ONLY_MAIN, 6: ONLY_MAIN } as const;

export type NamespaceState = {
  /** All links by name. Foreign ones are included, because their names and MTUs matter. */
  readonly links: Map<string, LinkState>;
  /** Addresses of all links except link-local IPv6 ones, by `addressKey`. */
  readonly addresses: Map<string, AddressState>;
  /** Routes with our protocol number, by `routeKey`. */
  readonly routes: Map<string, RouteState>;
  /** Rules with our protocol number, by `ruleKey`. */
  readonly rules: Map<string, RuleState>;
  /** Permanent neighbours of VXLAN links, by `neighbourKey`. */
  readonly neighbours: Map<string, NeighbourState>;
  /** Static forwarding entries, by `fdbKey`: of VXLAN links to a VTEP, and of bridges to a port. */
  readonly fdb: Map<string, FdbState>;
  /** Values by name with slashes ("net/ipv4/ip_forward"), as far as a plan needed them. */
  readonly sysctls: Map<string, string>;
  /** Our IPsec states, by `espStateKey`, and policies, by `espPolicyKey`. Only the host's namespace has any. */
  readonly espStates: Map<string, EspState>;
  readonly espPolicies: Map<string, EspPolicy>;
  /** The UDP ports on which the host receives ESP packets, by `espPortKey`. */
  readonly espPorts: Map<string, EspPort>;
  /**
   * Digest of the ruleset in our table, without elements. "": no table. "damaged": the table is not as it
   * was written.
   */
  nftDigest: string;
  /** The backends in our table. Never changed in place, because namespaces share the object. */
  nftBackends: BackendsBySet;
  /** The senders in our table. Never changed in place. */
  nftSenders: Senders;
  /** Never changed in place. */
  nftNodes: NodeElements;
  /**
   * Digest of the table's content as the kernel lists it, without elements. "" once it was compared, or
   * when unknown.
   */
  nftListing: string;
};

/** The keys for UDP packets from one address to a port of another one. `reqid`: that of the cipher (encryption.ts). */
export type EspState = {
  readonly source: string;
  readonly destination: string;
  readonly port: number;
  readonly spi: number;
  readonly reqid: number;
  /** ESP packets are sent in UDP packets from and to this port. 0: not. */
  readonly udpPort: number;
};
export type EspPort = { readonly family: 4 | 6; readonly port: number };
/** Which UDP packets have to be encrypted. "" as an address: any. */
export type EspPolicy = {
  readonly family: 4 | 6;
  readonly direction: "in" | "out";
  readonly source: string;
  readonly destination: string;
  readonly port: number;
  /** The state that the packets need. `spi` 0: any with this reqid. undefined: they are dropped. */
  readonly requires: { readonly reqid: number; readonly spi: number } | undefined;
};
/** Everything that identifies a state: none of it can be changed. */
export const espStateKey = (s: EspState): string =>
  `${s.source} to ${s.destination} port ${s.port} spi 0x${s.spi.toString(16)} reqid ${s.reqid}${s.udpPort === 0 ? "" : ` in UDP port ${s.udpPort}`}`;
export const espPortKey = ({ family, port }: EspPort): string => `port ${port} IPv${family}`;
export const espPolicyKey = (p: EspPolicy): string =>
  `${p.direction} ${p.source || "any"} to ${p.destination || "any"} port ${p.port} IPv${p.family}`;

/** Addresses of the backends in a backend set (net/plan/nat/backend-sets.ts), by their index in the kernel's map. */
export type IndexedBackends = readonly string[];
/** The backends by name of their set. */
export type BackendsBySet = ReadonlyMap<string, IndexedBackends>;

/** What may be sent through the ports of containers, each as "port MAC address…" (net/plan/nat/senders.ts). */
export type Senders = ReadonlySet<string>;

/** The elements of node sets, each as "set key" or "map key value" (net/plan/nat/node-sets.ts). */
export type NodeElements = ReadonlySet<string>;

export type VxlanState = {
  readonly vni: number;
  readonly port: number;
  readonly local: string;
  readonly udpChecksum: boolean;
};

export type LinkState = {
  readonly name: string;
  /** "bridge", "veth", "vxlan", "macvlan", "ipvlan", "vlan", "ifb", "wireguard", "loopback"; other kinds are never ours. */
  readonly kind: string;
  readonly mac: string;
  readonly mtuBytes: number;
  readonly up: boolean;
  /** Name of the bridge that the link is a port of; "" for none. */
  readonly master: string;
  readonly alias: string;
  /** Whether the link is in LINK_GROUP or STAMPED_GROUP, the groups of the links that tswarm makes. */
  readonly inGroup: boolean;
  readonly vxlan?: VxlanState;
  readonly wireguard?: WireGuardState;
  /** macvlan, ipvlan and vlan only. */
  readonly upper?: UpperState;
  /** Limits the rate of what the link sends. */
  readonly queue?: QueueState;
  /** The rate of its policer (token-bucket.ts); 0 if another filter has that place. */
  readonly policedBits?: number;
  /** The link to which everything is sent that this one receives; "" if that was deleted. */
  readonly redirect?: string;
  /** See stamp.ts. "partial": it has only the filter or only the group. */
  readonly stamp?: "whole" | "partial";
  /** Only on the loopback link of a container. See net/kernel/dns-program.ts. */
  readonly hasDnsFilter?: true;
  /** See net/kernel/tunnel-programs.ts. */
  readonly tunnelFilters?: TunnelFilters;
} & PortFlags;

export type QueueState = { readonly bytesPerSecond: number; readonly limitBytes: number };
export const sameQueue = (a: QueueState | undefined, b: QueueState | undefined): boolean =>
  a?.bytesPerSecond === b?.bytesPerSecond && a?.limitBytes === b?.limitBytes;

/** Settings of a bridge port. All are false on a new port, and on links that are no ports. */
export type PortFlags = {
  /** The port reaches the bridge itself, but no other isolated port. */
  readonly isolated: boolean;
  /** Frames may leave through the port that they came in by. */
  readonly hairpin: boolean;
  /** Broadcasts are not sent to the port. */
  readonly noBroadcast: boolean;
  /** The bridge does not learn MACs from frames that come in by the port. */
  readonly noLearning: boolean;
  /** Frames for MACs that the bridge does not know are not sent to the port. */
  readonly noFlood: boolean;
};
export const NO_PORT_FLAGS: PortFlags = {
  isolated: false,
  hairpin: false,
  noBroadcast: false,
  noLearning: false,
  noFlood: false,
};
export const PORT_FLAGS = Object.keys(NO_PORT_FLAGS) as readonly (keyof PortFlags)[];

/** The additional properties of a link on top of another one. */
export type UpperState = {
  /** Name of the lower link, which is always in the host's namespace; "" when it is unknown. */
  readonly lower: string;
  /** The mode of a macvlan ("bridge") or ipvlan ("l2", "l2 private"), or the id of a VLAN ("50"). */
  readonly mode: string;
};

/** `address` is "address/length". */
export type AddressState = {
  readonly link: string;
  readonly address: string;
  /** The kernel's routes for this address that others have deleted. Absent: none. */
  readonly lostRoutes?: readonly AddressRoute[];
};
export type AddressRoute = Pick<RouteState, "table" | "destination">;
/** `via`: the gateway; "" for destinations that are directly on the link. `link` "": they are unreachable. */
export type RouteState = {
  readonly table: number;
  readonly destination: string;
  readonly via: string;
  readonly link: string;
  /** Absent: the kernel's default. */
  readonly metric?: number;
};
/** `from` "" and `mark` 0 match everything. */
export type RuleState = {
  readonly family: 4 | 6;
  readonly priority: number;
  readonly from: string;
  readonly mark: number;
  /** The bits of the mark that are compared. Absent: all. */
  readonly mask?: number;
  readonly table: number;
  /** The DSCP, in the six highest bits of a byte. */
  readonly tos?: number;
  readonly inputName?: string;
  /** Further selectors, which rules of ours don't use. */
  readonly to?: string;
  readonly outputName?: string;
};
export type NeighbourState = { readonly link: string; readonly ip: string; readonly mac: string };
/** `vtep`: the node that has the MAC; "" when the MAC is behind this link, which is a port of a bridge. */
export type FdbState = { readonly link: string; readonly mac: string; readonly vtep: string };

export const addressKey = (a: AddressState): string => `${a.link} ${a.address}`;
export const neighbourKey = (n: NeighbourState): string => `${n.link} ${n.ip}`;
/**
 * Whether a MAC may have entries for several VTEPs, all of which get a copy of the frame: multicast and broadcast
 * addresses, and all zeros, which stands for unknown MACs. Any other MAC has one VTEP.
 */
export const isGroupMac = (mac: string): boolean =>
  mac === ZERO_MAC || (Number.parseInt(mac.slice(0, 2), 16) & 1) === 1;
export const ZERO_MAC = "00:00:00:00:00:00";
export const BROADCAST_MAC = "ff:ff:ff:ff:ff:ff";

export const fdbKey = (f: FdbState): string =>
  isGroupMac(f.mac) ? `${f.link} ${f.mac} ${f.vtep}` : `${f.link} ${f.mac}`;

export const routeKey = (r: Pick<RouteState, "table" | "destination" | "metric">): string =>
  `${r.table} ${r.destination}${r.metric === undefined ? "" : ` metric ${r.metric}`}`;
/** The mark of a rule as iproute2 accepts it. */
export const markText = ({ mark, mask }: RuleState): string =>
  mask === undefined ? `${mark}` : `0x${mark.toString(16)}/0x${mask.toString(16)}`;
export const ruleKey = (r: RuleState): string =>
  [r.family, r.priority, r.from, markText(r), r.table, r.to, r.inputName, r.outputName, r.tos].join(" ").trimEnd();

/**
 * The link that a sysctl such as "net/ipv4/conf/eth0/log_martians" belongs to; undefined for those of the whole
 * namespace.
 */
export const linkOfSysctl = (key: string): string | undefined => {
  const link = key.split("/")[3];
  return link === "all" || link === "default" ? undefined : link;
};

export const IPV6_FORWARDING = "net/ipv6/conf/all/forwarding";
export const FORWARDING = { 4: "net/ipv4/ip_forward", 6: IPV6_FORWARDING } as const;
export const isForwarding = (key: string): boolean => key === FORWARDING[4] || key === FORWARDING[6];

/**
 * The sysctl that decides whether a link accepts router advertisements. With 1 it does only while the host does not
 * forward.
 */
export const acceptRouters = (link: string): string => `net/ipv6/conf/${link}/accept_ra`;
export const acceptsRouters = (key: string): boolean => key.endsWith("/accept_ra");

export const DEFAULT_ROUTE = { 4: "0.0.0.0/0", 6: "::/0" } as const;

/** The kernel's main routing table (linux/rtnetlink.h, RT_TABLE_MAIN). */
export const MAIN_TABLE = 254;

/**
 * Return routes for connections by a published port: the priority of the rules that select them, and the number of the
 * first routing table that these rules lead to.
 */
export const RETURN_ROUTES = { priority: 20_000, firstTable: 1_000 } as const;

/** The priority of the rules, and the routing table, for the cluster's own networks in containers that are also on a LAN. */
export const OWN_NETWORKS = { priority: 20_001, table: 999 } as const;

/**
 * The host's routing table for the ingress subnets, and the one bit of packet and connection marks that selects it. The bits
 * of others are 0xf00 (Cilium), 0x2000 (CNI's portmap), 0xc000 (Kubernetes) and 0xffff0000 (Calico, Tailscale). wg-quick's mark
 * 0xca6c doesn't have this bit.
 */
export const INGRESS_ROUTES = { table: 29_811, mark: 0x1000 } as const;

/** Protocol number of our routes and rules (rtnetlink(7), rtm_protocol; 144 is not in iproute2's rt_protos). */
export const ROUTE_PROTOCOL = 144;
/** That of our rules with a mask or DSCP. A rule outlives the agent, and can only be deleted with its own number. */
export const MASKED_RULE_PROTOCOL = 145;
export const isOurRuleProtocol = (protocol: number | undefined): boolean =>
  protocol === ROUTE_PROTOCOL || protocol === MASKED_RULE_PROTOCOL;

const LOOPBACK: LinkState = {
  name: "lo",
  kind: "loopback",
  mac: "00:00:00:00:00:00",
  mtuBytes: 65536,
  up: false,
  master: "",
  ...NO_PORT_FLAGS,
  alias: "",
  inGroup: false,
};

/** The state of a namespace that was just created. */
export const freshNamespace = (): NamespaceState => ({
  links: new Map([["lo", LOOPBACK]]),
  addresses: new Map(),
  routes: new Map(),
  rules: new Map(),
  neighbours: new Map(),
  fdb: new Map(),
  sysctls: new Map(),
  espStates: new Map(),
  espPolicies: new Map(),
  espPorts: new Map(),
  nftDigest: "",
  nftBackends: new Map(),
  nftSenders: new Set(),
  nftNodes: new Set(),
  nftListing: "",
});
