// Explains a packet that was last seen when it left a node.

import { shellWord } from "#base/text/shell-word.ts";
import { causesIn, traitsOf } from "#diagnosis/paths/causes/cause.ts";
import { compareSilence, isLinkAlive, refusedOutside } from "#diagnosis/paths/causes/packets/beyond.ts";
import { claimsOf, reaches } from "#diagnosis/paths/causes/packets/control-probes.ts";
import { orDuplicate } from "#diagnosis/paths/causes/packets/duplicates.ts";
import { compareOnLan } from "#diagnosis/paths/causes/packets/lan.ts";
import { bpfProgram, brokenInterface, linkDown, mtu, noCarrier } from "#diagnosis/paths/causes/packets/links.ts";
import { wrongNeighbour } from "#diagnosis/paths/causes/packets/neighbours.ts";
import { blameRoute, overrides, routeText, wrongRoute } from "#diagnosis/paths/causes/packets/routing.ts";
import { foreignTranslation } from "#diagnosis/paths/causes/packets/rules.ts";
import { ttl } from "#diagnosis/paths/causes/packets/ttl.ts";
import { lostInTunnel } from "#diagnosis/paths/causes/packets/tunnel.ts";
import { noWayBack, unanswerableSource } from "#diagnosis/paths/causes/packets/way-back.ts";
import type { Namespace } from "#diagnosis/paths/model/namespace.ts";
import type { PacketTrace } from "#diagnosis/paths/model/packet-trace.ts";
import type { Problem } from "#diagnosis/paths/model/problem.ts";
import type { TracedFlow } from "#diagnosis/paths/model/traced-flow.ts";
import { tunnelWayOf } from "#diagnosis/paths/model/tunnel.ts";
import { familyOf } from "#net/model/cidr.ts";

const declareCause = causesIn("Between the nodes and beyond");

/** Every link carries packets of this size (RFC 791). */
export const LEAST_MTU = 576;

const ICMP_REMEDIES: Readonly<Record<string, string>> = {
  "net-unreachable": "Check the routes of",
  "host-unreachable": "Check that the target is up, and the routes of",
  "ttl-exceeded": "Look for a routing loop at",
  "too-big": "Lower the MTU of the network, or raise that of",
};

const nodesUnreachable = declareCause({
  code: "nodes_unreachable",
  meaning: "The network between two nodes passes neither the packet, nor pings, nor TCP.",
  isObstacle: true,
  mayBeDuplicate: "silent",
});

export const lostBetweenNodes = declareCause({
  code: "lost_between_nodes",
  meaning: "The network between two nodes loses or rejects one kind of traffic, such as VXLAN.",
  isObstacle: true,
  mayBeDuplicate: "answered",
});

export const lossBetweenNodes = declareCause({
  code: "loss_between_nodes",
  meaning: "The network between two nodes loses a share of the packets, or limits their rate.",
  isObstacle: true,
  mayBeDuplicate: "answered",
});

/** A machine that was not traced has answered with an ICMP error or a reset. `note` follows the reason. */
const refusal = async (flow: TracedFlow, trace: PacketTrace, note: string): Promise<Problem | undefined> => {
  const { at, header, target, traffic } = trace.last;
  const fromWire = flow.traces.filter(({ first }) => first.isOnWire && !first.sighting!.outgoing);
  const error = fromWire.map(({ first }) => first.packet.icmpError).find((each) => each && each.meaning !== "redirect");
  const isReset = fromWire.some(({ flags, isAnswer }) => flags.includes("rst") && isAnswer !== trace.isAnswer);
  if (error === undefined && !isReset) return undefined;
  const answer = error
    ? `the ICMP error "${error.meaning.replace("-", " ")}${error.mtu ? `, MTU ${error.mtu}` : ""}"`
    : "a TCP reset";
  const sender = error?.sender ?? header.destination;
  const [isTarget, owner] = [sender === header.destination, at.ownerOf(header.destination)];
  if (isTarget && owner && flow.fullyTraced(owner)) {
    const place = { node: at.place.node, peerNode: owner.place.node };
    const reason = `${trace.text} leaves ${place.node} and never arrives at ${place.peerNode}: something between them rejects it with ${answer}${note}`;
    return lostBetweenNodes({ place, subject: traffic, reason, remedy: `Allow ${traffic} between the nodes` });
  }
  const expired = error?.meaning === "ttl-exceeded" ? await ttl(flow, trace, `at ${sender}`) : undefined;
  if (expired !== undefined) return { ...expired, reason: expired.reason + note };
  const check = isTarget ? "Check that a program listens on the port, and the firewall of" : "Check the firewall of";
  const seen = {
    subject: `${sender} ${target}`,
    reason: `${trace.text} for ${target} leaves ${at.name}, and ${isTarget ? "" : "the router "}${sender} refuses it with ${answer}${note}`,
    remedy: `${ICMP_REMEDIES[error?.meaning ?? ""] ?? check} ${sender}`,
  };
  return error?.meaning === "too-big" ? mtu.report(seen) : refusedOutside(flow, trace, seen);
};

