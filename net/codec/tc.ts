// Traffic control: queueing disciplines (qdiscs), the queues and filters of bandwidth limits, and closed links.
// References: linux/rtnetlink.h, linux/pkt_sched.h, linux/pkt_cls.h, linux/tc_act/tc_mirred.h.
import type { TunnelFilters } from "#net/model/wireguard.ts";
import { type MessageWriter, message, NLM_F, nested, readString, u32At } from "./nlmsg.ts";

export const RTM_QDISC = { NEW: 36, DEL: 37, GET: 38 } as const;
export const RTM_FILTER = { NEW: 44, DEL: 45, GET: 46 } as const;
const TCA = { KIND: 1, OPTIONS: 2 } as const;
const TCA_TBF = { PARMS: 1, RATE64: 4, BURST: 6 } as const;
const TCA_NETEM_LATENCY64 = 10;
const TC_LINKLAYER_ETHERNET = 1;
const U32_MAX = 0xffff_ffff;

/** The parent of a link's first qdisc. */
export const TC_ROOT = 0xffff_ffff;

/** A handle has the major number in its upper 16 bits. */
type Place = { readonly linkIndex: number; readonly handle: number; readonly parent: number };

export type QdiscKind =
  | { readonly kind: "netem"; readonly delayMs: number; readonly limitPackets: number }
  | { readonly kind: "tbf"; readonly bytesPerSecond: number; readonly burstBytes: number; readonly limitBytes: number };

const writePlace = (w: MessageWriter, { linkIndex, handle, parent }: Place, info = 0): MessageWriter =>
  w.u32(0).u32(linkIndex).u32(handle).u32(parent).u32(info);

const writeOptions = (w: MessageWriter, qdisc: QdiscKind): void => {
  if (qdisc.kind === "netem") {
    // struct tc_netem_qopt, followed by attributes
    w.u32(0).u32(qdisc.limitPackets).zeros(16);
    w.nest(TCA_NETEM_LATENCY64, () => w.u64(BigInt(Math.round(qdisc.delayMs * 1e6))));
    return;
  }
  w.nest(TCA_TBF.PARMS, () => {
    // struct tc_tbf_qopt. With a link layer in the rate, the kernel needs no table of rates.
    w.u8(0).u8(TC_LINKLAYER_ETHERNET).zeros(6).u32(Math.min(qdisc.bytesPerSecond, U32_MAX));
    w.zeros(12).u32(qdisc.limitBytes).zeros(8);
  });
  w.nest(TCA_TBF.RATE64, () => w.u64(BigInt(qdisc.bytesPerSecond)));
  w.attrU32(TCA_TBF.BURST, qdisc.burstBytes);
};

/** Adds a qdisc, or replaces the one at its parent. */
export const encodeQdiscReplace = (qdisc: Place & QdiscKind): Uint8Array =>
  message(RTM_QDISC.NEW, NLM_F.REQUEST | NLM_F.ACK | NLM_F.CREATE | NLM_F.REPLACE, (w) => {
    writePlace(w, qdisc).attrString(TCA.KIND, qdisc.kind);
    w.nest(TCA.OPTIONS, () => writeOptions(w, qdisc));
  });

/** Our queue is the root qdisc with this handle. */
const QUEUE = { handle: 0x7473_0000, parent: TC_ROOT } as const;
const CLSACT = { handle: 0xffff_0000, parent: 0xffff_fff1 } as const;
const INGRESS = { handle: 0, parent: 0xffff_fff2 } as const;
const EGRESS = { handle: 0, parent: 0xffff_fff3 } as const;
const HOOKS = { ingress: INGRESS, egress: EGRESS } as const;
export type Hook = keyof typeof HOOKS;
/** Our redirect is the filter with this priority. It comes after that of policies, because no filter sees its packets again. */
const REDIRECT_PRIORITY = 0x7473;
/** ETH_P_ALL in network byte order. */
const ALL_PROTOCOLS = 0x0300;
const TCA_U32 = { SEL: 5, ACT: 7, INDEV: 8 } as const;
const TC_U32_TERMINAL = 1;
const FIRST_ACTION = 1;
const MIRRED = { PARMS: 2, EGRESS_REDIRECT: 1 } as const;
const TC_ACT_STOLEN = 4;
const CHANGE = NLM_F.REQUEST | NLM_F.ACK;

