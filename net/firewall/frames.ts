// The bytes of probes (RFC 791, 8200, 792, 4443, 768, 9293, 4303). Each carries a number of 32 bits, its *tag*, in a field that
// address translation does not change. Pure.
import { addressBytes } from "#net/codec/address.ts";
import { ETH_P, ethernetFrame, internetChecksum, u16 } from "#net/dhcp/frame.ts";
import type { Packet } from "#net/firewall/probes.ts";
import { familyOf } from "#net/model/cidr.ts";

/** It is above the ports that Linux gives to clients. */
export const SOURCE_PORT = 61_473;
/** The tag is the sequence number of TCP and ESP, the identifier and sequence number of a ping, and the data of UDP. */
export const TAG_OFFSET_BYTES = { tcp: 4, icmp: 4, esp: 4, udp: 8 } as const;

const PROTOCOLS = { tcp: 6, udp: 17, esp: 50, icmp: 1 } as const;
const ICMPV6 = 58;
const CHECKSUM_OFFSET_BYTES = { tcp: 16, udp: 6, icmp: 2 } as const;
/** The host can forward the packet, but no router after it. */
const HOP_LIMIT = 2;
const SOURCE_MAC = "02:00:00:00:74:73";

const u32 = (value: number): number[] => [...u16(value >>> 16), ...u16(value & 0xffff)];

const MSS_OPTION = [2, 4, ...u16(1_460)];
/** A TCP header from its length on. Rules against floods and scans drop a SYN without the window and the MSS of a real client. */
const SYN = [0x60, 0x02, ...u16(64_240), ...u32(0), ...MSS_OPTION];

/** With 0 as its checksum. */
const transportHeader = ({ protocol, port, source }: Packet, tag: number): number[] => {
  switch (protocol) {
    case "tcp":
      return [...u16(SOURCE_PORT), ...u16(port), ...u32(tag), ...u32(0), ...SYN];
    case "udp":
      return [...u16(SOURCE_PORT), ...u16(port), ...u16(12), ...u16(0), ...u32(tag)];
    case "icmp":
      return [familyOf(source) === 4 ? 8 : 128, 0, ...u16(0), ...u32(tag)];
    case "esp":
      return [...u32(SOURCE_PORT), ...u32(tag)];
  }
};

export const probeFrame = (packet: Packet, tag: number, toMac: string): Uint8Array => {
  const { protocol } = packet;
  const isIpv4 = familyOf(packet.source) === 4;
  const number = protocol === "icmp" && !isIpv4 ? ICMPV6 : PROTOCOLS[protocol];
  const addresses = [...addressBytes(packet.source), ...addressBytes(packet.destination)];
  const payload = transportHeader(packet, tag);
  if (protocol !== "esp") {
    const pseudoHeader = number === PROTOCOLS.icmp ? [] : [...addresses, 0, number, ...u16(payload.length)];
    // For UDP, 0 means that there is no checksum.
    const checksum = internetChecksum([...pseudoHeader, ...payload]) || 0xffff;
    payload.splice(CHECKSUM_OFFSET_BYTES[protocol], 2, ...u16(checksum));
  }
  if (!isIpv4) {
    const header = [0x60, 0, 0, 0, ...u16(payload.length), number, HOP_LIMIT, ...addresses];
    return ethernetFrame(toMac, SOURCE_MAC, ETH_P.IPV6, [...header, ...payload]);
  }
  const header = [0x45, 0, ...u16(20 + payload.length), ...u32(0), HOP_LIMIT, number, ...u16(0), ...addresses];
  header.splice(10, 2, ...u16(internetChecksum(header)));
  return ethernetFrame(toMac, SOURCE_MAC, ETH_P.IPV4, [...header, ...payload]);
};