/** What stops a frame at its receiver before a trace can see it. */
const deafReceiver = async (flow: TracedFlow, trace: PacketTrace, owner: Namespace): Promise<Problem | undefined> => {
  const { packet, header, traffic } = trace.last;
  const state = await flow.stateOf(owner, { destination: header.destination });
  const [link, endpoint] = [state?.linkWith(header.destination), owner.endpointWith(header.destination)];
  const broken = endpoint && brokenInterface(endpoint, state, familyOf(header.destination));
  const certain = broken ?? linkDown(link) ?? noCarrier(link) ?? mtu(link, (packet.tunnel ?? packet).bytes);
  const program = bpfProgram(link, trace.text);
  if (certain !== undefined || program === undefined) return certain;
  const reason = `${program.reason}. That program or the network between the nodes drops it, which a trace can't tell apart`;
  return { ...program, reason, remedy: `${program.remedy}. If that does not help, allow ${traffic} between the nodes` };
};

const betweenNodes = async (
  flow: TracedFlow,
  trace: PacketTrace,
  owner: Namespace,
  leaves: string,
): Promise<Problem> => {
  const { at, packet, traffic } = trace.last;
  const place = { node: at.place.node, peerNode: owner.place.node };
  const { node, peerNode } = place;
  const isTraced = flow.fullyTraced(owner) !== undefined;
  const deaf = isTraced ? await deafReceiver(flow, trace, owner) : undefined;
  if (deaf !== undefined) return deaf;
  const lost = `${leaves} ${isTraced ? `and never arrives at ${owner.name}` : `for ${owner.name}, where it could not be traced`}`;
  const { bytes } = packet.tunnel ?? packet;
  const way = tunnelWayOf(trace);
  const broken = way && (await lostInTunnel(flow, way, lost));
  if (broken !== undefined) return broken;
  const address =
    way?.to.tunnel?.address ?? flow.cluster.nodes.find(({ id }) => id === owner.nodeId)?.status?.addr ?? "";
  const someArrive = flow.isPartial || trace.stage !== "open";
  const isReached = someArrive || (await reaches(flow, at, address));
  if (isReached === false) {
    const reason = `${lost}. ${peerNode} (${address}) answers neither pings nor TCP from ${node}`;
    return nodesUnreachable({ place, reason, remedy: `Check the network between the nodes. It must pass ${traffic}` });
  }
  if (!isTraced) {
    const error = flow.traced.nodes.get(owner.nodeId)?.error;
    const remedy = `${error ? `Check the agent of ${peerNode}, run` : "Run"} \`tsctl net doctor\`, and see whether ${traffic} arrives at ${peerNode}`;
    return { reason: error ? `${lost}: ${error}` : lost, remedy };
  }
  if (bytes > LEAST_MTU) {
    const remedy = way
      ? "Lower the MTU of the tunnels with `tsctl cluster update --tunnel-mtu`"
      : "Raise the MTU of the network between the nodes, or lower that of their links";
    return mtu.report({ place, reason: `${lost}. It has ${bytes} bytes there, and small packets arrive`, remedy });
  }
  if (someArrive) {
    const remedy = "Check the links, switches and firewalls between the nodes";
    return lossBetweenNodes({ place, reason: `${lost}, while other packets do`, remedy });
  }
  const remedy =
    trace.some(({ sighting }) => sighting?.linkKind === "macvlan") || owner.kind === "task"
      ? `Let the switch or hypervisor between the nodes pass ${traffic} with the MACs and addresses of containers`
      : `Allow ${traffic} from ${node} to ${peerNode} in the network between them (firewall, security group or hypervisor)`;
  const reason = isReached ? `${lost}, although the nodes reach each other` : lost;
  return lostBetweenNodes({ place, subject: traffic, reason, remedy });
};