export type Bucket = Omit<Extract<QdiscKind, { kind: "tbf" }>, "kind">;

/**
 * A tbf that is changed keeps its packets, and stalls for ever at one that exceeds its new burst. So a queue with another handle
 * takes its place first, and the link is never without a limit.
 */
export const encodeQueueSet = (linkIndex: number, bucket: Bucket): Uint8Array[] =>
  [QUEUE.handle + 0x1_0000, QUEUE.handle].map((handle) =>
    encodeQdiscReplace({ linkIndex, ...QUEUE, handle, kind: "tbf", ...bucket }),
  );

/** Deletes whichever root qdisc the link has. */
export const encodeQueueDel = (linkIndex: number): Uint8Array =>
  message(RTM_QDISC.DEL, CHANGE, (w) => writePlace(w, { linkIndex, handle: 0, parent: TC_ROOT }));

/** Adds the qdisc that holds filters, unless the link has it. */
export const encodeClsactAdd = (linkIndex: number): Uint8Array =>
  message(RTM_QDISC.NEW, CHANGE | NLM_F.CREATE, (w) =>
    writePlace(w, { linkIndex, ...CLSACT }).attrString(TCA.KIND, "clsact"),
  );

const encodeFiltersDel = (place: Place, priority: number): Uint8Array =>
  message(RTM_FILTER.DEL, CHANGE, (w) => writePlace(w, place, priority << 16));

const encodeFiltersDump = (place: Place, priority: number): Uint8Array =>
  message(RTM_FILTER.GET, NLM_F.REQUEST | NLM_F.DUMP, (w) => writePlace(w, place, priority << 16));

const writeRedirectAction = (w: MessageWriter, toIndex: number): void => {
  w.attrString(TCA.KIND, "mirred");
  // struct tc_mirred
  w.nest(TCA.OPTIONS, () =>
    w.nest(MIRRED.PARMS, () => w.zeros(8).u32(TC_ACT_STOLEN).zeros(8).u32(MIRRED.EGRESS_REDIRECT).u32(toIndex)),
  );
};

/** Sends everything that a link receives to another one. With `from`: what it sends and has got from that link. */
export const encodeRedirectAdd = (linkIndex: number, toIndex: number, from?: string): Uint8Array =>
  message(RTM_FILTER.NEW, CHANGE | NLM_F.CREATE | NLM_F.EXCL, (w) => {
    writePlace(
      w,
      { linkIndex, ...(from === undefined ? INGRESS : EGRESS) },
      (REDIRECT_PRIORITY << 16) | ALL_PROTOCOLS,
    ).attrString(TCA.KIND, "u32");
    w.nest(TCA.OPTIONS, () => {
      // struct tc_u32_sel with one key, which compares no bits
      w.nest(TCA_U32.SEL, () => w.u8(TC_U32_TERMINAL).u8(0).u8(1).zeros(29));
      if (from !== undefined) w.attrString(TCA_U32.INDEV, from);
      w.nest(TCA_U32.ACT, () => w.nest(FIRST_ACTION, () => writeRedirectAction(w, toIndex)));
    });
  });

export const encodeRedirectDel = (linkIndex: number, hook: Hook = "ingress"): Uint8Array =>
  encodeFiltersDel({ linkIndex, ...HOOKS[hook] }, REDIRECT_PRIORITY);

export const encodeQdiscDump = (): Uint8Array =>
  message(RTM_QDISC.GET, NLM_F.REQUEST | NLM_F.DUMP, (w) => writePlace(w, { linkIndex: 0, handle: 0, parent: 0 }));

