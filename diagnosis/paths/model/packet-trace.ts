// Sorts the observations of a flow into one trace for each packet, in the order of its way through the cluster.

import { socketText } from "#base/text/host-port.ts";
import type { ClusterView } from "#diagnosis/paths/model/cluster-view.ts";
import { type Namespace, namespaceOf } from "#diagnosis/paths/model/namespace.ts";
import { HOST_END_PREFIX, isOurHostName, TUNNEL_LINK } from "#net/model/ifname.ts";
import { OUTSIDE_TABLE_PREFIX } from "#net/model/outside-table.ts";
import type { HookPassage, KernelDrop, LinkSighting, Observation, RuleMatch, TracedPacket } from "#proto/gen/trace.ts";

/** An observation. It has one of the optional fields. */
export type PacketEvent = {
  readonly at: Namespace;
  readonly packet: TracedPacket;
  /** The header by which the packet is routed at this point: that of its tunnel, if it is in one. */
  readonly header: ReturnType<typeof headerOf>;
  /** The destination of that header, with its port. */
  readonly target: string;
  /** What a firewall must allow for the packet, such as "UDP port 4789". */
  readonly traffic: string;
  /** It is on a link of a host that does not lead to containers, or in the VPN of a container. */
  readonly isOnWire: boolean;
  readonly sighting?: LinkSighting;
  readonly hook?: HookPassage;
  readonly rule?: RuleMatch;
  readonly drop?: KernelDrop;
};

export type Events = readonly PacketEvent[];

/** What a packet does in the dialogue. `open` includes the answer to that, and all of UDP and ICMP. */
const STAGES = ["open", "acknowledge", "data", "close"] as const;

/** The events of one packet. Never empty. */
export type PacketTrace = Events & {
  readonly first: PacketEvent;
  /** The last link or hook that the packet has reached. */
  readonly last: PacketEvent;
  /** The events from `last` on. Earlier drops were those of copies, or of an attempt that was repeated. */
  readonly tail: Events;
  /** The rule that has dropped, rejected or queued it in the end. */
  readonly verdict: PacketEvent | undefined;
  readonly drop: KernelDrop | undefined;
  readonly isAnswer: boolean;
  readonly stage: (typeof STAGES)[number];
  readonly flags: readonly string[];
  /** It was last seen leaving its node. */
  readonly hasLeft: boolean;
  /** tswarm has kept its own probe from leaving the node. A real client's packet would have gone on. */
  readonly isHeldBack: boolean;
  /** Such as "the request", or "the answer (in VXLAN, UDP port 4789)". */
  readonly text: string;
  /** Its parts in one namespace each. */
  hops(): PacketTrace[];
};

const headerOf = ({ tunnel, source, destination, protocol, sourcePort, destinationPort }: TracedPacket) => {
  if (tunnel === undefined) {
    const ports = protocol === "icmp" ? { sourcePort: 0, port: 0 } : { sourcePort, port: destinationPort };
    return { source, destination, protocol, ...ports };
  }
  const outer = { source: tunnel.source, destination: tunnel.destination };
  return { ...outer, protocol: tunnel.destinationPort ? "udp" : "esp", sourcePort: 0, port: tunnel.destinationPort };
};

const trafficOf = (packet: TracedPacket): string => {
  const { protocol, port, sourcePort } = headerOf(packet);
  if (protocol === "esp") return "ESP (IP protocol 50)";
  if (protocol === "icmp") return "ICMP";
  return `${protocol.toUpperCase()} ${packet.isAnswer && !packet.tunnel ? `from port ${sourcePort}` : `port ${port}`}`;
};

const isWire = (at: Namespace, { link, linkKind }: LinkSighting): boolean => {
  if (at.kind !== "host") return ["tun", "wireguard"].includes(linkKind);
  if (link === TUNNEL_LINK) return true;
  return link !== "lo" && !isOurHostName(link) && at.networkBehind(link) === undefined;
};

const stageOf = ({ protocol, payloadBytes, tcpFlags }: TracedPacket): PacketTrace["stage"] => {
  if (protocol !== "tcp" || tcpFlags.includes("syn")) return "open";
  if (payloadBytes > 0) return "data";
  return tcpFlags.includes("rst") || tcpFlags.includes("fin") ? "close" : "acknowledge";
};

const textOf = ({ isAnswer, bytes, tunnel }: TracedPacket, stage: PacketTrace["stage"]): string => {
  const sender = isAnswer ? "server" : "client";
  const text = {
    open: isAnswer ? "the answer" : "the request",
    acknowledge: `the ${sender}'s acknowledgement`,
    data: `the ${sender}'s data packet of ${bytes} bytes`,
    close: `the ${sender}'s reset`,
  }[stage];
  if (tunnel === undefined) return text;
  return `${text} (in ${tunnel.kind.toUpperCase()}${tunnel.destinationPort ? `, UDP port ${tunnel.destinationPort}` : ""})`;
};

export const isVerdict = ({ rule }: PacketEvent): boolean => ["drop", "reject", "queue"].includes(rule?.action ?? "");

const splitBefore = (all: Events, begins: (event: PacketEvent, part: Events) => boolean): Events[] => {
  const parts: PacketEvent[][] = [];
  for (const event of all) {
    const part = parts.at(-1);
    if (part === undefined || begins(event, part)) parts.push([event]);
    else part.push(event);
  }
  return parts;
};

export const hopsOf = (events: Events): PacketTrace[] =>
  splitBefore(events, ({ at }, [first]) => at !== first!.at).map(traceOf);

