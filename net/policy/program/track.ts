// Keeps the tables of connections.
import { atomicAdd, call, compute, jump, jumpIf, label, load, loadMap, move, store } from "#net/codec/bpf.ts";
import { CONNECTION, KIND, STAGES, TUPLE } from "../layout.ts";
import { noteBusy } from "./busy.ts";
import {
  AT,
  type Code,
  copy,
  DEADLINE,
  type Descriptors,
  FLAG,
  get,
  HELPER,
  jumpIfVariable,
  lookUp,
  pointTo,
  ROLE,
  set,
  TABLE,
  times,
  UPDATE,
  update,
} from "./frame.ts";

const FRAGMENT_SECONDS = 30;
/** `hasLocalEnded` and `hasRemoteEnded` as one number. */
export const BOTH_ENDED = 0x101;

/** Sets r8 and `table`. Jumps if there is no entry, or if it has expired. */
export const findConnection = (maps: Descriptors, subject: "tuple" | "quoted", otherwise: string): Code => [
  [lookUp(maps.lasting, AT[subject]), move("r2", TABLE.lasting), jumpIf("r0", "!=", 0, `${subject} found`)],
  // A SYN begins anew, and its entry hides or replaces a recent one.
  subject === "tuple" ? jumpIfVariable("role", "==", ROLE.syn, otherwise) : [],
  [lookUp(maps.recent, AT[subject]), move("r2", TABLE.recent), jumpIf("r0", "==", 0, otherwise)],
  [label(`${subject} found`), move("r8", "r0"), set("table", "r2")],
  [load("u64", "r2", "r8", CONNECTION.expires), jumpIfVariable("now", ">", "r2", otherwise)],
];

/** Makes r8 a new connection: in the place of a former one with this tuple, or else on the stack. */
export const BEGIN: Code = [
  [jumpIf("r8", "!=", 0, "has entry"), pointTo("r8", AT.connection), label("has entry")],
  times(2, (i) => store("u64", "r8", CONNECTION.generation + 8 * i, 0)),
  [get("r1", "isOut"), store("u8", "r8", CONNECTION.isOut, "r1")],
  [jumpIfVariable("role", "!=", ROLE.segment, "begun"), store("u8", "r8", CONNECTION.isGuessed, 1), label("begun")],
];

const HANDSHAKE: Code = [
  [load("u8", "r1", "r8", CONNECTION.isEstablished), jumpIf("r1", "!=", 0, "shaken")],
  [load("u8", "r2", "r8", CONNECTION.isOut), jumpIfVariable("isOut", "==", "r2", "from client")],
  [store("u8", "r8", CONNECTION.isAnswered, 1), jump("shaken")],
  [label("from client"), jumpIfVariable("role", "!=", ROLE.segment, "shaken")],
  [load("u8", "r1", "r8", CONNECTION.isAnswered), store("u8", "r8", CONNECTION.isEstablished, "r1"), label("shaken")],
];

const ENDS: Code = [
  [get("r2", "flags"), compute("r2", "&", FLAG.fin | FLAG.rst), jumpIf("r2", "==", 0, "ends noted")],
  [jumpIf("r2", "==", FLAG.fin, "fin"), store("u16", "r8", CONNECTION.hasLocalEnded, BOTH_ENDED), jump("ends noted")],
  [label("fin"), jumpIfVariable("isOut", "==", 0, "remote fin")],
  [store("u8", "r8", CONNECTION.hasLocalEnded, 1), jump("ends noted")],
  [label("remote fin"), store("u8", "r8", CONNECTION.hasRemoteEnded, 1), label("ends noted")],
];

const stage = (name: keyof typeof STAGES): Code => [move("r2", STAGES[name].seconds), move("r9", STAGES[name].quota)];

/** Also sets r9 to the quota. The clock is coarse, so most packets write nothing that other CPUs would have to fetch. */
const PROLONG: Code = [
  [stage("closed"), load("u16", "r1", "r8", CONNECTION.hasLocalEnded), jumpIf("r1", "==", BOTH_ENDED, "staged")],
  [stage("established"), load("u8", "r1", "r8", CONNECTION.isEstablished), jumpIf("r1", "!=", 0, "staged")],
  [stage("answered"), load("u8", "r1", "r8", CONNECTION.isAnswered), jumpIf("r1", "!=", 0, "staged")],
  [stage("unanswered"), label("staged"), DEADLINE],
  [load("u64", "r1", "r8", CONNECTION.expires), jumpIf("r1", "==", "r2", "prolonged")],
  [store("u64", "r8", CONNECTION.expires, "r2"), label("prolonged")],
];

/** Notes the packet in the connection r8, and puts that into the table for its stage. Goes on at "pass". */
export const track = (maps: Descriptors): Code => {
  const write = (table: "lasting" | "recent", flags: number): Code => [
    move("r3", "r8"),
    update(maps[table], AT.tuple, flags),
  ];
  const counter = (name: "byProgram" | "byAgent"): Code => [lookUp(maps[name], AT.slot), jumpIf("r0", "==", 0, "drop")];
  const account = (change: number): Code => [counter("byProgram"), move("r1", change), atomicAdd("r0", 0, "r1")];
  return [
    [label("track"), HANDSHAKE, ENDS, noteBusy(maps), PROLONG],
    [jumpIfVariable("table", "!=", TABLE.lasting, "promote"), jumpIf("r9", "!=", 0, "pass")],
    [write("recent", UPDATE.any), loadMap("r1", maps.lasting.fd), pointTo("r2", AT.tuple), call(HELPER.delete)],
    [jumpIf("r0", "!=", 0, "pass"), account(-1), jump("pass")],

    // A recent entry stays, for a CPU that is between its two look-ups.
    [label("promote"), counter("byAgent"), copy(AT.key, 0, 8, "r0"), counter("byProgram")],
    [load("u64", "r1", "r0", 0), load("u64", "r2", "r10", AT.key), compute("r1", "+", "r2")],
    [jumpIf("r1", ">=", "r9", "no room"), write("lasting", UPDATE.onlyNew), jumpIf("r0", "!=", 0, "no room")],
    [account(1), jump("pass")],
    [label("no room"), jumpIfVariable("table", "==", TABLE.recent, "pass"), write("recent", UPDATE.any), jump("pass")],
  ];
};

/** In IPv6, only the first fragment is sure to name the protocol. */
const FRAGMENT_KEY: Code = [
  [copy(AT.key, AT.tuple, TUPLE.localPort), store("u8", "r10", AT.key + TUPLE.protocol, 0)],
  copy(AT.key + TUPLE.localPort, AT.fragmentId, 4),
  [get("r1", "isOut"), compute("r1", "+", KIND.fragment), store("u32", "r10", AT.key + TUPLE.kind, "r1")],
];

export const noteFirstFragment = (maps: Descriptors): Code => [
  [FRAGMENT_KEY, move("r2", FRAGMENT_SECONDS), DEADLINE, store("u64", "r10", AT.connection + CONNECTION.expires, "r2")],
  [pointTo("r3", AT.connection), update(maps.recent, AT.key, UPDATE.any)],
];

/** It has no ports, so it passes if the first one has, or if all ports are allowed. */
export const laterFragment = (maps: Descriptors): Code => [
  [label("later fragment"), set("role", ROLE.stateless), FRAGMENT_KEY],
  [lookUp(maps.recent, AT.key), jumpIf("r0", "==", 0, "unknown")],
  [load("u64", "r2", "r0", CONNECTION.expires), jumpIfVariable("now", ">", "r2", "unknown"), jump("accept")],
];