export const encodeRedirectDump = (linkIndex: number, hook: Hook = "ingress"): Uint8Array =>
  encodeFiltersDump({ linkIndex, ...HOOKS[hook] }, REDIRECT_PRIORITY);

/** An attribute behind struct tcmsg, by the types of those that contain it. */
const attributeAt = (payload: Uint8Array, ...types: number[]): Uint8Array | undefined =>
  nested(payload.subarray(20), ...types);

export type ReportedQdisc = {
  readonly linkIndex: number;
  readonly isRoot: boolean;
  readonly holdsFilters: boolean;
  /** Only if it is our queue. The kernel reports the burst inexactly. */
  readonly queue?: Omit<Bucket, "burstBytes">;
};

export const decodeQdisc = (payload: Uint8Array): ReportedQdisc => {
  const parent = u32At(payload, 12);
  const qdisc = { linkIndex: u32At(payload, 4), isRoot: parent === TC_ROOT, holdsFilters: parent === CLSACT.parent };
  const isOurs = qdisc.isRoot && u32At(payload, 8) === QUEUE.handle;
  if (!isOurs || readString(attributeAt(payload, TCA.KIND)) !== "tbf") return qdisc;
  const parameters = attributeAt(payload, TCA.OPTIONS, TCA_TBF.PARMS);
  const wide = attributeAt(payload, TCA.OPTIONS, TCA_TBF.RATE64);
  const bytesPerSecond = wide === undefined ? u32At(parameters, 8) : u32At(wide, 0) + u32At(wide, 4) * 2 ** 32;
  return { ...qdisc, queue: { bytesPerSecond, limitBytes: u32At(parameters, 24) } };
};

/** Undefined for other filters. `toIndex` is 0 if that link was deleted, and in the messages that only frame a filter. */
export const decodeRedirect = (
  payload: Uint8Array,
): { readonly linkIndex: number; readonly toIndex: number } | undefined => {
  if (u32At(payload, 16) >>> 16 !== REDIRECT_PRIORITY) return undefined;
  const action = [TCA.OPTIONS, TCA_U32.ACT, FIRST_ACTION];
  const isMirred =
    readString(attributeAt(payload, TCA.KIND)) === "u32" &&
    readString(attributeAt(payload, ...action, TCA.KIND)) === "mirred";
  const toIndex = isMirred ? u32At(attributeAt(payload, ...action, TCA.OPTIONS, MIRRED.PARMS), 24) : 0;
  return { linkIndex: u32At(payload, 4), toIndex };
};

/** The place of the filters of network policies (net/policy/filters.ts). */
const GUARD = { priority: 1, handle: 1, name: "tswarm-policy" } as const;
export const GUARD_HOOKS = [INGRESS.parent, EGRESS.parent] as const;
const TCA_BPF = { OPS_LEN: 4, OPS: 5, FD: 6, NAME: 7, FLAGS: 8 } as const;
const BPF_ACT_DIRECT = 1;

/** Classic BPF: [code, jump if true, jump if false, value]. A link announces its addresses only once, when it comes up. */
const ONLY_NEIGHBOUR_DISCOVERY = [
  [0x28, 0, 0, 12], // Ethernet type
  [0x15, 6, 0, 0x0806], // ARP
  [0x15, 0, 6, 0x86dd], // IPv6
  [0x28, 0, 0, 20], // next header and hop limit
  [0x15, 0, 4, (58 << 8) | 255],
  [0x30, 0, 0, 54], // ICMPv6 type
  [0x35, 0, 2, 133],
  [0x25, 1, 0, 136],
  [0x06, 0, 0, U32_MAX], // TC_ACT_UNSPEC
  [0x06, 0, 0, 2], // TC_ACT_SHOT
] as const;

