// Netlink notifications of a namespace, delivered on Node's event loop.
//
// The event `{ topic: "overrun" }` means that notifications were lost. The listener then has to read the state again.

import { errnoOf } from "#base/linux/errno.ts";
import { watchFd } from "#base/linux/poll.ts";
import { AF } from "#net/codec/address.ts";
import { decodeAddr, type ReportedAddress, RTM_ADDR } from "#net/codec/address-message.ts";
import { decodeLink, decodeLinkIndex, type Link, RTM_LINK } from "#net/codec/link.ts";
import {
  decodeFdb,
  decodeNeigh,
  isBridgeFamily,
  type ReportedFdbEntry,
  type ReportedNeighbour,
  RTM_NEIGH,
} from "#net/codec/neigh.ts";
import { messagesOf, type NetlinkMessage, parseAttributes, readU32 } from "#net/codec/nlmsg.ts";
import { decodeRoute, type ReportedRoute, RTM_ROUTE } from "#net/codec/route.ts";
import { decodeRule, RTM_RULE, type Rule } from "#net/codec/rule.ts";
import {
  decodeGuard,
  decodePolicer,
  decodeQdisc,
  decodeRedirect,
  decodeStamp,
  decodeTunnelFilter,
  isDnsFilter,
  LOOPBACK_INDEX,
  type ReportedQdisc,
  RTM_FILTER,
  RTM_QDISC,
} from "#net/codec/tc.ts";
import type { XfrmEvent } from "#net/codec/xfrm.ts";
import { NETLINK_ROUTE, NetlinkSocket } from "./netlink-socket.ts";

// RTNLGRP_* numbers of linux/rtnetlink.h.
const GROUPS = { link: [1], neigh: [3], addr: [5, 9], route: [7, 11], rule: [8, 19] } as const;
export type EventTopic = keyof typeof GROUPS;

export type KernelEvent =
  | { readonly topic: "link"; readonly gone: boolean; readonly link: Link }
  | { readonly topic: "addr"; readonly gone: boolean; readonly address: ReportedAddress }
  | { readonly topic: "route"; readonly gone: boolean; readonly route: ReportedRoute }
  | { readonly topic: "rule"; readonly gone: boolean; readonly rule: Rule }
  | { readonly topic: "neigh"; readonly gone: boolean; readonly neighbour: ReportedNeighbour }
  | { readonly topic: "fdb"; readonly gone: boolean; readonly entry: ReportedFdbEntry }
  /** A setting of a bridge port has changed. */
  | { readonly topic: "port"; readonly linkIndex: number }
  /** The root qdisc of a link has changed. `queue`: ours, if the link has it now. */
  | { readonly topic: "queue"; readonly linkIndex: number; readonly queue: ReportedQdisc["queue"] }
  /** `toIndex` undefined: the link has lost our filter, if it had one. */
  | { readonly topic: "redirect"; readonly linkIndex: number; readonly toIndex: number | undefined }
  | { readonly topic: "policer"; readonly linkIndex: number; readonly rateBits: number | undefined }
  /** The link has lost all its filters, or those of network policies were deleted or displaced. */
  | { readonly topic: "filters"; readonly linkIndex: number }
  | { readonly topic: "forwarding"; readonly family: 4 | 6; readonly on: boolean }
  /** A transaction has changed something in an nftables table. `generation`: that of the rulesets after it. */
  | { readonly topic: "nft"; readonly table: string; readonly generation: number }
  | XfrmEvent
  | { readonly topic: "overrun" };

