// RTM_*LINK. References: linux/if_link.h, net/core/rtnetlink.c.
import { addressBytes, addressText, macBytes, macText } from "./address.ts";
import {
  type Attributes,
  type MessageWriter,
  message,
  NLM_F,
  parseAttributes,
  readString,
  readU8,
  readU16,
  readU16be,
  readU32,
  u32At,
} from "./nlmsg.ts";

export const RTM_LINK = { NEW: 16, DEL: 17, GET: 18 } as const;
export const IFF = { UP: 0x1, LOWER_UP: 0x10000 } as const;

const IFLA = {
  ADDRESS: 1,
  IFNAME: 3,
  MTU: 4,
  LINK: 5,
  MASTER: 10,
  LINKINFO: 18,
  IFALIAS: 20,
  STATS64: 23,
  GROUP: 27,
  NET_NS_FD: 28,
  EXT_MASK: 29,
} as const;
// Requests answers without counters, which make up half of every answer.
const RTEXT_FILTER_SKIP_STATS = 1 << 3;
const INFO = { KIND: 1, DATA: 2, SLAVE_KIND: 4, SLAVE_DATA: 5 } as const;
const BR = { FORWARD_DELAY: 1, STP_STATE: 5, VLAN_FILTERING: 7, MCAST_SNOOPING: 23 } as const;
/** The attribute of each setting of a bridge port. */
const BRPORT = { hairpin: 4, isolated: 33, learning: 8, unicastFlood: 9, bcastFlood: 30 } as const;
const PORT_SETTINGS = Object.keys(BRPORT) as (keyof typeof BRPORT)[];
const VXLAN = {
  ID: 1,
  LOCAL: 4,
  LEARNING: 7,
  PROXY: 11,
  PORT: 15,
  LOCAL6: 17,
  UDP_CSUM: 18,
  UDP_ZERO_CSUM6_TX: 19,
  UDP_ZERO_CSUM6_RX: 20,
} as const;
const VETH_INFO_PEER = 1;
const MACVLAN_MODES = { private: 1, vepa: 2, bridge: 4, passthru: 8 } as const;
const IPVLAN = { MODE: 1, FLAGS: 2 } as const;
const IPVLAN_MODES = { l2: 0, l3: 1, l3s: 2 } as const;
const IPVLAN_FLAGS = { bridge: 0, private: 1, vepa: 2 } as const;

/**
 * Attributes of every kind of link. The caller resolves names to indexes and opens file descriptors: this module makes
 * no system calls.
 */
export type LinkAttributes = {
  readonly name?: string;
  readonly mtu?: number;
  readonly address?: string;
  /**
   * Free text that `ip link` shows, by which we recognise our links. "" removes it. The kernel ignores it when it
   * creates a link.
   */
  readonly alias?: string;
  readonly group?: number;
  /** Index of the bridge this link is a port of; 0 releases it. */
  readonly masterIndex?: number;
  readonly up?: boolean;
  /** Create the link in, or move it to, this namespace. */
  readonly netnsFd?: number;
};

/**
 * The other end of a new veth. It has no `up`: the kernel would open it before the pair is joined, and fail with
 * ENOTCONN.
 */
export type VethPeer = Pick<LinkAttributes, "mtu" | "address" | "group" | "netnsFd"> & { readonly name: string };

export type LinkKind =
  | {
      readonly kind: "bridge";
      readonly mcastSnooping?: boolean;
      /** In hundredths of a second, the unit of the kernel. */
      readonly forwardDelay?: number;
      readonly stp?: boolean;
    }
  | { readonly kind: "veth"; readonly peer: VethPeer }
  | {
      readonly kind: "vxlan";
      readonly id: number;
      /** Source address of the tunnel; its family decides the underlay's. */
      readonly local?: string;
      readonly port: number;
      readonly learning: boolean;
      readonly proxy: boolean;
      readonly udpChecksum?: boolean;
    }
  | { readonly kind: "macvlan"; readonly mode: keyof typeof MACVLAN_MODES; readonly parentIndex: number }
  | {
      readonly kind: "ipvlan";
      readonly mode: keyof typeof IPVLAN_MODES;
      readonly flag?: keyof typeof IPVLAN_FLAGS;
      readonly parentIndex: number;
    }
  | { readonly kind: "vlan"; readonly id: number; readonly parentIndex: number }
  | { readonly kind: "dummy" | "ifb" | "wireguard" };

