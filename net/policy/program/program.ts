// The program that enforces policy, for all links of a node and both directions. Pure.
//
// A packet of a known connection costs at most one look-up in a hash. The rules are asked for the first packet, for each SYN, and
// for the first packet after a change.
import {
  assemble,
  call,
  compute,
  exit,
  jump,
  jumpIf,
  type Line,
  label,
  load,
  loadMapValue,
  move,
  store,
} from "#net/codec/bpf.ts";
import { STAMP_MARK } from "#net/model/stamp.ts";
import { ACTION, CONNECTION, LINK, PROTOCOL, TUPLE } from "../layout.ts";
import { acceptIfBusy } from "./busy.ts";
import {
  AT,
  CLEAR_BUFFERS,
  CLEAR_VARIABLES,
  type Code,
  copy,
  DEADLINE,
  type Descriptors,
  ETHERNET_BYTES,
  ETHERTYPE,
  FLAG,
  get,
  HELPER,
  jumpIfByte,
  jumpIfVariable,
  lookUp,
  network16,
  ROLE,
  readPacket,
  SKB,
  set,
} from "./frame.ts";
import { count, judge } from "./judge.ts";
import { jumpIfUsable, LINK_CONTROL } from "./link-control.ts";
import { parse } from "./parse.ts";
import { PLAIN_TCP } from "./plain-tcp.ts";
import { ACCEPT_OWN_RESET, RESET } from "./reset.ts";
import { BEGIN, BOTH_ENDED, findConnection, laterFragment, noteFirstFragment, track } from "./track.ts";

/** After UNSPEC, the link's other filters run. */
const TC_ACT = { UNSPEC: -1, OK: 0, SHOT: 2 } as const;
const ICMP_ERRORS = { 4: [3, 11, 12], 6: [1, 2, 3, 4] } as const;
/** Until the answers to a forbidden flow of UDP have arrived. Afterwards, the other end may open one with the same ports. */
const FORBIDDEN_UDP_SECONDS = 2;

const findLink = (maps: Descriptors): Code => [
  [move("r6", "r1"), move("r8", 0), CLEAR_VARIABLES],
  [load("u32", "r1", "r6", SKB.class), compute("r1", "&", 1), set("isOut", "r1")],
  [load("u32", "r1", "r6", SKB.class), compute("r1", ">>", 1), set("slot", "r1")],
  store("u16", "r10", AT.tuple + TUPLE.slot, "r1"),
  [lookUp(maps.links, AT.slot), jumpIf("r0", "==", 0, "drop"), move("r7", "r0")],
  [copy(AT.tuple + TUPLE.serial, LINK.serial, 4, "r7"), jumpIf("r1", "==", 0, "drop")],
  [loadMapValue("r1", maps.generation.fd), load("u32", "r1", "r1", 0), set("generation", "r1")],
];

const READ_CLOCK: Code = [call(HELPER.coarseTime), set("now", "r0")];

const ethernet = (maps: Descriptors): Code => [
  [load("u32", "r1", "r6", SKB.hasVlan), jumpIf("r1", "!=", 0, "drop")],
  [PLAIN_TCP, acceptIfBusy(maps), READ_CLOCK, jump("tuple parsed")],
  [label("not plain"), READ_CLOCK, CLEAR_BUFFERS],
  [readPacket(AT.key, ETHERNET_BYTES - 2, 2), load("u16", "r1", "r10", AT.key)],
  jumpIf("r1", "==", network16(ETHERTYPE.arp), "arp"),
  [move("r2", 4), jumpIf("r1", "==", network16(ETHERTYPE.ipv4), "ip")],
  [move("r2", 6), jumpIf("r1", "!=", network16(ETHERTYPE.ipv6), "drop")],
  [label("ip"), store("u8", "r10", AT.tuple + TUPLE.family, "r2"), move("r9", ETHERNET_BYTES)],
];

const KNOWN: Code = [
  jumpIfVariable("role", "==", ROLE.syn, "unknown"),
  [load("u32", "r2", "r8", CONNECTION.generation), jumpIfVariable("generation", "==", "r2", "track")],
  [set("isKnown", 1), load("u8", "r1", "r8", CONNECTION.isOut), set("isClient", "r1")],
  [copy(AT.grant, CONNECTION.grant, 8, "r8"), jump("check address")],
];

const requireQuoted = (field: number): Code =>
  [field, field + 8].map((at) => [
    [load("u64", "r1", "r10", AT.tuple + at), load("u64", "r2", "r10", AT.quoted + at)],
    jumpIf("r1", "!=", "r2", "unknown"),
  ]);

