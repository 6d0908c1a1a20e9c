// Random frames between a container and a few peers. They share addresses and ports, so that many belong to a connection.
import type { Random } from "#base/random.ts";
import { addressBytes } from "#net/codec/address.ts";
import { u16, u32 } from "#net/codec/packet.ts";

export const LOCALS = { 4: ["10.9.0.1", "10.9.0.7", "0.0.0.0"], 6: ["fd09::1", "fd09::7", "fe80::1", "::"] } as const;
export const REMOTES = {
  4: ["10.9.0.2", "192.0.2.1", "255.255.255.255"],
  6: ["fd09::2", "2001:db8::1", "fe80::2", "ff02::1"],
} as const;
const PORTS = [
  [80, 40_000],
  [65_500, 80],
  [80, 80],
  [68, 67],
  [546, 547],
] as const;
const TCP_FLAGS = [0x02, 0x02, 0x12, 0x10, 0x10, 0x10, 0x18, 0x11, 0x04, 0x14];
const ICMP_TYPES = {
  4: [8, 8, 0, 0, 3, 11, 12, 5],
  6: [128, 128, 129, 129, 1, 2, 4, 5, 130, 132, 133, 134, 135, 136, 137, 138, 143],
};

export const pick = <T>(random: Random, list: readonly T[]): T => list[random.int(list.length)]!;

/** Returns a function that makes frames of one flow, and errors about them. */
export const randomFlow = (random: Random): ((isOut: boolean) => Buffer) => {
  const oneIn = (count: number): boolean => random.int(count) === 0;
  const mostlyFirst = <T>(list: readonly T[]): T => (oneIn(3) ? pick(random, list) : list[0]!);
  const family = pick(random, [4, 6] as const);
  const icmp = family === 4 ? 1 : 58;
  const address = (all: typeof LOCALS | typeof REMOTES): number[] => [...addressBytes(mostlyFirst(all[family]))];
  const [addresses, ports] = [[address(LOCALS), address(REMOTES)], pick(random, PORTS).map(u16)];
  const own = pick(random, [6, 6, 6, 6, 17, 17, 17, icmp, icmp, 132, 2, 47, 59 - icmp]);
  const oriented = (ends: number[][], isOut: boolean): number[] => (isOut ? ends : ends.toReversed()).flat();

  const transport = (protocol: number, isOut: boolean, isQuote: boolean): number[] => {
    if (protocol === icmp) {
      const type = pick(random, ICMP_TYPES[family]);
      const body = isQuote || type === 136 ? address(LOCALS) : packet(oneIn(8) === isOut, true);
      return [type, 0, 0, 0, ...u16(random.int(2)), 0, 0, ...body];
    }
    const flags = oneIn(10) ? random.int(256) : pick(random, TCP_FLAGS);
    const numbers = [0, 1].flatMap(() => u32(random.int(2 ** 32)));
    return [...oriented(ports, isOut), ...numbers, 0x50, flags, ...Array(6 + random.int(9)).fill(1)];
  };
  const extension = (type: number, next: number): number[] => {
    if (type === 44) return [next, 0, ...u16(pick(random, [0, 1, 1, 8, 9])), ...u32(random.int(2))];
    const length = random.int(2);
    return [next, length, 0, Number(oneIn(4)), ...Array(4 + 8 * length).fill(0)];
  };
  const packet = (isOut: boolean, isQuote: boolean): number[] => {
    let protocol = oneIn(6) ? icmp : own;
    const payload = transport(protocol, isOut, isQuote);
    const ends = oriented(oneIn(12) ? [address(LOCALS), address(REMOTES)] : addresses, isOut);
    const hops = pick(random, [1, 64, 255]);
    if (family === 4) {
      const options = oneIn(10) ? [1, 1, 1, 1] : [];
      const fragment = [...u16(random.int(2)), ...u16(oneIn(6) ? pick(random, [0x2000, 0x2000, 0x2001, 1]) : 0x4000)];
      const rest = [...fragment, hops, protocol, 0, 0, ...ends, ...options, ...payload];
      return [0x45 + options.length / 4, 0, ...u16(4 + rest.length), ...rest];
    }
    for (let count = oneIn(4) ? pick(random, [1, 1, 1, 2, 6, 7]) : 0; count > 0; count--) {
      const type = pick(random, [0, 43, 44, 44, 60]);
      payload.unshift(...extension(type, protocol));
      protocol = type;
    }
    return [0x60, 0, 0, 0, ...u16(payload.length), protocol, hops, ...ends, ...payload];
  };

  return (isOut) => {
    const arp = [...u16(0x0806), ...Array(14).fill(0), ...address(LOCALS), ...Array(10).fill(0)];
    const body = oneIn(40) ? arp : [...u16(family === 4 ? 0x0800 : 0x86dd), ...packet(isOut, false)];
    const frame = Buffer.from([2, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 2, ...body, ...(oneIn(20) ? [0, 0] : [])]);
    if (oneIn(15)) frame[random.int(frame.length)]! ^= 1 << random.int(8);
    // The kernel runs no program with less than an IP header.
    return oneIn(20) ? frame.subarray(0, (family === 4 ? 34 : 54) + random.int(60)) : frame;
  };
};
