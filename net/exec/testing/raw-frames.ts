// For tests: Ethernet frames as a hostile container makes them, with any sender.

import { closeFd } from "#base/linux/descriptors.ts";
import { call, libc } from "#base/linux/glibc.ts";
import { SOCK_RAW } from "#base/linux/sockets.ts";
import { addressBytes, macBytes } from "#net/codec/address.ts";
import { withNetns } from "#net/kernel/netns.ts";
import { Rtnl } from "#net/kernel/rtnl.ts";

const AF_PACKET = 17;
const ETH_P = { IPV4: 0x0800, ARP: 0x0806, IPV6: 0x86dd } as const;
const PROTOCOL = { UDP: 17, ICMPV6: 58 } as const;

const u16 = (value: number): number[] => [value >>> 8, value & 0xff];
const u24 = (value: number): number[] => [value >>> 16, ...u16(value & 0xffff)];

/** RFC 1071. */
const checksum = (bytes: readonly number[]): number => {
  let sum = 0;
  for (let i = 0; i < bytes.length; i += 2) sum += (bytes[i]! << 8) | (bytes[i + 1] ?? 0);
  while (sum > 0xffff) sum = (sum & 0xffff) + (sum >>> 16);
  return ~sum & 0xffff;
};

type Ends = {
  readonly fromMac: string;
  readonly toMac: string;
  readonly from: string;
  readonly to: string;
};

const ethernet = ({ fromMac, toMac }: Ends, type: number, payload: readonly number[]): Uint8Array =>
  Uint8Array.from([...macBytes(toMac), ...macBytes(fromMac), ...u16(type), ...payload]);

/** A datagram to a UDP port, in either family. */
export const udpFrame = (ends: Ends, port: number, content: string | Uint8Array): Uint8Array => {
  const data = typeof content === "string" ? [...new TextEncoder().encode(content)] : [...content];
  const [source, destination] = [[...addressBytes(ends.from)], [...addressBytes(ends.to)]];
  const length = u16(8 + data.length);
  const head = [...u16(9), ...u16(port), ...length];
  const pseudo = [...source, ...destination, 0, PROTOCOL.UDP, ...length];
  const udp = [...head, ...u16(checksum([...pseudo, ...head, 0, 0, ...data])), ...data];
  if (source.length === 16)
    return ethernet(ends, ETH_P.IPV6, [0x60, 0, 0, 0, ...length, PROTOCOL.UDP, 64, ...source, ...destination, ...udp]);
  const ip = [0x45, 0, ...u16(20 + udp.length), 0, 0, 0, 0, 64, PROTOCOL.UDP];
  const sum = u16(checksum([...ip, 0, 0, ...source, ...destination]));
  return ethernet(ends, ETH_P.IPV4, [...ip, ...sum, ...source, ...destination, ...udp]);
};

/** An answer that nobody asked for: `from` is at `fromMac`. */
export const arpAnswer = (ends: Ends): Uint8Array =>
  ethernet(ends, ETH_P.ARP, [
    ...[0, 1, 8, 0, 6, 4, 0, 2, ...macBytes(ends.fromMac), ...addressBytes(ends.from)],
    ...[...macBytes(ends.toMac), ...addressBytes(ends.to)],
  ]);

const icmpv6 = (ends: Ends, type: number, rest: readonly number[]): Uint8Array => {
  const [source, destination] = [[...addressBytes(ends.from)], [...addressBytes(ends.to)]];
  const length = u16(4 + rest.length);
  const sum = checksum([...source, ...destination, 0, PROTOCOL.ICMPV6, ...length, type, 0, 0, 0, ...rest]);
  const ip = [0x60, 0, 0, 0, ...length, PROTOCOL.ICMPV6, 255, ...source, ...destination];
  return ethernet(ends, ETH_P.IPV6, [...ip, type, 0, ...u16(sum), ...rest]);
};

/** The same in IPv6 (RFC 4861 §4.4): overrides what is known of `target`. */
export const neighbourAdvertisement = (ends: Ends, target: string): Uint8Array =>
  icmpv6(ends, 136, [0x60, 0, 0, 0, ...addressBytes(target), 2, 1, ...macBytes(ends.fromMac)]);

/** RFC 4861 §4.2: `from` is a default router for half an hour. */
export const routerAdvertisement = (ends: Ends): Uint8Array =>
  icmpv6(ends, 134, [64, 0, ...u16(1800), 0, 0, 0, 0, 0, 0, 0, 0]);

/** What a VXLAN packet carries after its UDP header (RFC 7348 §5). */
export const vxlanPayload = (vni: number, frame: Uint8Array): Uint8Array =>
  Uint8Array.from([8, 0, 0, 0, ...u24(vni), 0, ...frame]);

/** Sends a frame as it is by an interface of the namespace at `netnsPath`. */
export const sendFrame = (netnsPath: string, ifname: string, frame: Uint8Array): void => {
  const rtnl = Rtnl.open(netnsPath);
  const index = rtnl.linkIndex(ifname);
  rtnl.close();
  withNetns(netnsPath, () => {
    const fd = call("open a packet socket", libc.socket(AF_PACKET, SOCK_RAW, 0));
    // struct sockaddr_ll
    const address = new DataView(new ArrayBuffer(20));
    address.setUint16(0, AF_PACKET, true);
    address.setInt32(4, index, true);
    call("bind a packet socket", libc.bind(fd, new Uint8Array(address.buffer), 20));
    call("send a frame", libc.send(fd, frame, frame.length, 0));
    closeFd(fd);
  });
};

/** The frames in a file of tcpdump: a header of 24 bytes, and one of 16 before each frame with its length at 8. */
export const capturedFrames = (capture: Buffer): Buffer[] => {
  const frames: Buffer[] = [];
  for (let at = 24; at + 16 <= capture.length;) {
    const end = at + 16 + capture.readUInt32LE(at + 8);
    // The last one may be incomplete.
    if (end <= capture.length) frames.push(capture.subarray(at + 16, end));
    at = end;
  }
  return frames;
};
