// DHCP messages for IPv6 (RFC 8415 sections 8 and 21), and the frames that carry them.
import { addressText, macBytes, macText } from "#net/codec/address.ts";
import { ETH_P, type FrameFilter, ipFrame, PROTOCOLS, u16, udpDatagram } from "#net/codec/packet.ts";

export const TYPE6 = {
  SOLICIT: 1,
  ADVERTISE: 2,
  REQUEST: 3,
  RENEW: 5,
  REBIND: 6,
  REPLY: 7,
  RELEASE: 8,
} as const;

export const OPTION6 = {
  CLIENT_ID: 1,
  SERVER_ID: 2,
  /** An identity association for addresses (IA_NA), which contains the addresses. */
  ASSOCIATION: 3,
  ADDRESS: 5,
  ELAPSED_TIME: 8,
  STATUS: 13,
  /** RFC 4704. */
  HOSTNAME: 39,
} as const;

export type Option6 = readonly [code: number, value: Uint8Array];

export type Message6 = {
  /** One of TYPE6. */
  readonly type: number;
  /** The transaction: 24 bits. */
  readonly xid: number;
  readonly options: readonly Option6[];
};

const CLIENT_PORT = 546;
const SERVER_PORT = 547;
/** All_DHCP_Relay_Agents_and_Servers, and the MAC for it (RFC 2464 section 7). */
const SERVERS = { address: "ff02::1:2", mac: "33:33:00:01:00:02" } as const;
const IPV6_BYTES = 40;

export const encodeOptions = (options: readonly Option6[]): Uint8Array =>
  Uint8Array.from(options.flatMap(([code, value]) => [...u16(code), ...u16(value.length), ...value]));

/** Options that are cut off at the end are left out. */
export const decodeOptions = (bytes: Uint8Array): Option6[] => {
  const options: Option6[] = [];
  for (let at = 0; at + 4 <= bytes.length;) {
    const [code, length] = [(bytes[at]! << 8) | bytes[at + 1]!, (bytes[at + 2]! << 8) | bytes[at + 3]!];
    at += 4 + length;
    if (at <= bytes.length) options.push([code, bytes.subarray(at - length, at)]);
  }
  return options;
};

/** The first option with this code. */
export const optionIn = (options: readonly Option6[], code: number): Uint8Array | undefined =>
  options.find(([other]) => other === code)?.[1];

/** A message of the client at the link-local address `from` to all servers on the link. */
export const messageFrame = (fromMac: string, from: string, { type, xid, options }: Message6): Uint8Array => {
  const message = [type, (xid >>> 16) & 0xff, (xid >>> 8) & 0xff, xid & 0xff, ...encodeOptions(options)];
  const flow = { source: from, sourcePort: CLIENT_PORT, address: SERVERS.address, port: SERVER_PORT };
  return ipFrame(flow, PROTOCOLS.udp, udpDatagram(flow, message), { fromMac, toMac: SERVERS.mac, hopLimit: 1 });
};

/** The socket filter for the frames that `readMessage` accepts. */
export const DHCP6_FILTER: FrameFilter = [
  [0x28, 0, 0, 12], // EtherType
  [0x15, 0, 4, ETH_P.IPV6],
  [0x30, 0, 0, 20], // next header
  [0x15, 0, 2, PROTOCOLS.udp],
  [0x28, 0, 0, 56], // destination port
  [0x15, 1, 0, CLIENT_PORT],
  [0x06, 0, 0, 0],
  [0x06, 0, 0, 0xffff_ffff],
];

/** A message for the port of DHCP clients. Undefined for all other frames. The checksum is ignored, see frame.ts. */
export const readMessage = (frame: Uint8Array): (Message6 & { readonly fromMac: string }) | undefined => {
  const packet = frame.subarray(14);
  if (((frame[12]! << 8) | frame[13]!) !== ETH_P.IPV6 || packet.length < IPV6_BYTES + 12) return undefined;
  const udp = packet.subarray(IPV6_BYTES, IPV6_BYTES + ((packet[4]! << 8) | packet[5]!));
  if (packet[6] !== PROTOCOLS.udp || udp.length < 12 || ((udp[2]! << 8) | udp[3]!) !== CLIENT_PORT) return undefined;
  const message = udp.subarray(8);
  return {
    fromMac: macText(frame.subarray(6, 12)),
    type: message[0]!,
    xid: (message[1]! << 16) | (message[2]! << 8) | message[3]!,
    options: decodeOptions(message.subarray(4)),
  };
};

/** The DUID of a client, from its MAC (RFC 8415 section 11.4). */
export const duidOf = (mac: string): Uint8Array => Uint8Array.of(0, 3, 0, 1, ...macBytes(mac));

/** An unqualified hostname for which the server should add an address record. */
export const hostnameOption = (name: string): Option6 => {
  const text = new TextEncoder().encode(name);
  return [OPTION6.HOSTNAME, Uint8Array.of(1, text.length, ...text)];
};

export const addressIn = (value: Uint8Array): string => addressText(value.subarray(0, 16));