const traceOf = (events: Events): PacketTrace => {
  const first = events[0]!;
  const last = events.findLast(({ sighting, hook }) => sighting ?? hook) ?? events.at(-1)!;
  const tail = events.slice(events.indexOf(last));
  const [verdict, stage] = [tail.find(isVerdict), stageOf(first.packet)];
  return Object.assign([...events], {
    ...{ first, last, tail, verdict, stage, isAnswer: first.packet.isAnswer, flags: first.packet.tcpFlags },
    drop: tail.find(({ drop }) => drop)?.drop,
    hasLeft: last.isOnWire && last.sighting!.outgoing,
    isHeldBack: verdict?.rule?.table.startsWith(OUTSIDE_TABLE_PREFIX) ?? false,
    text: textOf(last.packet, stage),
    hops: () => hopsOf(events),
  });
};

const identityOf = ({ packet }: PacketEvent): string =>
  [
    packet.isAnswer,
    stageOf(packet),
    packet.tcpFlags.includes("rst"),
    packet.sequence,
    packet.icmpError?.meaning,
  ].join();

/** A retransmission adds only what did not happen to the first attempt. */
const withoutRepetitions = (all: Events): Events => {
  const signatureOf = ({ at, sighting, hook, rule, drop, packet }: PacketEvent): string =>
    JSON.stringify([
      at.id,
      sighting,
      hook,
      rule,
      drop,
      packet.source,
      packet.destination,
      packet.ttl,
      packet.tunnel?.kind,
    ]);
  return [...Map.groupBy(all, signatureOf).values()].map(([first]) => first!);
};

/** Switches and bridges flood frames to machines for which they are not meant. */
const isFloodedCopy = (hop: PacketTrace): boolean => {
  const { at, header, sighting, isOnWire } = hop.first;
  if (!sighting?.otherHost || hop.slice(1).some(({ drop }) => drop === undefined)) return false;
  return (at.kind === "task" || isOnWire) && at !== at.ownerOf(header.destination);
};

/** A queue is no verdict if the packet goes on: its program has accepted it, or it has the flag `bypass`. */
const withoutPassedQueues = (hop: Events): Events =>
  hop.filter(({ rule }, i) => rule?.action !== "queue" || hop.slice(i + 1).every(({ drop }) => drop));

/** The clocks of nodes differ. So the parts on different nodes are ordered by how the packet came there, and by its TTL. */
const inOrder = (all: Events): Events => {
  const comesIn = ({ sighting }: PacketEvent): boolean => sighting?.outgoing === false;
  const parts = [...Map.groupBy(all, ({ at }) => at.nodeId).values()].flatMap((ofNode) =>
    splitBefore(withoutRepetitions(ofNode), (event, part) => comesIn(event) && event.isOnWire && traceOf(part).hasLeft),
  );
  parts.sort(([a], [b]) => Number(comesIn(a!)) - Number(comesIn(b!)) || b!.packet.ttl - a!.packet.ttl);
  return parts.flatMap(hopsOf).flatMap((hop) => (isFloodedCopy(hop) ? [] : withoutPassedQueues(hop)));
};

/** A reason is the name of a constant of the kernel (include/net/dropreason-core.h), not a text. */
export const hasReason = ({ reason: constant }: KernelDrop, names: RegExp): boolean => names.test(constant);

export const isSpecified = ({ reason }: KernelDrop): boolean => reason !== "" && reason !== "NOT_SPECIFIED";

/** Whether a rule of nftables has dropped the packet. Conntrack and iptables-legacy give the same reason. */
export const isByRule = (drop: KernelDrop | undefined): boolean => drop?.function === "nft_do_chain";

/** Duplicates, and what a socket still has when it is closed. */
const HARMLESS =
  /^(SOCKET_CLOSE|QUEUE_PURGE|PACKET_SOCK_ERROR|DUP_FRAG|TCP_(OLD_\w+|TOO_OLD_ACK|OFOMERGE|CLOSE|RESET|ABORT_ON_DATA))$/;
const FREES_COPIES = /^(t?packet_|raw(v6)?_|ping_rcv|skb_queue_purge|sk_stream_kill_queues|inet_sock_destruct)/;

/** What a container with an egress limit sends takes a detour through such a link. */
export const isQueueLink = (name: string): boolean => name.startsWith(`${HOST_END_PREFIX}-`);

/** In the order of the dialogue: by stage, and requests before their answers. */
export const tracesOf = (cluster: ClusterView, observations: readonly Observation[]): PacketTrace[] => {
  const all = observations.flatMap(({ nodeId, place, packet, event }): PacketEvent[] => {
    if (packet === undefined || event === undefined) return [];
    if (event.$case === "drop" && (hasReason(event.value, HARMLESS) || FREES_COPIES.test(event.value.function)))
      return [];
    if (event.$case === "sighting" && isQueueLink(event.value.link)) return [];
    const [at, header] = [namespaceOf(cluster, nodeId, place), headerOf(packet)];
    const words = { target: socketText(header.destination, header.port), traffic: trafficOf(packet) };
    const isOnWire = event.$case === "sighting" && isWire(at, event.value);
    return [{ at, packet, header, ...words, isOnWire, [event.$case]: event.value }];
  });
  return [...Map.groupBy(all, identityOf).values()]
    .map(inOrder)
    .filter((events) => events.length > 0)
    .map(traceOf)
    .sort((a, b) => STAGES.indexOf(a.stage) - STAGES.indexOf(b.stage) || Number(a.isAnswer) - Number(b.isAnswer));
};
