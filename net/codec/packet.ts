// Builds the bytes of packets: Ethernet (RFC 894), ARP (826), IP (791, 8200), ICMP (792, 4443), UDP (768) and TCP (9293).
// They are for senders that can't use the kernel's own headers, such as a DHCP client without an address.
import { addressBytes, macBytes } from "#net/codec/address.ts";
import { familyOf } from "#net/model/cidr.ts";

export const ETH_P = { IPV4: 0x0800, ARP: 0x0806, IPV6: 0x86dd } as const;
export const PROTOCOLS = { icmp: 1, tcp: 6, udp: 17, esp: 50, icmp6: 58 } as const;
export const ARP = { request: 1, reply: 2 } as const;
export const FLAGS = { syn: 0x02, rst: 0x04, psh: 0x08, ack: 0x10 } as const;
export const TCP_HEADER_BYTES = 20;
export const UDP_HEADER_BYTES = 8;
export const BROADCAST_MAC = "ff:ff:ff:ff:ff:ff";
export const NO_ADDRESS = "0.0.0.0";
/** The sender of the frames that probes inject. */
export const PROBE_MAC = "02:00:00:00:74:73";
const NO_MAC = "00:00:00:00:00:00";
const TCP_OPTIONS = { end: 0, padding: 1, mss: 2 } as const;
/** That of a real client. Rules against floods and scans drop a SYN without it. */
const WINDOW = 64_240;

/** `address` is the destination. */
export type Addresses = { readonly source: string; readonly address: string };
export type Flow = Addresses & { readonly sourcePort: number; readonly port: number };
/** Classic BPF instructions (linux/filter.h): [code, jump if true, jump if false, value]. */
export type FrameFilter = readonly (readonly [number, number, number, number])[];
type Bytes = Uint8Array | readonly number[];

export const u16 = (value: number): number[] => [value >>> 8, value & 0xff];
export const u32 = (value: number): number[] => [...u16(value >>> 16), ...u16(value & 0xffff)];
export const ipHeaderBytes = (address: string): number => (familyOf(address) === 4 ? 20 : 40);
const bytesOf = ({ source, address }: Addresses): number[] => [...addressBytes(source), ...addressBytes(address)];

/** RFC 1071. */
export const internetChecksum = (bytes: Bytes): number => {
  let sum = 0;
  for (let i = 0; i < bytes.length; i += 2) sum += (bytes[i]! << 8) | (bytes[i + 1] ?? 0);
  while (sum > 0xffff) sum = (sum & 0xffff) + (sum >>> 16);
  return ~sum & 0xffff;
};

/** Includes the pseudo header. @param length of the whole payload, if zeros follow `bytes` */
const transportChecksum = (addresses: Addresses, protocol: number, bytes: Bytes, length = bytes.length): number =>
  internetChecksum([...bytesOf(addresses), 0, protocol, ...u16(length), ...bytes]);

const ethernetFrame = (fromMac: string, toMac: string, type: number, payload: Bytes): Uint8Array =>
  Uint8Array.from([...macBytes(toMac), ...macBytes(fromMac), ...u16(type), ...payload]);

export const arpRequest = (fromMac: string, source: string, toMac: string, address: string): Uint8Array =>
  ethernetFrame(fromMac, toMac, ETH_P.ARP, [
    ...[...u16(1), ...u16(ETH_P.IPV4), 6, 4, ...u16(ARP.request)],
    ...[...macBytes(fromMac), ...addressBytes(source), ...macBytes(NO_MAC), ...addressBytes(address)],
  ]);

/** Asks who has an address, without claiming one (RFC 5227 section 2.1.1). */
export const arpProbe = (fromMac: string, address: string): Uint8Array =>
  arpRequest(fromMac, NO_ADDRESS, BROADCAST_MAC, address);

export type FrameOptions = { readonly fromMac: string; readonly toMac: string; readonly hopLimit: number };

/** An Ethernet frame with an IPv4 or IPv6 packet. */
export const ipFrame = (
  addresses: Addresses,
  protocol: number,
  payload: Bytes,
  { fromMac, toMac, hopLimit }: FrameOptions,
): Uint8Array => {
  if (familyOf(addresses.address) === 6) {
    const header = [0x60, 0, 0, 0, ...u16(payload.length), protocol, hopLimit, ...bytesOf(addresses)];
    return ethernetFrame(fromMac, toMac, ETH_P.IPV6, [...header, ...payload]);
  }
  const header = [0x45, 0, ...u16(20 + payload.length), ...u32(0), hopLimit, protocol, 0, 0, ...bytesOf(addresses)];
  header.splice(10, 2, ...u16(internetChecksum(header)));
  return ethernetFrame(fromMac, toMac, ETH_P.IPV4, [...header, ...payload]);
};

/** An ICMP or ICMPv6 message with the code 0. */
export const icmpMessage = (addresses: Addresses, type: number, body: Bytes): Uint8Array => {
  const bytes = Uint8Array.of(type, 0, ...u16(0), ...body);
  const isIpv4 = familyOf(addresses.address) === 4;
  bytes.set(u16(isIpv4 ? internetChecksum(bytes) : transportChecksum(addresses, PROTOCOLS.icmp6, bytes)), 2);
  return bytes;
};

export const udpDatagram = (flow: Flow, data: Bytes): Uint8Array => {
  const length = UDP_HEADER_BYTES + data.length;
  const bytes = Uint8Array.from([...u16(flow.sourcePort), ...u16(flow.port), ...u16(length), ...u16(0), ...data]);
  // 0 means that there is no checksum, so a computed 0 is sent as 0xffff.
  bytes.set(u16(transportChecksum(flow, PROTOCOLS.udp, bytes) || 0xffff), 6);
  return bytes;
};

export type Segment = {
  readonly flags: number;
  readonly sequence: number;
  readonly acknowledged?: number;
  /** Rules against scans drop a SYN without it. */
  readonly mss?: number;
};

/** @param bytes the size of the IP packet, which zeros fill up */
export const tcpSegment = (flow: Flow, { flags, sequence, acknowledged = 0, mss }: Segment, bytes = 0): Uint8Array => {
  const options = mss === undefined ? [] : [TCP_OPTIONS.mss, 4, ...u16(mss)];
  const header = [
    ...[...u16(flow.sourcePort), ...u16(flow.port), ...u32(sequence), ...u32(acknowledged)],
    ...[(TCP_HEADER_BYTES + options.length) << 2, flags, ...u16(WINDOW), ...u32(0), ...options],
  ];
  const segment = new Uint8Array(Math.max(header.length, bytes - ipHeaderBytes(flow.address)));
  segment.set(header);
  segment.set(u16(transportChecksum(flow, PROTOCOLS.tcp, header, segment.length)), 16);
  return segment;
};

/** Undefined if the bytes are too few for a header. */
export const readSegment = (bytes: Buffer): Segment | undefined => {
  if (bytes.length < TCP_HEADER_BYTES) return undefined;
  const segment = { flags: bytes[13]!, sequence: bytes.readUInt32BE(4), acknowledged: bytes.readUInt32BE(8) };
  const end = Math.min((bytes[12]! >> 4) * 4, bytes.length);
  for (let at = TCP_HEADER_BYTES; at + 4 <= end && bytes[at] !== TCP_OPTIONS.end;) {
    if (bytes[at] === TCP_OPTIONS.mss) return { ...segment, mss: bytes.readUInt16BE(at + 2) };
    at += bytes[at] === TCP_OPTIONS.padding ? 1 : Math.max(bytes[at + 1]!, 2);
  }
  return segment;
};