/** Settings of a bridge port. */
export type BridgePort = { readonly [Setting in keyof typeof BRPORT]?: boolean };

/** A link as the kernel reports it. Unknown kinds come with kind and no data. */
export type Link = {
  readonly index: number;
  readonly name: string;
  readonly up: boolean;
  readonly mtu: number;
  readonly address: string | undefined;
  readonly alias: string | undefined;
  readonly group: number;
  readonly masterIndex: number | undefined;
  /** The other end of a veth, or the parent of a macvlan. It may be an index in another namespace. */
  readonly linkIndex: number | undefined;
  /** "" for a device without rtnl operations (lo, hardware). */
  readonly kind: string;
  readonly vxlan: VxlanInfo | undefined;
  readonly macvlanMode: string | undefined;
  readonly ipvlanMode: string | undefined;
  readonly ipvlanFlag: string | undefined;
  readonly vlanId: number | undefined;
  readonly bridge: { readonly stp: boolean; readonly vlanFiltering: boolean } | undefined;
  readonly port: Required<BridgePort> | undefined;
};
export type VxlanInfo = {
  readonly id: number;
  readonly local: string | undefined;
  readonly port: number;
  readonly learning: boolean;
  readonly proxy: boolean;
  readonly udpChecksum: boolean;
};

const ifinfo = (w: MessageWriter, index: number, up: boolean | undefined): MessageWriter =>
  w
    .u8(0)
    .u8(0)
    .u16(0)
    .u32(index)
    .u32(up ? IFF.UP : 0)
    .u32(up === undefined ? 0 : IFF.UP);

const writeAttributes = (w: MessageWriter, a: LinkAttributes): void => {
  if (a.name !== undefined) w.attrString(IFLA.IFNAME, a.name);
  if (a.mtu !== undefined) w.attrU32(IFLA.MTU, a.mtu);
  if (a.address !== undefined) w.attr(IFLA.ADDRESS, macBytes(a.address));
  if (a.alias !== undefined) w.attr(IFLA.IFALIAS, new TextEncoder().encode(a.alias));
  if (a.group !== undefined) w.attrU32(IFLA.GROUP, a.group);
  if (a.masterIndex !== undefined) w.attrU32(IFLA.MASTER, a.masterIndex);
  if (a.netnsFd !== undefined) w.attrU32(IFLA.NET_NS_FD, a.netnsFd);
};

const writeKindData = (w: MessageWriter, k: LinkKind): void => {
  switch (k.kind) {
    case "bridge":
      if (k.forwardDelay !== undefined) w.attrU32(BR.FORWARD_DELAY, k.forwardDelay);
      if (k.stp !== undefined) w.attrU32(BR.STP_STATE, Number(k.stp));
      if (k.mcastSnooping !== undefined) w.attrU8(BR.MCAST_SNOOPING, Number(k.mcastSnooping));
      return;
    case "veth":
      w.nest(VETH_INFO_PEER, () => {
        ifinfo(w, 0, undefined);
        writeAttributes(w, k.peer);
      });
      return;
    case "vxlan": {
      w.attrU32(VXLAN.ID, k.id);
      const local = k.local === undefined ? undefined : addressBytes(k.local);
      if (local !== undefined) w.attr(local.length === 4 ? VXLAN.LOCAL : VXLAN.LOCAL6, local);
      w.attrU8(VXLAN.LEARNING, Number(k.learning)).attrU8(VXLAN.PROXY, Number(k.proxy)).attrU16be(VXLAN.PORT, k.port);
      if (k.udpChecksum === undefined) return;
      w.attrU8(VXLAN.UDP_CSUM, Number(k.udpChecksum));
      // Over IPv6 a missing checksum is a separate, explicit permission for each direction.
      if (local?.length === 16) {
        w.attrU8(VXLAN.UDP_ZERO_CSUM6_TX, Number(!k.udpChecksum)).attrU8(
          VXLAN.UDP_ZERO_CSUM6_RX,
          Number(!k.udpChecksum),
        );
      }
      return;
    }
    case "macvlan":
      w.attrU32(1, MACVLAN_MODES[k.mode]);
      return;
    case "ipvlan":
      w.attrU16(IPVLAN.MODE, IPVLAN_MODES[k.mode]);
      if (k.flag !== undefined) w.attrU16(IPVLAN.FLAGS, IPVLAN_FLAGS[k.flag]);
      return;
    case "vlan":
      w.attrU16(1, k.id);
      return;
    case "dummy":
    case "ifb":
    case "wireguard":
      return;
  }
};

