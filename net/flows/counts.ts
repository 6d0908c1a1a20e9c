// The entries of the map in which the kernel counts packets.

import { KEY, KEY_FLAGS, TRAFFIC, VALUE } from "#net/bpf/gen/flows.ts";
import { familyOf, formatIpv4, formatIpv6, parseAddress } from "#net/model/cidr.ts";

type Traffic = { readonly packets: number; readonly bytes: number };

/** What the sockets of one address have exchanged with another one, by one port of the server. */
export type FlowCount = {
  /** As returned by `addressKey`. */
  readonly local: string;
  readonly remote: string;
  /** The port of the server. */
  readonly port: number;
  /** As in IP headers: 6 is TCP, 17 UDP. */
  readonly protocol: number;
  /** Whether the local end is the server. */
  readonly serves: boolean;
  /** Whether the client has one of the ports of probes. */
  readonly hasProbePort?: boolean;
  readonly connections: number;
  readonly refused: number;
  readonly unanswered: number;
  readonly in: Traffic;
  readonly out: Traffic;
  /** Of the latest packet, in microseconds. 0: unknown. */
  readonly rttUs: number;
};

const ADDRESS_BYTES = 16;

/** The address as in the map: 16 characters, one for each byte. */
export const addressKey = (address: string): string => {
  const mapped = familyOf(address) === 4 ? 0xffff_0000_0000n : 0n;
  const hex = (parseAddress(address) | mapped).toString(16).padStart(2 * ADDRESS_BYTES, "0");
  return Buffer.from(hex, "hex").toString("latin1");
};

const IPV4_PREFIX = addressKey("0.0.0.0").slice(0, -4);

/** The same for the 4 or 16 bytes of an address. */
export const keyOfBytes = (address: Uint8Array): string =>
  (address.length === ADDRESS_BYTES ? "" : IPV4_PREFIX) + String.fromCharCode(...address);

/** The reverse of `addressKey`. */
export const addressOfKey = (key: string): string => {
  const value = BigInt(`0x${Buffer.from(key, "latin1").toString("hex")}`);
  return key.startsWith(IPV4_PREFIX) ? formatIpv4(value & 0xffff_ffffn) : formatIpv6(value);
};

export const readFlowCount = (key: Buffer, value: Buffer): FlowCount => {
  const counter = (at: number): number => value.readUInt32LE(at) + value.readUInt32LE(at + 4) * 2 ** 32;
  const traffic = (at: number): Traffic => ({
    packets: counter(at + TRAFFIC.packets),
    bytes: counter(at + TRAFFIC.octets),
  });
  return {
    local: key.toString("latin1", KEY.local, KEY.local + ADDRESS_BYTES),
    remote: key.toString("latin1", KEY.remote, KEY.remote + ADDRESS_BYTES),
    port: key.readUInt16LE(KEY.port),
    protocol: key.readUInt8(KEY.protocol),
    serves: (key.readUInt8(KEY.flags) & KEY_FLAGS.serves) !== 0,
    ...((key.readUInt8(KEY.flags) & KEY_FLAGS.probePort) !== 0 && { hasProbePort: true }),
    connections: counter(VALUE.connections),
    refused: counter(VALUE.refused),
    unanswered: counter(VALUE.unanswered),
    in: traffic(VALUE.in),
    out: traffic(VALUE.out),
    rttUs: value.readUInt32LE(VALUE.rttUs),
  };
};

/** Leaves out containers that use only the ports of probes. One with a wider range of ports uses lower ones too. */
export const withoutProbes = (
  counts: readonly FlowCount[],
  isContainer: (address: string) => boolean,
): readonly FlowCount[] => {
  const mayBeProbe = ({ hasProbePort, serves, local, remote }: FlowCount): boolean =>
    hasProbePort === true && isContainer(serves ? remote : local);
  if (!counts.some(mayBeProbe)) return counts;
  const pairOf = ({ local, remote, port }: FlowCount): string => local + remote + port;
  const talking = new Set(counts.filter((count) => !mayBeProbe(count)).map(pairOf));
  return counts.filter((count) => talking.has(pairOf(count)));
};