/** An error about a connection passes if it goes to the sender of the quoted packet. Any router may send one. */
const icmpErrors = (maps: Descriptors): Code => [
  ([4, 6] as const).map((family) => [
    label(`icmp ${family}`),
    ICMP_ERRORS[family].map((type) => jumpIfByte(AT.transport, "==", type, "error")),
    jump(family === 4 ? "unknown" : "discovery"),
  ]),
  [label("error"), compute("r9", "+", 8), copy(AT.quoted, AT.tuple, TUPLE.local), parse("quoted")],
  [requireQuoted(TUPLE.local), jumpIfVariable("isOut", "==", 0, "related"), requireQuoted(TUPLE.remote)],
  [label("related"), findConnection(maps, "quoted", "unknown")],
  [load("u8", "r1", "r8", CONNECTION.action), jumpIf("r1", "<", ACTION.refuse, "pass"), jump("unknown")],
];

/** The container may receive for other addresses, such as groups. That opens no connection, so it can't answer from them. */
const UNKNOWN: Code = [
  [label("unknown"), copy(AT.isClient, AT.isOut, 8)],
  [label("check address"), jumpIfUsable("judge")],
  [jumpIfVariable("isOut", "!=", 0, "drop"), set("isForeign", 1), label("judge"), CLEAR_BUFFERS],
];

/** Counts the attempts to open a connection, and open ones whose action has changed. */
const SKIP_COUNT: Code = [
  [jumpIfVariable("isKnown", "==", 0, "count new"), jumpIf("r8", "==", 0, "drop")],
  [load("u8", "r2", "r8", CONNECTION.action), jumpIfVariable("action", "==", "r2", "counted"), jump("count")],
  [label("count new"), jumpIfVariable("role", ">", ROLE.syn, "counted"), label("count")],
];

/** A forbidden connection keeps its entry. Otherwise the server's next packet could open it in the other direction. */
const DECIDE_KNOWN: Code = [
  [jumpIf("r8", "==", 0, "drop"), load("u8", "r2", "r8", CONNECTION.action)],
  [jumpIfVariable("action", "<", ACTION.hold, "allowed"), jumpIf("r2", ">=", ACTION.refuse, "forbidden")],
  [jumpIf("r1", "==", ACTION.hold, "current"), store("u8", "r8", CONNECTION.action, "r1")],
  jumpIfByte(AT.tuple + TUPLE.protocol, "!=", PROTOCOL.udp, "forbidden"),
  [move("r2", FORBIDDEN_UDP_SECONDS), DEADLINE, store("u64", "r8", CONNECTION.expires, "r2")],
  // One reset passes, so that both ends learn of the end.
  [label("forbidden"), load("u16", "r1", "r8", CONNECTION.hasLocalEnded), jumpIf("r1", "==", BOTH_ENDED, "deny")],
  [jumpIfVariable("flags", "&", FLAG.rst, "track"), jump("deny")],
];

const DECIDE_NEW: Code = [
  [label("decide new"), jumpIfVariable("action", "<", ACTION.hold, "admit")],
  // A stray segment gets no reset: its connection may be older than the filter, and about to get its entry.
  [jumpIfVariable("role", "==", ROLE.syn, "deny"), jump("drop")],
  [label("admit"), jumpIfVariable("role", "==", ROLE.stateless, "pass"), jumpIfVariable("isForeign", "!=", 0, "pass")],
  BEGIN,
];

const ALLOWED: Code = [
  [label("allowed"), get("r1", "action"), store("u8", "r8", CONNECTION.action, "r1")],
  [get("r1", "grant"), store("u64", "r8", CONNECTION.grant, "r1")],
  [label("current"), get("r1", "generation"), store("u32", "r8", CONNECTION.generation, "r1")],
];

const DENY: Code = [
  [label("deny"), jumpIfVariable("action", "!=", ACTION.refuse, "drop")],
  [jumpIfByte(AT.tuple + TUPLE.protocol, "!=", PROTOCOL.tcp, "drop"), jumpIfVariable("flags", "&", FLAG.rst, "drop")],
  RESET,
];

const ACCEPT: Code = [
  [label("accept"), load("u8", "r2", "r7", LINK.stamps), jumpIfVariable("isOut", "&", "r2", "stamp")],
  [move("r0", TC_ACT.UNSPEC), exit],
  [label("stamp"), move("r1", STAMP_MARK), store("u32", "r6", SKB.mark, "r1"), move("r0", TC_ACT.OK), exit],
];

const linesOf = (code: Code): Line[] => ("length" in code ? code.flatMap(linesOf) : [code]);

export const policyProgram = (maps: Descriptors): Uint8Array =>
  assemble(
    linesOf([
      [findLink(maps), ethernet(maps), parse("tuple"), ACCEPT_OWN_RESET],
      [findConnection(maps, "tuple", "untracked"), KNOWN],
      [laterFragment(maps), icmpErrors(maps), LINK_CONTROL],
      [UNKNOWN, judge(maps), SKIP_COUNT, count(maps)],
      [jumpIfVariable("isKnown", "==", 0, "decide new"), DECIDE_KNOWN, DECIDE_NEW],
      [ALLOWED, track(maps), DENY],
      [label("pass"), jumpIfVariable("isFirstFragment", "==", 0, "accept"), noteFirstFragment(maps)],
      ACCEPT,
      [label("drop"), move("r0", TC_ACT.SHOT), exit],
    ]),
  );
