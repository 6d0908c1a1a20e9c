// Names of links and namespaces. A link's name has at most 15 bytes (linux/if.h, IFNAMSIZ) and ids have 25 characters,
// so names are digests of ids. The same id gives the same name after a crash or restart, and no mapping has to be
// stored.
//
// In the host's namespace every name of ours begins with "ts" and has one of the forms below. The kernel accepts no
// alias when it creates a link, so a link that has no alias yet is recognised by the form of its name.

import { digestBase36 } from "#net/model/digest.ts";

export const MAX_IFNAME_BYTES = 15;
export const OVERLAY_BRIDGE = "br0";
export const OVERLAY_VXLAN = "vxlan0";
/** Further bridges (br1, br2, …) of an overlay with more ports than one bridge can have. */
export const overlayBridge = (n: number): string => `br${n}`;
/** The number of a bridge in an overlay ("br2" is 2); undefined when the name is not one of ours. */
export const overlayBridgeNumber = (name: string): number | undefined => {
  const digits = /^br(0|[1-9]\d?)$/.exec(name)?.[1];
  return digits === undefined ? undefined : Number(digits);
};
/** The two ends of the veth that joins br<n> (inner end) to br0 (outer end). */
export const joinOuterName = (vni: number, n: number): string => `j${n}-${vni}`;
export const joinInnerName = (n: number): string => `join${n}`;
/** The overlay's end of its transit link. */
export const OVERLAY_UPLINK = "up0";
export const DEFAULT_BRIDGE = "ts0";
/** The WireGuard link between nodes. */
export const TUNNEL_LINK = "tswg0";
/** The WireGuard link for VPN clients, and its namespace. */
export const VPN_LINK = "tswg1";
export const VPN_NS = "vpn";
export const isWireGuardName = (name: string): boolean => /^tswg\d$/.test(name);

export const bridgeName = (networkId: string, networkName: string): string =>
  networkName === "bridge" ? DEFAULT_BRIDGE : `ts-${digestBase36(networkId, 12)}`;

/** The names of containers' ports and their queue links begin like this, and those of no other links of ours. */
export const HOST_END_PREFIX = "tsv";

/** The outer end of a container's veth. */
export const hostEndName = (containerNs: string, ifname: string): string =>
  `${HOST_END_PREFIX}${digestBase36(`${containerNs} ${ifname}`, 12)}`;

/** The ifb link that queues what a container with an egress limit sends on an interface. */
export const queueLinkName = (containerNs: string, ifname: string): string =>
  `${HOST_END_PREFIX}-${digestBase36(`${containerNs} ${ifname}`, 11)}`;

/** The host's own link on a macvlan network (option `host-access`). */
export const shimName = (networkId: string): string => `tsm${digestBase36(networkId, 12)}`;

/** The host's end of an overlay's transit link. */
export const egressName = (vni: number): string => `tse${vni}`;

/**
 * The name of the outer end that belongs to the inner end `name` in the namespace `ns`; "" when the link is no inner
 * end of ours.
 */
export const outerEndName = (ns: string, name: string): string => {
  if (isOverlayNs(ns)) {
    const vni = Number(ns.slice(2));
    const join = /^join(\d+)$/.exec(name);
    if (join !== null) return joinOuterName(vni, Number(join[1]));
    return name === OVERLAY_UPLINK ? egressName(vni) : "";
  }
  return hostEndName(ns, name);
};

export const isOurHostName = (name: string): boolean =>
  /^ts(0|wg\d|-[0-9a-z]{12}|[vm][0-9a-z]{12}|v-[0-9a-z]{11}|e\d{1,8})$/.test(name);

export const containerNs = (taskId: string): string => `c-${taskId}`;
export const overlayNs = (vni: number): string => `o-${vni}`;
export const isOverlayNs = (ns: string): boolean => ns.startsWith("o-");
export const isContainerNs = (ns: string): boolean => ns.startsWith("c-");

/** The group of every link that we make. It is set at creation, and identifies the link until it has its alias. */
export const LINK_GROUP = 0x7473;

/** The alias of every link that we make begins like this. */
export const MARK = "tswarm:";
export const mark = (what: string): string => `${MARK}${what}`;
/**
 * The alias of a veth's outer end. It names the inner end, so a single dump shows which links disappear with a
 * namespace.
 */
export const peerMark = (ns: string, name: string): string => mark(`${ns}/${name}`);
export const peerNsOfMark = (alias: string): string | undefined =>
  alias.startsWith(MARK) && alias.includes("/") ? alias.slice(MARK.length, alias.indexOf("/")) : undefined;

/** Whether the kernel accepts this name for a link (dev_valid_name in net/core/dev.c). */
export const isLinkName = (name: string): boolean =>
  name !== "" &&
  name !== "." &&
  name !== ".." &&
  name.length <= MAX_IFNAME_BYTES &&
  /^[^\s/:\0-\x20\x7f-\uffff]+$/.test(name);

/** Whether a rule of nftables can name exactly this link. nft has no escape for quotes, and reads * as a wildcard. */
export const isNameForRules = (name: string): boolean => isLinkName(name) && !/["*\\]/.test(name);

/** Splits the name of a VLAN link: "eth0.50" is VLAN 50 of eth0. Undefined for other links. */
export const vlanOf = (parent: string): { readonly parent: string; readonly id: number } | undefined => {
  const match = /^(.+)\.(\d{1,4})$/.exec(parent);
  const id = Number(match?.[2] ?? 0);
  return match === null || id < 1 || id > 4094 ? undefined : { parent: match[1]!, id };
};
