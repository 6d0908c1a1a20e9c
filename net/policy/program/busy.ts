// A cache of each CPU for established TCP connections. Until the next tick of the clock or change of policy, a further segment
// without SYN, FIN and RST would leave its connection as it is. So it passes without the look-up in the hash.
import { call, compute, jumpIf, label, load, move, store } from "#net/codec/bpf.ts";
import { ACTION, BUSY, BUSY_ENTRIES, CONNECTION, TUPLE } from "../layout.ts";
import { AT, type Code, type Descriptors, FLAG, HELPER, jumpIfVariable, lookUp } from "./frame.ts";

/** What must be the same, as offsets on the stack and in an entry. */
const WORDS = [
  [AT.generation, BUSY.generation] as const,
  ...Array.from({ length: TUPLE.bytes / 8 }, (_, i) => [AT.tuple + 8 * i, BUSY.tuple + 8 * i] as const),
];

/** Sets r9 to the only entry that the tuple may have. */
const findEntry = (maps: Descriptors, otherwise: string): Code => [
  [load("u32", "r1", "r10", AT.tuple + TUPLE.localPort), load("u32", "r2", "r10", AT.tuple + TUPLE.serial)],
  compute("r1", "^", "r2"),
  [16, 8].map((bits) => [move("r2", "r1"), compute("r2", ">>", bits), compute("r1", "+", "r2")]),
  [compute("r1", "&", BUSY_ENTRIES - 1), store("u64", "r10", AT.key, "r1")],
  [lookUp(maps.busy, AT.key), jumpIf("r0", "==", 0, otherwise), move("r9", "r0")],
];

/** For a TCP segment that is no fragment. */
export const acceptIfBusy = (maps: Descriptors): Code => [
  [jumpIfVariable("flags", "&", FLAG.syn | FLAG.fin | FLAG.rst, "not busy"), findEntry(maps, "not busy")],
  [call(HELPER.ticks), load("u64", "r1", "r9", BUSY.tick), compute("r0", "^", "r1")],
  WORDS.map(([own, cached]) => [
    [load("u64", "r1", "r10", own), load("u64", "r2", "r9", cached)],
    [compute("r1", "^", "r2"), compute("r0", "|", "r1")],
  ]),
  [jumpIf("r0", "==", 0, "accept"), label("not busy")],
];

/** Caches the connection r8 if it is allowed and has finished its handshake, and otherwise removes it. Overwrites r9. */
export const noteBusy = (maps: Descriptors): Code => [
  [findEntry(maps, "busy noted"), store("u64", "r9", BUSY.tick, 0)],
  [load("u8", "r1", "r8", CONNECTION.isEstablished), jumpIf("r1", "==", 0, "busy noted")],
  [load("u8", "r1", "r8", CONNECTION.action), jumpIf("r1", ">=", ACTION.refuse, "busy noted")],
  WORDS.map(([own, cached]) => [load("u64", "r1", "r10", own), store("u64", "r9", cached, "r1")]),
  [call(HELPER.ticks), store("u64", "r9", BUSY.tick, "r0"), label("busy noted")],
];
