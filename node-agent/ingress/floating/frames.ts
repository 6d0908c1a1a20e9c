// The frames with which a node asks for a floating address and announces it: ARP (RFC 5227) and neighbour discovery
// (RFC 4861, 4862).
import { addressBytes, addressText, macBytes, macText } from "#net/codec/address.ts";
import {
  ARP,
  arpProbe,
  arpRequest,
  BROADCAST_MAC,
  ETH_P,
  type FrameFilter,
  icmpMessage,
  ipFrame,
  PROTOCOLS,
} from "#net/codec/packet.ts";
import { familyOf } from "#net/model/cidr.ts";

const SOLICITATION = 135;
const ADVERTISEMENT = 136;
const OVERRIDE = 0x20;
const TARGET_MAC_OPTION = 2;
/** Offsets in frames. */
const AT = { arpOperation: 21, arpSender: 28, arpTargetMac: 32, nextHeader: 20, icmpType: 54, target: 62 } as const;
/** Instructions of classic BPF. */
const BPF = { loadWord: 0x20, loadByte: 0x30, jumpIfEqual: 0x15, return: 0x06 } as const;

const multicast6 = (mac: string, from: string, group: Uint8Array, type: number, body: number[]): Uint8Array => {
  const addresses = { source: from, address: addressText(group) };
  const toMac = macText(Uint8Array.of(0x33, 0x33, ...group.subarray(12)));
  const message = icmpMessage(addresses, type, body);
  return ipFrame(addresses, PROTOCOLS.icmp6, message, { fromMac: mac, toMac, hopLimit: 255 });
};

/** Asks who has the address. It names no sender, so it changes no neighbour table. */
export const probeFrame = (mac: string, address: string): Uint8Array => {
  if (familyOf(address) === 4) return arpProbe(mac, address);
  const target = addressBytes(address);
  const group = Uint8Array.of(...addressBytes("ff02::1:ff00:0").subarray(0, 13), ...target.subarray(13));
  return multicast6(mac, "::", group, SOLICITATION, [0, 0, 0, 0, ...target]);
};

/** Gratuitous ARP is sent as a request and as a reply, because some devices accept only one of them. */
export const announcementFrames = (mac: string, address: string): Uint8Array[] => {
  if (familyOf(address) === 6) {
    const body = [OVERRIDE, 0, 0, 0, ...addressBytes(address), TARGET_MAC_OPTION, 1, ...macBytes(mac)];
    return [multicast6(mac, address, addressBytes("ff02::1"), ADVERTISEMENT, body)];
  }
  const request = arpRequest(mac, address, BROADCAST_MAC, address);
  const reply = request.with(AT.arpOperation, ARP.reply);
  reply.set(macBytes(mac), AT.arpTargetMac);
  return [request, reply];
};

export const etherTypeOf = (address: string): number => (familyOf(address) === 4 ? ETH_P.ARP : ETH_P.IPV6);

/** Accepts those frames of `etherTypeOf(address)` whose sender claims to have the address. */
export const claimFilter = (address: string): FrameFilter => {
  const bytes = Buffer.from(addressBytes(address));
  const tests: [load: number, offset: number, value: number][] = [];
  const start = familyOf(address) === 4 ? AT.arpSender : AT.target;
  if (familyOf(address) === 6)
    tests.push([BPF.loadByte, AT.nextHeader, PROTOCOLS.icmp6], [BPF.loadByte, AT.icmpType, ADVERTISEMENT]);
  for (let i = 0; i < bytes.length; i += 4) tests.push([BPF.loadWord, start + i, bytes.readUInt32BE(i)]);
  const comparisons = tests.flatMap(
    ([load, offset, value], i): FrameFilter => [
      [load, 0, 0, offset],
      [BPF.jumpIfEqual, 0, 2 * (tests.length - i) - 1, value],
    ],
  );
  return [...comparisons, [BPF.return, 0, 0, 0xffff], [BPF.return, 0, 0, 0]];
};

export const senderOf = (frame: Uint8Array): string => macText(frame.subarray(6, 12));