/** Decodes a notification; undefined when it is not relevant here. */
export const eventOf = (m: NetlinkMessage): KernelEvent | undefined => {
  switch (m.type) {
    case RTM_LINK.NEW:
    case RTM_LINK.DEL:
      // For a bridge port the kernel sends a second notification, with family bridge and fewer attributes.
      if (isBridgeFamily(m.payload)) return { topic: "port", linkIndex: decodeLinkIndex(m.payload) };
      return { topic: "link", gone: m.type === RTM_LINK.DEL, link: decodeLink(m.payload) };
    case RTM_ADDR.NEW:
    case RTM_ADDR.DEL:
      return { topic: "addr", gone: m.type === RTM_ADDR.DEL, address: decodeAddr(m.payload) };
    case RTM_ROUTE.NEW:
    case RTM_ROUTE.DEL:
      return { topic: "route", gone: m.type === RTM_ROUTE.DEL, route: decodeRoute(m.payload) };
    case RTM_RULE.NEW:
    case RTM_RULE.DEL:
      return { topic: "rule", gone: m.type === RTM_RULE.DEL, rule: decodeRule(m.payload) };
    case RTM_NEIGH.NEW:
    case RTM_NEIGH.DEL: {
      const gone = m.type === RTM_NEIGH.DEL;
      if (isBridgeFamily(m.payload)) return { topic: "fdb", gone, entry: decodeFdb(m.payload) };
      return { topic: "neigh", gone, neighbour: decodeNeigh(m.payload) };
    }
    case RTM_QDISC.NEW:
    case RTM_QDISC.DEL:
      return qdiscEventOf(decodeQdisc(m.payload), m.type === RTM_QDISC.DEL);
    case RTM_FILTER.NEW:
    case RTM_FILTER.DEL: {
      const guard = decodeGuard(m.payload);
      if (guard && (m.type === RTM_FILTER.DEL || !guard.isOurs))
        return { topic: "filters", linkIndex: guard.linkIndex };
      const deleted = m.type === RTM_FILTER.DEL && (decodeStamp(m.payload) ?? decodeTunnelFilter(m.payload));
      if (deleted) return { topic: "filters", ...deleted };
      if (m.type === RTM_FILTER.DEL && isDnsFilter(m.payload)) return { topic: "filters", linkIndex: LOOPBACK_INDEX };
      const policer = decodePolicer(m.payload);
      if (policer) return { topic: "policer", ...policer, ...(m.type === RTM_FILTER.DEL && { rateBits: undefined }) };
      const redirect = decodeRedirect(m.payload);
      return redirect && { topic: "redirect", ...redirect, ...(m.type === RTM_FILTER.DEL && { toIndex: undefined }) };
    }
    case RTM_NETCONF_NEW:
      return forwardingOf(m.payload);
    default:
      return undefined;
  }
};

const qdiscEventOf = (
  { linkIndex, isRoot, holdsFilters, queue }: ReportedQdisc,
  gone: boolean,
): KernelEvent | undefined => {
  if (isRoot) return { topic: "queue", linkIndex, queue: gone ? undefined : queue };
  return holdsFilters && gone ? { topic: "filters", linkIndex } : undefined;
};

const RTM_NETCONF_NEW = 80;
const NETCONFA = { IFINDEX: 1, FORWARDING: 2, ALL: -1 } as const;

/** Whether the namespace as a whole forwards packets (linux/netconf.h). */
const forwardingOf = (payload: Uint8Array): KernelEvent | undefined => {
  const a = parseAttributes(payload.subarray(4));
  const on = readU32(a.get(NETCONFA.FORWARDING));
  if (on === undefined || readU32(a.get(NETCONFA.IFINDEX)) !== NETCONFA.ALL >>> 0) return undefined;
  return { topic: "forwarding", family: payload[0] === AF.INET ? 4 : 6, on: on !== 0 };
};

export const watchNetns = (
  netnsPath: string | null,
  topics: readonly EventTopic[],
  onEvent: (event: KernelEvent) => void,
): { close(): void } => {
  const groups = topics.flatMap((t) => GROUPS[t]);
  const socket = NetlinkSocket.open(netnsPath, NETLINK_ROUTE, groups);
  let closed = false;

  /** Reads all waiting notifications. Returns true when some were lost. */
  const drain = (): boolean => {
    let overrun = false;
    while (!closed) {
      try {
        const datagram = socket.tryReceive("receive netlink notifications");
        if (datagram === undefined) return overrun;
        // Decode everything before the listener runs: it may use another socket, which overwrites the shared receive
        // buffer.
        for (const event of [...messagesOf(datagram)].map(eventOf)) if (event !== undefined) onEvent(event);
      } catch (error) {
        if (errnoOf(error) !== "ENOBUFS") throw error;
        overrun = true;
      }
    }
    return overrun;
  };

  const stopWatching = watchFd(socket.fd, "readable", (failed) => {
    const overrun = drain();
    if (!closed && (overrun || failed)) onEvent({ topic: "overrun" });
  });

  return {
    close: () => {
      if (closed) return;
      closed = true;
      stopWatching();
      socket.close();
    },
  };
};