const afterLeaving = async (flow: TracedFlow, trace: PacketTrace): Promise<Problem | undefined> => {
  const { at, packet, header, target, sighting } = trace.last;
  const [{ destination }, { link }] = [header, sighting!];
  const [hop, before] = trace.hops().toReversed() as [PacketTrace, PacketTrace?];
  // The frames of a macvlan pass their host without being routed there.
  const isRouted = hop.some(({ hook }) => hook);
  const state = await flow.stateAt(isRouted ? hop : (before ?? hop));
  const route = state?.route;
  const special = route && overrides(route) && (route.origin === "other" || route.rule !== "") ? route : undefined;
  const refused = await refusal(flow, trace, special ? `. It has taken ${routeText(special)}` : "");
  if (refused !== undefined) return refused;
  const leaves = `${trace.text} leaves ${at.name} by ${special ? routeText(special) : link}`;
  const pinned = state?.neighbours.find((entry) => entry.state === "permanent" && entry.link === route?.link);
  const claims = pinned && (await claimsOf(flow, at.host, destination));
  const macs = claims && claims.nextHop === pinned?.address ? claims.nextHopMacs : [];
  const fixed = pinned && !macs.includes(pinned.mac) ? pinned : undefined;
  const entry = fixed && `the MAC ${fixed.mac} of a permanent neighbour (ARP) entry for ${fixed.address}`;
  const owner = at.ownerOf(destination);
  // The MAC of a traced owner was already compared.
  const isUnverified = fixed && macs.length > 0 && !flow.isPartial && !(owner && flow.fullyTraced(owner));
  if (isUnverified && isRouted && (await reaches(flow, at, fixed.address)) === false) {
    const reason = `${leaves} for ${entry}, but ${macs[0]} answers ARP for that address`;
    const remedy = `Run \`ip neigh del ${fixed.address} dev ${shellWord(fixed.link)}\` on ${at.name}, so that the kernel asks for the MAC`;
    return wrongNeighbour.report(at.problem(fixed.address, reason, remedy));
  }
  if (owner !== undefined && owner.nodeId !== at.nodeId) return betweenNodes(flow, trace, owner, leaves);
  const via = route?.gateway && !special ? ` via ${route.gateway}` : "";
  const seen = {
    reason: `${leaves} for ${target}${via}, and nothing comes back${entry ? `. It goes to ${entry}` : ""}`,
    remedy: `Check ${fixed ? "that entry, " : ""}${special ? "that route, " : ""}${destination} and the firewalls on the way to it`,
  };
  const comparing = [
    unanswerableSource(flow, trace),
    noWayBack(flow, trace),
    compareSilence(flow, trace, seen),
  ] as const;
  const [source, wayBack, compared] = await Promise.all(comparing);
  // Tunnels have no neighbours. One that carries a variant of the request works.
  const tunnel = route && overrides(route) && state.link(link)?.noArp ? state.link(link) : undefined;
  if (!tunnel || traitsOf(compared).mayBeDuplicate === "answered" || (await isLinkAlive(flow, trace)))
    return source ?? wayBack ?? compared;
  const isDatagram = packet.protocol === "udp";
  if (!special) return source ?? wayBack ?? (isDatagram ? seen : compareOnLan(flow, tunnel, destination, seen));
  // A dead target looks like a dead tunnel, unless it answers on another way.
  const effect = `sends packets for ${destination} into the tunnel ${link}, from which nothing returns`;
  if (compared.code !== undefined) return source ?? wrongRoute(blameRoute(at, special, destination, effect));
  const remedy = isDatagram
    ? "Ask for a TCP port to see whether the tunnel works"
    : `Check that the tunnel ${link} works, that this route is intended, and that ${destination} is up`;
  return source ?? { reason: seen.reason, remedy };
};

export const onWire = async (flow: TracedFlow, trace: PacketTrace): Promise<Problem | undefined> =>
  trace.hasLeft ? orDuplicate(flow, trace, await afterLeaving(flow, trace)) : undefined;

export const routingLoop = causesIn("Routing")({
  code: "routing_loop",
  meaning: "The packet goes in circles, for example because a router sends it back.",
});

/** The packet has left a node and was seen again, but on the same node, or with another port or VNI. */
export const changedOnWire = (_flow: TracedFlow, trace: PacketTrace): Problem | undefined => {
  const crossings = trace.filter(({ isOnWire, sighting }) => isOnWire && !sighting!.otherHost);
  const [sent, arrived] = [crossings.findLast(({ sighting }) => sighting!.outgoing), crossings.at(-1)];
  if (sent === undefined || arrived === undefined || arrived === sent) return undefined;
  const [node, peerNode, { destination }] = [sent.at.place.node, arrived.at.place.node, sent.header];
  if (node === peerNode) {
    if (destination !== arrived.header.destination || arrived.packet.ttl >= sent.packet.ttl) return undefined;
    const reason = `${trace.text} for ${destination} leaves ${node} by ${sent.sighting!.link}, and the router with the MAC ${arrived.packet.sourceMac} sends it back`;
    return routingLoop(
      sent.at.host.problem(destination, reason, `Correct the route to ${destination} on that router, or on ${node}`),
    );
  }
  const [was, is] = [sent, arrived].map(({ packet, traffic }) => `${traffic} and VNI ${packet.tunnel?.vni}`);
  if (sent.packet.tunnel?.kind !== "vxlan" || arrived.packet.tunnel === undefined || was === is) return undefined;
  const reason = `the VXLAN packet leaves ${node} with ${was}, and arrives at ${peerNode} with ${is}`;
  const remedy = "Find what rewrites it in the network between the nodes";
  return foreignTranslation.report({ place: { node, peerNode }, reason, remedy });
};