/** Adds a filter that drops traffic until that of network policies replaces it. Fails with EEXIST if either is there. */
export const encodeClosedGuardAdd = (linkIndex: number, parent: number): Uint8Array =>
  message(RTM_FILTER.NEW, CHANGE | NLM_F.CREATE | NLM_F.EXCL, (w) => {
    writePlace(w, { linkIndex, parent, handle: GUARD.handle }, (GUARD.priority << 16) | ALL_PROTOCOLS);
    w.attrString(TCA.KIND, "bpf").nest(TCA.OPTIONS, () => {
      w.attrU32(TCA_BPF.FLAGS, BPF_ACT_DIRECT).attrU16(TCA_BPF.OPS_LEN, ONLY_NEIGHBOUR_DISCOVERY.length);
      w.nest(TCA_BPF.OPS, () => {
        for (const [code, yes, no, value] of ONLY_NEIGHBOUR_DISCOVERY) w.u16(code).u8(yes).u8(no).u32(value);
      });
    });
  });

export const encodeGuardDump = (linkIndex: number, parent: number): Uint8Array =>
  encodeFiltersDump({ linkIndex, parent, handle: 0 }, GUARD.priority);

export const encodeGuardDel = (linkIndex: number, parent: number): Uint8Array =>
  encodeFiltersDel({ linkIndex, parent, handle: 0 }, GUARD.priority);

/** Undefined for filters with other priorities. */
export const decodeGuard = (
  payload: Uint8Array,
): { readonly linkIndex: number; readonly isOurs: boolean } | undefined => {
  if (u32At(payload, 16) >>> 16 !== GUARD.priority) return undefined;
  const isBpf = readString(attributeAt(payload, TCA.KIND)) === "bpf";
  const option = (type: number): Uint8Array | undefined =>
    isBpf ? attributeAt(payload, TCA.OPTIONS, type) : undefined;
  const code = option(TCA_BPF.OPS);
  const isClosed = ONLY_NEIGHBOUR_DISCOVERY.every(
    ([, , , value], i, all) => code?.length === 8 * all.length && u32At(code, 8 * i + 4) === value,
  );
  return { linkIndex: u32At(payload, 4), isOurs: isClosed || readString(option(TCA_BPF.NAME)) === GUARD.name };
};

/** Adds or replaces a filter that runs an eBPF program. */
const encodeProgramSet = (place: Place, priority: number, programFd: number, name: string): Uint8Array =>
  message(RTM_FILTER.NEW, CHANGE | NLM_F.CREATE, (w) => {
    writePlace(w, { ...place, handle: 1 }, (priority << 16) | ALL_PROTOCOLS);
    w.attrString(TCA.KIND, "bpf").nest(TCA.OPTIONS, () =>
      w.attrU32(TCA_BPF.FD, programFd).attrString(TCA_BPF.NAME, name).attrU32(TCA_BPF.FLAGS, BPF_ACT_DIRECT),
    );
  });

/** The filter of a policer comes after that of policies, so that denied packets don't count. Its name ends with its rate. */
const POLICER = { priority: REDIRECT_PRIORITY + 1, prefix: "tswarm-limit-" } as const;

export const encodePolicerSet = (linkIndex: number, programFd: number, rateBits: number): Uint8Array =>
  encodeProgramSet({ linkIndex, ...EGRESS }, POLICER.priority, programFd, POLICER.prefix + rateBits);

export const encodePolicerDel = (linkIndex: number): Uint8Array =>
  encodeFiltersDel({ linkIndex, ...EGRESS }, POLICER.priority);

export const encodePolicerDump = (linkIndex: number): Uint8Array =>
  encodeFiltersDump({ linkIndex, ...EGRESS }, POLICER.priority);

/** Undefined for filters in other places. `rateBits` is 0 if the filter is not ours. */
export const decodePolicer = (
  payload: Uint8Array,
): { readonly linkIndex: number; readonly rateBits: number } | undefined => {
  if (u32At(payload, 12) !== EGRESS.parent || u32At(payload, 16) >>> 16 !== POLICER.priority) return undefined;
  const isBpf = readString(attributeAt(payload, TCA.KIND)) === "bpf";
  const name = isBpf ? readString(attributeAt(payload, TCA.OPTIONS, TCA_BPF.NAME)) : undefined;
  return { linkIndex: u32At(payload, 4), rateBits: Number(name?.split(POLICER.prefix)[1]) || 0 };
};