/** Creates a link (RTM_NEWLINK with CREATE|EXCL), in the namespace of `netnsFd` if given. */
export const encodeLinkAdd = (attributes: LinkAttributes & { readonly name: string }, kind: LinkKind): Uint8Array =>
  message(RTM_LINK.NEW, NLM_F.REQUEST | NLM_F.ACK | NLM_F.CREATE | NLM_F.EXCL, (w) => {
    ifinfo(w, 0, attributes.up);
    writeAttributes(w, attributes);
    if ("parentIndex" in kind) w.attrU32(IFLA.LINK, kind.parentIndex);
    w.nest(IFLA.LINKINFO, () => {
      w.attrString(INFO.KIND, kind.kind);
      w.nest(INFO.DATA, () => writeKindData(w, kind));
    });
  });

/** Changes the given attributes of an existing link (RTM_NEWLINK with its index). Others keep their values. */
export const encodeLinkSet = (index: number, change: LinkAttributes, port?: BridgePort): Uint8Array =>
  message(RTM_LINK.NEW, NLM_F.REQUEST | NLM_F.ACK, (w) => {
    ifinfo(w, index, change.up);
    writeAttributes(w, change);
    if (port === undefined) return;
    w.nest(IFLA.LINKINFO, () => {
      w.attrString(INFO.SLAVE_KIND, "bridge");
      w.nest(INFO.SLAVE_DATA, () => {
        for (const setting of PORT_SETTINGS)
          if (port[setting] !== undefined) w.attrU8(BRPORT[setting], Number(port[setting]));
      });
    });
  });

export const encodeLinkDel = (index: number): Uint8Array =>
  message(RTM_LINK.DEL, NLM_F.REQUEST | NLM_F.ACK, (w) => ifinfo(w, index, undefined));

export const encodeLinkGet = (nameOrIndex: string | number): Uint8Array =>
  message(RTM_LINK.GET, NLM_F.REQUEST | NLM_F.ACK, (w) => {
    const isName = typeof nameOrIndex === "string";
    ifinfo(w, isName ? 0 : nameOrIndex, undefined).attrU32(IFLA.EXT_MASK, RTEXT_FILTER_SKIP_STATS);
    if (isName) w.attrString(IFLA.IFNAME, nameOrIndex);
  });

export const encodeLinkDump = (): Uint8Array =>
  message(RTM_LINK.GET, NLM_F.REQUEST | NLM_F.DUMP, (w) =>
    ifinfo(w, 0, undefined).attrU32(IFLA.EXT_MASK, RTEXT_FILTER_SKIP_STATS),
  );

/** Requests all links with their counters, for `decodeTraffic`. */
export const encodeTrafficDump = (): Uint8Array =>
  message(RTM_LINK.GET, NLM_F.REQUEST | NLM_F.DUMP, (w) => ifinfo(w, 0, undefined));

const nameOf = (names: Readonly<Record<string, number>>, value: number | undefined): string | undefined =>
  Object.entries(names).find(([, v]) => v === value)?.[0];

