// The program of a policer (net/model/token-bucket.ts). It keeps a virtual clock: the time at which one link with the
// rate would have sent all packets that have passed. It drops those that would put the clock too far ahead.
import { closeFd } from "#base/linux/descriptors.ts";
import {
  assemble,
  atomicAdd,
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
import { digestHex } from "#net/model/digest.ts";
import { type Policer, policerBurstBytes } from "#net/model/token-bucket.ts";
import { createMap, LICENSE, loadPacketProgram, MAP_TYPES, SCHED_CLS } from "./bpf.ts";
import { findProgram } from "./bpf-search.ts";

/** In struct __sk_buff: the length as queues count it, with the headers of all offloaded segments. */
const WIRE_LENGTH_OFFSET = 160;
const KTIME_GET_NS = 5;
const TC_ACT = { UNSPEC: -1, SHOT: 2 } as const;
const STATE = { clock: 0, lastDrop: 8, bytes: 16 } as const;
/** After a drop, TCP often pauses for 200 ms or more. For this long the clock may fall behind, so that TCP can catch up. */
const CATCH_UP_NS = 600e6;
/** Makes constants fit into 32 bits. */
const SCALE = 100;

const linesOf = (rateBits: number, stateFd: number): Line[] => {
  const [now, state, time, burst, cost] = ["r0", "r1", "r2", "r3", "r6"] as const;
  const toNanoseconds = (bytes: typeof burst | typeof cost): Line[] => [
    compute(bytes, "*", 8e9 / SCALE),
    compute(bytes, "/", Math.ceil(rateBits / SCALE)),
  ];
  return [
    ...[load("u32", cost, "r1", WIRE_LENGTH_OFFSET), ...toNanoseconds(cost), call(KTIME_GET_NS)],
    ...[loadMapValue(state, stateFd), load("u64", time, state, STATE.clock), jumpIf(time, ">", now, "ahead")],
    ...[load("u64", time, state, STATE.lastDrop), compute(time, "+", CATCH_UP_NS), jumpIf(time, ">", now, "pass")],
    // Only here, below the rate, can a race between CPUs leave a packet uncounted.
    ...[store("u64", state, STATE.clock, now), jump("pass")],
    ...[label("ahead"), compute(time, "-", now), compute(time, "+", cost)],
    ...[move(burst, policerBurstBytes(rateBits)), ...toNanoseconds(burst), jumpIf(time, ">", burst, "drop")],
    ...[label("pass"), atomicAdd(state, STATE.clock, cost), move("r0", TC_ACT.UNSPEC), exit],
    ...[label("drop"), store("u64", state, STATE.lastDrop, now), move("r0", TC_ACT.SHOT), exit],
  ];
};

const loadProgram = (name: string, rateBits: number): number => {
  const { fd } = createMap(4, STATE.bytes, 1, MAP_TYPES.array, 0, "tswarm_clock");
  try {
    return loadPacketProgram(assemble(linesOf(rateBits, fd)), SCHED_CLS, LICENSE, name);
  } finally {
    closeFd(fd);
  }
};

/** Equal policers get the same program for as long as a filter has it, also in another process. */
export const withPolicerProgram = ({ key, rateBits }: Policer, use: (fd: number) => void): void => {
  const name = `tsl${digestHex(`${key} ${rateBits}`).slice(0, 12)}`;
  const fd = findProgram(name) ?? loadProgram(name, rateBits);
  try {
    use(fd);
  } finally {
    closeFd(fd);
  }
};