/** The filter that stamps frames (net/model/stamp.ts) is between that of policies and the redirect. */
const STAMP = { priority: REDIRECT_PRIORITY - 1, name: "tswarm-stamp" } as const;

export const encodeStampAdd = (linkIndex: number, programFd: number): Uint8Array =>
  encodeProgramSet({ linkIndex, ...INGRESS }, STAMP.priority, programFd, STAMP.name);

export const encodeStampDel = (linkIndex: number): Uint8Array =>
  encodeFiltersDel({ linkIndex, ...INGRESS }, STAMP.priority);

export const encodeStampDump = (linkIndex: number): Uint8Array =>
  encodeFiltersDump({ linkIndex, ...INGRESS }, STAMP.priority);

/** Undefined for filters with other priorities. */
export const decodeStamp = (payload: Uint8Array): { readonly linkIndex: number } | undefined =>
  u32At(payload, 16) >>> 16 === STAMP.priority ? { linkIndex: u32At(payload, 4) } : undefined;

/** The filter on a container's loopback link that passes DNS queries to the agent (net/kernel/dns-program.ts). */
const DNS_FILTER = { priority: STAMP.priority - 1, name: "tswarm-dns-2" } as const;
/** The same in every namespace. */
export const LOOPBACK_INDEX = 1;

export const encodeDnsFilterSet = (programFd: number): Uint8Array =>
  encodeProgramSet({ linkIndex: LOOPBACK_INDEX, ...INGRESS }, DNS_FILTER.priority, programFd, DNS_FILTER.name);

export const encodeDnsFilterDump = (): Uint8Array =>
  encodeFiltersDump({ linkIndex: LOOPBACK_INDEX, ...INGRESS }, DNS_FILTER.priority);

/** A filter with another name or kind has another program, and must be replaced. */
export const isCurrentDnsFilter = (payload: Uint8Array): boolean =>
  readString(attributeAt(payload, TCA.KIND)) === "bpf" &&
  readString(attributeAt(payload, TCA.OPTIONS, TCA_BPF.NAME)) === DNS_FILTER.name;

export const isDnsFilter = (payload: Uint8Array): boolean =>
  u32At(payload, 4) === LOOPBACK_INDEX && u32At(payload, 16) >>> 16 === DNS_FILTER.priority;

/** The filters of a tunnel (net/kernel/tunnel-programs.ts). */
const TUNNEL_FILTER = { priority: DNS_FILTER.priority - 1, name: "tswarm-tunnel" } as const;

export const encodeTunnelFilterSet = (
  linkIndex: number,
  hook: Hook,
  programFd: number,
  settings: TunnelFilters,
): Uint8Array =>
  encodeProgramSet(
    { linkIndex, ...HOOKS[hook] },
    TUNNEL_FILTER.priority,
    programFd,
    `${TUNNEL_FILTER.name} ${settings}`.trim(),
  );

/** Undefined for a message without such a program. */
export const tunnelFilterSettings = (payload: Uint8Array): TunnelFilters | undefined => {
  const isBpf = readString(attributeAt(payload, TCA.KIND)) === "bpf";
  const name = isBpf ? readString(attributeAt(payload, TCA.OPTIONS, TCA_BPF.NAME)) : undefined;
  return name?.startsWith(TUNNEL_FILTER.name)
    ? (name.slice(TUNNEL_FILTER.name.length + 1) as TunnelFilters)
    : undefined;
};

export const encodeTunnelFilterDump = (linkIndex: number, hook: Hook): Uint8Array =>
  encodeFiltersDump({ linkIndex, ...HOOKS[hook] }, TUNNEL_FILTER.priority);

/** Undefined for filters with other priorities. */
export const decodeTunnelFilter = (payload: Uint8Array): { readonly linkIndex: number } | undefined =>
  u32At(payload, 16) >>> 16 === TUNNEL_FILTER.priority ? { linkIndex: u32At(payload, 4) } : undefined;
