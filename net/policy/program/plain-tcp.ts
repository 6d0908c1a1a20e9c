// A quicker way to the result of parse.ts for most packets: TCP right after the IP header, read in place.
import { compute, jump, jumpIf, label, load, move, store } from "#net/codec/bpf.ts";
import { PROTOCOL, TUPLE } from "../layout.ts";
import {
  AT,
  type Code,
  ETHERNET_BYTES,
  ETHERTYPE,
  FLAG,
  IPV4,
  IPV6,
  jumpIfVariable,
  network16,
  ROLE,
  SKB,
  set,
  TCP,
  times,
} from "./frame.ts";

// r2 and r3 are the beginning and the end of what can be read in place.
const requireBytes = (bytes: number): Code => [
  move("r1", "r2"),
  compute("r1", "+", bytes),
  jumpIf("r1", ">", "r3", "not plain"),
];
const requireByte = (at: number, value: number): Code => [
  load("u8", "r1", "r2", ETHERNET_BYTES + at),
  jumpIf("r1", "!=", value, "not plain"),
];

const read = (family: 4 | 6): Code => {
  const ip = family === 4 ? IPV4 : IPV6;
  const tcp = ETHERNET_BYTES + ip.bytes;
  const address = (to: number, from: number): Code =>
    times((ip.destination - ip.source) / 4, (i) => [
      load("u32", "r1", "r2", ETHERNET_BYTES + from + 4 * i),
      store("u32", "r10", AT.tuple + to + 4 * i, "r1"),
    ]);
  const ends = (from: "local" | "remote", to: "local" | "remote"): Code => [
    [address(TUPLE[from], ip.source), address(TUPLE[to], ip.destination)],
    [
      store("u16", "r10", AT.tuple + TUPLE[`${from}Port`], "r3"),
      store("u16", "r10", AT.tuple + TUPLE[`${to}Port`], "r4"),
    ],
    jump("plain flags"),
  ];
  return [
    [requireByte(ip.protocol, PROTOCOL.tcp), load("u16", "r3", "r2", tcp), load("u16", "r4", "r2", tcp + 2)],
    [load("u8", "r5", "r2", tcp + TCP.flags), set("transportAt", tcp)],
    store("u16", "r10", AT.tuple + TUPLE.family, family | (PROTOCOL.tcp << 8)),
    [jumpIfVariable("isOut", "==", 0, `plain in ${family}`), ends("local", "remote")],
    [label(`plain in ${family}`), ends("remote", "local")],
  ];
};

/** Other packets go to "not plain", with nothing changed. */
export const PLAIN_TCP: Code = [
  [load("u32", "r2", "r6", SKB.data), load("u32", "r3", "r6", SKB.dataEnd)],
  [requireBytes(ETHERNET_BYTES + IPV4.bytes + TCP.bytes), load("u16", "r1", "r2", ETHERNET_BYTES - 2)],
  [jumpIf("r1", "!=", network16(ETHERTYPE.ipv4), "plain 6"), requireByte(0, 0x45)],
  [load("u16", "r1", "r2", ETHERNET_BYTES + IPV4.fragment), jumpIf("r1", "&", network16(0x3fff), "not plain"), read(4)],
  [label("plain 6"), jumpIf("r1", "!=", network16(ETHERTYPE.ipv6), "not plain")],
  [requireBytes(ETHERNET_BYTES + IPV6.bytes + TCP.bytes), read(6)],
  [
    label("plain flags"),
    set("flags", "r5"),
    set("role", ROLE.segment),
    compute("r5", "&", FLAG.syn | FLAG.ack | FLAG.rst),
  ],
  [jumpIf("r5", "!=", FLAG.syn, "plain parsed"), set("role", ROLE.syn), label("plain parsed")],
];
