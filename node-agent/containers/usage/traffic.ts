// Network traffic, from the counters of the links in a network namespace.
import { readFileSync } from "node:fs";
import type { Link, Traffic } from "#net/codec/link.ts";
import { Rtnl } from "#net/kernel/rtnl.ts";
import { FAULT_LINK_PREFIX } from "#net/model/fault-names.ts";
import { LINK_GROUP, MARK } from "#net/model/ifname.ts";
import type { PacketCounters } from "#proto/gen/control.ts";

/** The packets in the queue of an injected fault are counted at their interface. */
const isInternal = (name: string): boolean => name === "lo" || name.startsWith(FAULT_LINK_PREFIX);

/** Adds the traffic of all links in the namespace that `isCounted` selects. The loopback link never counts. */
const trafficOf = (netnsPath: string | null, isCounted: (link: Link) => boolean): Traffic => {
  using rtnl = Rtnl.open(netnsPath);
  const links = rtnl.linkTraffic().filter((link) => !isInternal(link.name) && isCounted(link));
  return {
    receivedBytes: links.reduce((total, link) => total + link.receivedBytes, 0),
    sentBytes: links.reduce((total, link) => total + link.sentBytes, 0),
  };
};

/** What a container has received and sent on all its networks. `netnsPath`: its network namespace. */
export const containerTraffic = (netnsPath: string): Traffic => trafficOf(netnsPath, () => true);

type Interface = { readonly name: string; readonly received: PacketCounters; readonly sent: PacketCounters };

const packetCounters = ([bytes = 0, packets = 0, errors = 0, dropped = 0]: readonly number[]): PacketCounters => ({
  bytes,
  packets,
  errors,
  dropped,
});

/**
 * The counters of the links in the namespace of a running thread, without the loopback link (proc_net(5), /proc/net/dev). Faster
 * than `containerTraffic`, because it opens no netlink socket.
 */
export const threadInterfaces = (thread: number): Interface[] =>
  readFileSync(`/proc/${thread}/net/dev`, "utf8")
    .trim()
    .split("\n")
    // After two lines of headings, each link has 8 counters for receiving and 8 for sending.
    .slice(2)
    .map((line) => {
      const [name = "", ...words] = line.trim().split(/[: ]+/);
      const counters = words.map(Number);
      return { name, received: packetCounters(counters), sent: packetCounters(counters.slice(8)) };
    })
    .filter(({ name }) => !isInternal(name));

/** Adds up the bytes of all interfaces. */
export const totalTraffic = (interfaces: readonly Interface[]): Traffic => ({
  receivedBytes: interfaces.reduce((total, { received }) => total + received.bytes, 0),
  sentBytes: interfaces.reduce((total, { sent }) => total + sent.bytes, 0),
});

/**
 * Whether a link connects the host with others. Packets of containers pass through several links of the host, so only
 * hardware counts. In a host that is a container itself, veths take the place of hardware.
 */
const isUplink = ({ kind, group, alias = "", masterIndex }: Link): boolean => {
  const isOwn = group === LINK_GROUP || alias.startsWith(MARK);
  return !isOwn && (kind === "" || (kind === "veth" && masterIndex === undefined));
};

/** What the host has received and sent. `netnsPath` is null except in tests. */
export const hostTraffic = (netnsPath: string | null = null): Traffic => trafficOf(netnsPath, isUplink);
