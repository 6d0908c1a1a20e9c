// The filters of the tunnel's link and of the VXLAN devices behind it (docs/design/tunnels.md). Unlike rules of nftables, they outlast a flush.

import { withFd } from "#base/linux/descriptors.ts";
import { addressBytes } from "#net/codec/address.ts";
import {
  assemble,
  call,
  compute,
  exit,
  fromNetwork16,
  jump,
  jumpIf,
  type Line,
  label,
  load,
  move,
  type Operand,
  store,
} from "#net/codec/bpf.ts";
import { PROTOCOLS } from "#net/codec/packet.ts";
import type { Hook } from "#net/codec/tc.ts";
import { familyOf, splitPrefix } from "#net/model/cidr.ts";
import { overlayPorts } from "#net/model/encryption.ts";
import { TUNNEL_LINK } from "#net/model/ifname.ts";
import { parseTunnelFilters, TUNNEL_PRIORITY, type TunnelFilters } from "#net/model/wireguard.ts";
import { LICENSE, loadPacketProgram, SCHED_CLS } from "./bpf.ts";

/** In struct __sk_buff. */
const OFFSET = { packetType: 4, priority: 32, inputLink: 36, link: 40 } as const;
const HELPER = { loadBytes: 26, changeType: 32 } as const;
const TC_ACT = { UNSPEC: -1, SHOT: 2 } as const;
const PACKET_TYPE = { host: 0, broadcast: 1 } as const;
/** Where the IP header and the one after it are copied to. */
const STACK = { ip: -40, next: -48 } as const;
const IPV6_FRAGMENT = 44;

type TunnelFilter = { readonly hook: Hook; readonly lines: readonly Line[] };

const DROP: readonly Line[] = [move("r0", TC_ACT.SHOT), exit];

const REQUIRE_PRIORITY: readonly Line[] = [
  load("u32", "r2", "r1", OFFSET.priority),
  jumpIf("r2", "==", TUNNEL_PRIORITY, "pass"),
  ...DROP,
];

/** Copies bytes of the packet in r6 to the stack. */
const read = (to: number, offset: Operand, bytes: number): Line[] => [
  ...[move("r1", "r6"), move("r2", offset), move("r3", "r10"), compute("r3", "+", to), move("r4", bytes)],
  call(HELPER.loadBytes),
  jumpIf("r0", "!=", 0, "drop"),
];

/** `parse` leaves the protocol in r7, the position of its header in r8, and the offset of a fragment in r9 (RFC 791, RFC 8200). */
const HEADERS = {
  4: {
    destination: 16,
    icmp: PROTOCOLS.icmp,
    parse: [
      ...read(STACK.ip, 0, 20),
      load("u8", "r7", "r10", STACK.ip + 9),
      ...[load("u8", "r8", "r10", STACK.ip), compute("r8", "&", 0xf), compute("r8", "<<", 2)],
      ...[load("u16", "r9", "r10", STACK.ip + 6), fromNetwork16("r9"), compute("r9", "&", 0x1fff)],
    ],
  },
  6: {
    destination: 24,
    icmp: PROTOCOLS.icmp6,
    parse: [
      ...read(STACK.ip, 0, 40),
      ...[load("u8", "r7", "r10", STACK.ip + 6), move("r8", 40), move("r9", 0)],
      jumpIf("r7", "!=", IPV6_FRAGMENT, "parsed"),
      ...read(STACK.next, 40, 8),
      ...[load("u8", "r7", "r10", STACK.next), move("r8", 48)],
      ...[load("u16", "r9", "r10", STACK.next + 2), fromNetwork16("r9"), compute("r9", "&", 0xfff8)],
      label("parsed"),
    ],
  },
} as const;

/** Jumps unless the address on the stack is in the subnet. */
const requireSubnet = (at: number, subnet: string, otherwise: string): Line[] => {
  const { address, length } = splitPrefix(subnet);
  return [...addressBytes(address).subarray(0, Math.ceil(length / 8))].flatMap((byte, i) => {
    const mask = (0xff00 >> Math.min(8, length - 8 * i)) & 0xff;
    return [load("u8", "r1", "r10", at + i), compute("r1", "&", mask), jumpIf("r1", "!=", byte & mask, otherwise)];
  });
};

/**
 * Passes overlay packets and ICMP within the subnet. TCP and other destinations need the host's rules, so these packets get the
 * type "broadcast": the kernel neither forwards that nor gives it to TCP, until a rule has restored the type. The rest is dropped.
 */
const fromTunnel = (filters: TunnelFilters): TunnelFilter => {
  const { subnet, dataPathPort } = parseTunnelFilters(filters);
  const family = familyOf(subnet);
  const { parse, destination, icmp } = HEADERS[family];
  const lines = [
    ...[move("r6", "r1"), move("r2", TUNNEL_PRIORITY), store("u32", "r6", OFFSET.priority, "r2")],
    ...parse,
    ...[load("u8", "r1", "r10", STACK.ip), compute("r1", ">>", 4), jumpIf("r1", "!=", family, "drop")],
    jumpIf("r7", "==", PROTOCOLS.tcp, "needs rules"),
    ...[PROTOCOLS.esp, icmp].map((protocol) => jumpIf("r7", "==", protocol, "own traffic")),
    jumpIf("r7", "!=", PROTOCOLS.udp, "drop"),
    // Only the first fragment has the port, and the others are useless without it.
    jumpIf("r9", "!=", 0, "own traffic"),
    ...read(STACK.next, "r8", 4),
    ...[load("u16", "r1", "r10", STACK.next + 2), fromNetwork16("r1")],
    ...overlayPorts(dataPathPort).map((port) => jumpIf("r1", "==", port, "own traffic")),
    ...[label("drop"), ...DROP],
    label("own traffic"),
    ...requireSubnet(STACK.ip + destination, subnet, "needs rules"),
    jump("pass"),
    ...[label("needs rules"), move("r1", "r6"), move("r2", PACKET_TYPE.broadcast), call(HELPER.changeType)],
  ];
  return { hook: "ingress", lines };
};

/** Passes what the host sends or relays, and what its rules have checked. */
const INTO_TUNNEL: TunnelFilter = {
  hook: "egress",
  lines: [
    load("u32", "r2", "r1", OFFSET.inputLink),
    jumpIf("r2", "==", 0, "pass"),
    load("u32", "r3", "r1", OFFSET.link),
    jumpIf("r2", "==", "r3", "pass"),
    ...REQUIRE_PRIORITY,
  ],
};

/** The device's own answers to neighbour requests have the type "host". Other frames would need its random MAC for that. */
const INTO_OVERLAY: TunnelFilter = {
  hook: "ingress",
  lines: [
    load("u32", "r2", "r1", OFFSET.packetType),
    jumpIf("r2", "==", PACKET_TYPE.host, "pass"),
    ...REQUIRE_PRIORITY,
  ],
};

export const tunnelHooksOf = (link: string): readonly Hook[] =>
  link === TUNNEL_LINK ? ["ingress", "egress"] : ["ingress"];

export const tunnelFiltersOf = (link: string, filters: TunnelFilters): readonly TunnelFilter[] =>
  link === TUNNEL_LINK ? [fromTunnel(filters), INTO_TUNNEL] : [INTO_OVERLAY];

export const withTunnelProgram = (lines: readonly Line[], use: (fd: number) => void): void => {
  const code = assemble([...lines, label("pass"), move("r0", TC_ACT.UNSPEC), exit]);
  withFd(loadPacketProgram(code, SCHED_CLS, LICENSE, "tswarm_tunnel"), use);
};