const decodeVxlan = (data: Attributes): VxlanInfo => {
  const local = [data.get(VXLAN.LOCAL), data.get(VXLAN.LOCAL6)].find((b) => b?.some((x) => x !== 0));
  return {
    id: readU32(data.get(VXLAN.ID)) ?? 0,
    local: local && addressText(local),
    port: readU16be(data.get(VXLAN.PORT)) ?? 0,
    learning: readU8(data.get(VXLAN.LEARNING)) === 1,
    proxy: readU8(data.get(VXLAN.PROXY)) === 1,
    udpChecksum:
      local?.length === 16 ? readU8(data.get(VXLAN.UDP_ZERO_CSUM6_TX)) !== 1 : readU8(data.get(VXLAN.UDP_CSUM)) === 1,
  };
};

const decodePort = (data: Attributes): Required<BridgePort> =>
  Object.fromEntries(
    PORT_SETTINGS.map((setting) => [setting, readU8(data.get(BRPORT[setting])) === 1]),
  ) as Required<BridgePort>;

/** Reads only the index from a payload for `decodeLink`. */
export const decodeLinkIndex = (payload: Uint8Array): number =>
  new DataView(payload.buffer, payload.byteOffset).getInt32(4, true);

/** The bytes that a link has received and sent since it was created. */
export type Traffic = { readonly receivedBytes: number; readonly sentBytes: number };

/** Decodes the counters of a link (struct rtnl_link_stats64). */
export const decodeTraffic = (payload: Uint8Array): Traffic => {
  const counters = parseAttributes(payload.subarray(16)).get(IFLA.STATS64);
  if (counters === undefined) return { receivedBytes: 0, sentBytes: 0 };
  const view = new DataView(counters.buffer, counters.byteOffset, counters.byteLength);
  return { receivedBytes: Number(view.getBigUint64(16, true)), sentBytes: Number(view.getBigUint64(24, true)) };
};

/** Decodes the payload of RTM_NEWLINK or RTM_DELLINK. */
export const decodeLink = (payload: Uint8Array): Link => {
  const view = new DataView(payload.buffer, payload.byteOffset);
  const flags = view.getUint32(8, true);
  const a = parseAttributes(payload.subarray(16));
  const info = parseAttributes(a.get(IFLA.LINKINFO));
  const data = parseAttributes(info.get(INFO.DATA));
  const kind = readString(info.get(INFO.KIND)) ?? "";
  const mac = a.get(IFLA.ADDRESS);
  const portData = readString(info.get(INFO.SLAVE_KIND)) === "bridge" ? info.get(INFO.SLAVE_DATA) : undefined;
  return {
    index: view.getInt32(4, true),
    name: readString(a.get(IFLA.IFNAME)) ?? "",
    up: (flags & IFF.UP) !== 0,
    mtu: readU32(a.get(IFLA.MTU)) ?? 0,
    address: mac?.length === 6 ? macText(mac) : undefined,
    alias: readString(a.get(IFLA.IFALIAS)),
    group: readU32(a.get(IFLA.GROUP)) ?? 0,
    masterIndex: readU32(a.get(IFLA.MASTER)),
    linkIndex: readU32(a.get(IFLA.LINK)),
    kind,
    vxlan: kind === "vxlan" ? decodeVxlan(data) : undefined,
    macvlanMode: kind === "macvlan" ? nameOf(MACVLAN_MODES, readU32(data.get(1))) : undefined,
    ipvlanMode: kind === "ipvlan" ? nameOf(IPVLAN_MODES, readU16(data.get(IPVLAN.MODE))) : undefined,
    ipvlanFlag: kind === "ipvlan" ? nameOf(IPVLAN_FLAGS, readU16(data.get(IPVLAN.FLAGS)) ?? 0) : undefined,
    vlanId: kind === "vlan" ? readU16(data.get(1)) : undefined,
    bridge:
      kind === "bridge"
        ? { stp: u32At(data.get(BR.STP_STATE), 0) !== 0, vlanFiltering: readU8(data.get(BR.VLAN_FILTERING)) === 1 }
        : undefined,
    port: portData && decodePort(parseAttributes(portData)),
  };
};

export const namesByIndex = (links: readonly Link[]): Map<number, string> =>
  new Map(links.map(({ index, name }) => [index, name]));
