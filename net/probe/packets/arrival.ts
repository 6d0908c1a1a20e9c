// Lets a packet arrive at a host as if a client outside had sent it. That client has asked for nothing, so a table of
// nftables holds back every answer, behind all other rules.

import { randomInt } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { fieldError, TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import type { Link } from "#net/codec/link.ts";
import {
  FLAGS,
  type Flow,
  ipFrame,
  ipHeaderBytes,
  PROBE_MAC,
  PROTOCOLS,
  tcpSegment,
  udpDatagram,
} from "#net/codec/packet.ts";
import { receiveFrame } from "#net/kernel/bpf.ts";
import { withNetns } from "#net/kernel/netns.ts";
import { Rtnl } from "#net/kernel/rtnl.ts";
import { unlessErrno } from "#net/kernel/unless-errno.ts";
import { canonicalAddress, familyOf, splitPrefix } from "#net/model/cidr.ts";
import { ZERO_MAC } from "#net/model/host-state.ts";
import { LINK_GROUP } from "#net/model/ifname.ts";
import { FAR_AWAY, SPREAD_MS, strangerIn } from "#net/model/outside-client.ts";
import { OUTSIDE_TABLE_PREFIX } from "#net/model/outside-table.ts";
import { questionFor } from "#net/probe/question.ts";

/** Longer than a server repeats its answer to a SYN, and than conntrack translates answers to one datagram. */
const HOLD_S = 70;
const LAST_PRIORITY = 2_147_483_646;
const HOP_LIMIT = 56;

/** `link` is undefined if the host does not have the address. */
export type Entry = { readonly source: string; readonly link: Link | undefined; readonly noDefaultRoute: boolean };

/** Where packets for `address` enter the host. Chooses a source if `wanted` is empty. */
export const entryFor = (netnsPath: string | null, address: string, wanted: string): Entry => {
  using rtnl = Rtnl.open(netnsPath);
  // The kernel has several errors for an address without a route.
  const linkTo = (remote: string): number | undefined => unlessErrno(() => rtnl.routeGet(remote))?.linkIndex;
  const addresses = rtnl.addrDump({ withFloating: true });
  const own = addresses.find(({ cidr }) => splitPrefix(cidr).address === canonicalAddress(address));
  const farAway = FAR_AWAY[familyOf(address) === 4 ? 0 : 1];
  const noDefaultRoute = wanted === "" && linkTo(farAway) === undefined;
  // A floating address has no subnet, but its link has one.
  const beside = addresses.filter(
    ({ linkIndex, family, scope }) => linkIndex === own?.linkIndex && family === own.family && scope !== "link",
  );
  const taken = addresses.map(({ cidr }) => splitPrefix(cidr).address);
  const neighbour = noDefaultRoute && own && [own, ...beside].map(({ cidr }) => strangerIn(cidr, taken)).find(Boolean);
  const source = canonicalAddress(wanted || neighbour || farAway);
  const links = rtnl.linkDump();
  const holder = links.find(({ index }) => index === own?.linkIndex);
  // Routers lead to the addresses of such links.
  const isInner = holder?.name === "lo" || holder?.kind === "dummy";
  const index = isInner ? linkTo(source) : holder?.index;
  return { source, link: links.find((link) => link.index === index), noDefaultRoute };
};

export type Host = {
  readonly netnsPath: string | null;
  readonly tables: { runNft(netnsPath: string | null, commands: string): Promise<void> };
  readonly logger: Logger;
};

/** Tells a probe from the connections of a real client with its address and port. All nodes compute the same. */
const sequenceOf = ({ sourcePort }: Flow): number => sourcePort * 2 ** 15;

/** Drops the answers to one client for `HOLD_S`. The kernel ends that itself if this process does not remove the table. */
export const holdBackAnswers = async (
  { netnsPath, tables, logger }: Host,
  flows: readonly Flow[],
  isUdp: boolean,
): Promise<void> => {
  const { source, sourcePort } = flows[0]!;
  // No set, because nft lists one of conntrack's ports in a form that it can't read again.
  const ports = flows.length === 1 ? sourcePort : `${sourcePort}-${flows.at(-1)!.sourcePort}`;
  const table = `table inet ${OUTSIDE_TABLE_PREFIX}${randomInt(2 ** 32)}`;
  const family = familyOf(source);
  const [ip, errors] = family === 4 ? ["ip", "icmp type != { 0, 8 }"] : ["ip6", "icmpv6 type 1-4"];
  // An ICMP error repeats the packet behind 8 bytes of its own.
  // The last rule keeps the probe itself from being forwarded to another machine.
  const quoted = (at: number, bits: number): string => `@th,${(8 + ipHeaderBytes(source) + at) * 8},${bits}`;
  const protocol = `meta l4proto ${isUdp ? PROTOCOLS.udp : PROTOCOLS.tcp}`;
  const numbers = flows.map(sequenceOf).flatMap((sequence) => [sequence, sequence + 1]);
  const ofProbe = (field: string): string => (isUdp ? "" : `${field} { ${numbers.join(", ")} }`);
  const request = isUdp ? `ct original proto-src ${ports}` : ofProbe("tcp sequence");
  await tables.runNft(
    netnsPath,
    `${table} {
      set client { type ipv${family}_addr; flags timeout; elements = { ${source} timeout ${HOLD_S}s }; }
      chain answers {
        type filter hook postrouting priority ${LAST_PRIORITY};
        ${ip} daddr @client ${protocol} th dport ${ports} ${ofProbe("tcp ackseq")} drop
        ${ip} daddr @client ${errors} ${quoted(0, 16)} ${ports} ${ofProbe(quoted(4, 32))} drop
        ${protocol} ${request} ct original ${ip} saddr @client ct direction original oifgroup != ${LINK_GROUP} drop
      }
    }`,
  );
  const onFailure = (error: unknown): void => {
    const { code, message } = TswarmError.from(error);
    // A flush of all rules may have removed it.
    if (code !== "not_found") logger.warn("failed to remove the table of a probe", { table, error: message });
  };
  setTimeout(() => tables.runNft(netnsPath, `delete ${table}`).catch(onFailure), HOLD_S * 1_000).unref();
};

/** Sends a SYN or a datagram of each flow, and waits. A reset then ends the connection that the server has offered. */
export const arrive = async (
  host: Host,
  link: Link,
  flows: readonly Flow[],
  isUdp: boolean,
  waitMs: number,
): Promise<void> => {
  if (!link.up) throw fieldError("conflict", "target", `the link ${link.name} is down`, "Set it up");
  // Tunnels have no MAC.
  const options = { fromMac: PROBE_MAC, toMac: link.address ?? ZERO_MAC, hopLimit: HOP_LIMIT };
  const protocol = isUdp ? PROTOCOLS.udp : PROTOCOLS.tcp;
  const receive = (flow: Flow, payload: Uint8Array): void =>
    withNetns(host.netnsPath, () => receiveFrame(link.index, ipFrame(flow, protocol, payload, options)));
  await holdBackAnswers(host, flows, isUdp);
  for (const flow of flows) {
    const syn = { flags: FLAGS.syn, sequence: sequenceOf(flow), mss: 1_440 };
    receive(flow, isUdp ? udpDatagram(flow, questionFor(flow.port)) : tcpSegment(flow, syn));
    if (flows.length > 1) await sleep(SPREAD_MS / flows.length);
  }
  await sleep(waitMs);
  if (isUdp) return;
  for (const flow of flows) receive(flow, tcpSegment(flow, { flags: FLAGS.rst, sequence: sequenceOf(flow) + 1 }));
};
