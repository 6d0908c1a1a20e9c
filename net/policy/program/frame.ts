// What the parts of the program share. r6 is the packet, r7 its LINK, and r8 its CONNECTION or 0.
import {
  type Comparison,
  call,
  compute,
  jumpIf,
  type Line,
  load,
  loadMap,
  move,
  type Operand,
  type Register,
  store,
} from "#net/codec/bpf.ts";
import { CONNECTION, DENIAL_KEY, type MapName, TUPLE } from "../layout.ts";

export type Code = Line | readonly Code[];
export type Descriptors = Readonly<Record<MapName, { readonly fd: number }>>;

export const HELPER = {
  lookUp: 1,
  update: 2,
  delete: 3,
  storeBytes: 9,
  replaceL3Sum: 10,
  replaceL4Sum: 11,
  redirect: 23,
  loadBytes: 26,
  sum: 28,
  changeTail: 38,
  socketCookie: 46,
  ticks: 118,
  ringOutput: 130,
  coarseTime: 160,
} as const;
export const UPDATE = { any: 0, onlyNew: 1 } as const;
/** Offsets in `struct __sk_buff`. */
export const SKB = { length: 0, mark: 8, hasVlan: 20, linkIndex: 40, class: 72, data: 76, dataEnd: 80 } as const;
export const ETHERTYPE = { ipv4: 0x0800, arp: 0x0806, ipv6: 0x86dd } as const;
export const ETHERNET_BYTES = 14;
export const IPV4 = {
  length: 2,
  id: 4,
  fragment: 6,
  hops: 8,
  protocol: 9,
  sum: 10,
  source: 12,
  destination: 16,
  bytes: 20,
} as const;
export const IPV6 = { length: 4, protocol: 6, hops: 7, source: 8, destination: 24, bytes: 40 } as const;
export const TCP = { sequence: 4, acknowledged: 8, offset: 12, flags: 13, sum: 16, bytes: 20 } as const;
export const FLAG = { fin: 1, syn: 2, rst: 4, ack: 16 } as const;

/** What a packet is to a connection. Those up to `syn` open one, and only their denials are counted. */
export const ROLE = { datagram: 0, syn: 1, segment: 2, stateless: 3 } as const;
export const TABLE = { none: 0, recent: 1, lasting: 2 } as const;

const BUFFERS = {
  tuple: TUPLE.bytes,
  /** Of the packet that an ICMP error quotes. */
  quoted: TUPLE.bytes,
  ip: IPV6.bytes,
  transport: 24,
  /** Any key, or other bytes that are needed briefly. */
  key: DENIAL_KEY.bytes,
  connection: CONNECTION.bytes,
} as const;
const VARIABLES = [
  ...(["slot", "isOut", "now", "generation"] as const),
  // Of the packet
  ...(["role", "flags", "hops", "transportAt", "isFirstFragment", "fragmentId", "isForeign"] as const),
  // Of its connection
  ...(["table", "isKnown", "isClient", "port", "peer", "grant", "action"] as const),
] as const;
type Variable = (typeof VARIABLES)[number];

const SIZES = [...Object.entries(BUFFERS), ...VARIABLES.map((name) => [name, 8] as const)];
const bytesOf = (count: number): number => SIZES.slice(0, count).reduce((sum, [, bytes]) => sum + bytes, 0);
/** Offsets on the stack. */
export const AT = Object.fromEntries(SIZES.map(([name], i) => [name, -bytesOf(i + 1)])) as Record<
  keyof typeof BUFFERS | Variable,
  number
>;

export const times = (count: number, code: (i: number) => Code): Code =>
  Array.from({ length: count }, (_, i) => code(i));

export const get = (dst: Register, name: Variable): Line => load("u64", dst, "r10", AT[name]);
export const set = (name: Variable, value: Operand): Line => store("u64", "r10", AT[name], value);
export const pointTo = (dst: Register, at: number): Code => [move(dst, "r10"), compute(dst, "+", at)];

// The following ones overwrite r1, and those that call the kernel r0 to r5.

export const jumpIfVariable = (name: Variable, comparison: Comparison, value: Operand, target: string): Code => [
  get("r1", name),
  jumpIf("r1", comparison, value, target),
];
export const jumpIfByte = (at: number, comparison: Comparison, value: Operand, target: string): Code => [
  load("u8", "r1", "r10", at),
  jumpIf("r1", comparison, value, target),
];
export const clear = (at: number, bytes: number): Code => times(bytes / 8, (i) => store("u64", "r10", at + 8 * i, 0));

export const CLEAR_VARIABLES: Code = [clear(AT.tuple, TUPLE.bytes), VARIABLES.map((name) => set(name, 0))];
/** All but the tuple. Most packets don't need them. */
export const CLEAR_BUFFERS: Code = clear(AT.connection, AT.tuple - AT.connection);

const STEPS = [
  [8, "u64"],
  [4, "u32"],
  [2, "u16"],
  [1, "u8"],
] as const;

/** Copies to the stack, in the largest steps that are aligned. */
export const copy = (to: number, from: number, bytes: number, base: Register = "r10"): Code => {
  const [step, size] = STEPS.find(([each]) => (to | from | bytes) % each === 0)!;
  return times(bytes / step, (i) => [load(size, "r1", base, from + step * i), store(size, "r10", to + step * i, "r1")]);
};

/** Copies from the packet to the stack. Drops a packet that is too short. */
export const readPacket = (to: number, offset: Operand, bytes: number): Code => [
  [move("r2", offset), move("r1", "r6"), pointTo("r3", to), move("r4", bytes), call(HELPER.loadBytes)],
  jumpIf("r0", "!=", 0, "drop"),
];

/** r0 = the value, or 0. */
export const lookUp = (map: { readonly fd: number }, key: number): Code => [
  loadMap("r1", map.fd),
  pointTo("r2", key),
  call(HELPER.lookUp),
];

/** Writes the value at r3. r0 = 0 if that has worked. */
export const update = (map: { readonly fd: number }, key: number, flags: number): Code => [
  [loadMap("r1", map.fd), pointTo("r2", key), move("r4", flags), call(HELPER.update)],
];

/** r2 = the time in r2 seconds. A second has 2^30 ns here. */
export const DEADLINE: Code = [compute("r2", "<<", 30), get("r1", "now"), compute("r2", "+", "r1")];

/** A constant of 16 bits as it is loaded from a packet. */
export const network16 = (value: number): number => ((value & 0xff) << 8) | (value >> 8);
