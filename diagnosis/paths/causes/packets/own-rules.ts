// Names the setting behind a rule of tswarm that has dropped a packet. Rules are recognised by their chains (net/plan/nat).

import { causesIn } from "#diagnosis/paths/causes/cause.ts";
import { untracked } from "#diagnosis/paths/causes/packets/conntrack.ts";
import { bandwidthLimit, iccDisabled } from "#diagnosis/paths/causes/packets/links.ts";
import { internalNetwork, notForwarding, wrongRoute } from "#diagnosis/paths/causes/packets/routing.ts";
import { firewallRule, foreignRule, foreignSource } from "#diagnosis/paths/causes/packets/rules.ts";
import { REPAIR } from "#diagnosis/paths/model/kernel-state.ts";
import { hasAddress } from "#diagnosis/paths/model/namespace.ts";
import { isQueueLink, type PacketEvent, type PacketTrace } from "#diagnosis/paths/model/packet-trace.ts";
import type { Problem } from "#diagnosis/paths/model/problem.ts";
import { blameRule, ruleText } from "#diagnosis/paths/model/rule-text.ts";
import type { TracedFlow } from "#diagnosis/paths/model/traced-flow.ts";
import { contains, isLoopback } from "#net/model/cidr.ts";
import { overlayPorts } from "#net/model/encryption.ts";
import { FAULT_LINK_PREFIX, FAULT_TABLE, faultIdsIn } from "#net/model/fault-names.ts";
import type { RuleMatch } from "#proto/gen/trace.ts";
import { objectName } from "#proto/model/object-names.ts";

const declareCause = causesIn("Firewalls and address translation");

/** The event of the rule. */
type Dropped = PacketEvent & { readonly rule: RuleMatch; readonly flow: TracedFlow; readonly trace: PacketTrace };

const because = ({ at, rule, trace }: Dropped, why: string, remedy: string): Problem =>
  at.problem(rule.chain, `tswarm drops ${trace.text} ${at.where}: ${why}`, remedy);

const wrongSender = declareCause({
  code: "wrong_sender",
  meaning: "A container sends from a MAC or address that is not its own.",
  find({ packet, trace }: Dropped) {
    const at = trace.findLast((event) => event.at.kind === "task")?.at;
    const own = at?.endpoints.find(({ attachment }) => attachment.mac === packet.sourceMac)?.attachment;
    if (at === undefined || (own !== undefined && hasAddress(own, packet.source))) return undefined;
    const [kind, value] =
      own === undefined && packet.sourceMac ? ["MAC", packet.sourceMac] : ["address", packet.source];
    return at.problem(
      value,
      `${at.name} sends ${trace.text} from the ${kind} ${value}, which tswarm has not given to that interface, so the sender check drops it`,
      `See \`ip addr\` and \`ip route\` ${at.where}, and undo the change. Containers can send only from their own MAC and addresses`,
    );
  },
});

const linkLocal = (dropped: Dropped): Problem =>
  wrongSender.report(
    because(
      dropped,
      "packets from link-local addresses stay on their network",
      "Send from the container's own address",
    ),
  );

const noBackend = declareCause({
  code: "no_backend",
  meaning: "A virtual IP or a published port has no backend to which it could lead.",
  find({ at, target }: Dropped) {
    const remedy =
      "See with `tsctl service ps` whether a task is running and healthy. If one is, run `tsctl net doctor`";
    return at.problem(
      target,
      `tswarm refuses the request ${at.where}: ${target} was not translated to any backend`,
      remedy,
    );
  },
});

const invalidState = declareCause({
  code: "invalid_state",
  meaning: "Conntrack finds the packet invalid, as it does if the other direction took another way.",
  find: (dropped: Dropped) =>
    because(
      dropped,
      "conntrack finds it invalid, as it does if the other direction took another way",
      "Route both directions over the same links",
    ),
});

const notPublished = declareCause({
  code: "not_published",
  meaning: "Another machine sends to a container's own address and a port that is not published.",
  find: (dropped: Dropped) =>
    because(
      dropped,
      "other machines reach containers only by published ports",
      "Publish the port, and connect to the node's address",
    ),
});

const isolatedNetworks = declareCause({
  code: "isolated_networks",
  meaning: "The packet would pass from one network of the cluster to another.",
  find(dropped: Dropped) {
    const { at, rule, packet } = dropped;
    if (at.kind === "task") {
      const why = "it comes from a LAN, and is for the container's address on another network";
      return because(dropped, why, "Connect to the container's address on the LAN");
    }
    const [from, to] = [rule.inLink, rule.outLink].map((link) => at.networkBehind(link));
    if (from === undefined || to === undefined) return undefined;
    const why = `${packet.destination} is in the subnet of network ${objectName(to)}, which is isolated from network ${objectName(from)}`;
    const remedy = `Connect both containers to one network. If the address is that of another machine, give ${objectName(to)} another subnet`;
    return because(dropped, why, remedy);
  },
});

const closedPort = declareCause({
  code: "closed_port",
  meaning: "The port is closed to containers: one of the managers, of the overlay networks, or on the node's loopback.",
  find(dropped: Dropped) {
    const { flow, packet, traffic } = dropped;
    if (isLoopback(packet.destination))
      return because(
        dropped,
        "containers can't reach the loopback addresses of their node",
        "Connect to the node's address",
      );
    const { nodes, dataPathPort } = flow.cluster;
    const { protocol, destinationPort } = packet;
    const isOfManagers =
      protocol === "tcp" && nodes.some(({ manager }) => manager?.addr.endsWith(`:${destinationPort}`));
    if (!isOfManagers && !(protocol === "udp" && overlayPorts(dataPathPort).includes(destinationPort)))
      return undefined;
    const why = `${traffic} belongs to the ${isOfManagers ? "managers" : "overlay networks"}, and is closed to containers`;
    return because(dropped, why, "Use another port, or run the client on the network host");
  },
});

const encryptionRequired = declareCause({
  code: "encryption_required",
  meaning: "A packet of an encrypted network would travel without encryption.",
  find(dropped: Dropped) {
    if (["encrypted_input", "encrypted_output"].includes(dropped.rule.chain)) {
      const remedy = "Run `tsctl net doctor --repair`, and stop the program that deletes IPsec policies";
      return because(dropped, "its network is encrypted, and no IPsec policy has applied to it", remedy);
    }
    const why = "its destination is in the subnet of an encrypted network, and it would travel outside of that";
    return because(dropped, why, "Connect the client to that network, or give the network another subnet");
  },
});

const unknownSender = declareCause({
  code: "unknown_sender",
  meaning: "An overlay packet comes from an address that belongs to no node, or from outside of the node's tunnel.",
  find(dropped: Dropped) {
    const { at, flow, header, trace } = dropped;
    if (flow.cluster.nodes.find(({ id }) => id === at.nodeId)?.tunnel?.carriesOverlays)
      return because(dropped, "the node accepts overlay packets only from its tunnel", REPAIR);
    const why = `it comes from ${header.source}, and overlay packets are accepted only from the addresses of nodes`;
    const sender = trace.findLast((event) => event.at.nodeId !== at.nodeId)?.at.place.node ?? "NODE";
    const remedy = `Stop the NAT that changes the source, or give the sender a tunnel: \`tsctl node update --tunnel ${sender}\``;
    return because(dropped, why, remedy);
  },
});

const closedTunnel = declareCause({
  code: "closed_tunnel",
  meaning: "The tunnel between nodes carries only overlays, pings, moves of volumes, and TCP for published ports.",
  find: (dropped: Dropped) =>
    because(
      dropped,
      "the tunnel between nodes carries only tswarm's own traffic",
      "Connect to an address of the host outside of the tunnel, or put client and server on an overlay network",
    ),
});

const fromContainer = (dropped: Dropped): Problem | undefined =>
  contains("169.254.0.0/16", dropped.packet.source) ? linkLocal(dropped) : closedPort(dropped);

const forward = (dropped: Dropped): Problem | undefined => {
  const { flow, at, rule, packet } = dropped;
  if (at.kind === "overlay") return invalidState(dropped);
  const [from, to] = [rule.inLink, rule.outLink].map((link) => at.networkBehind(link));
  const internal = internalNetwork(from) ?? internalNetwork(to);
  if (internal !== undefined || from !== undefined) return internal ?? fromContainer(dropped);
  // An answer needs no published port, but an entry of conntrack.
  if (!packet.isAnswer) return notPublished(dropped);
  const here = flow.traces.flat().filter((event) => event.at === at);
  const exempting = foreignRule(here, "notrack");
  const effect = "turns off connection tracking, so tswarm does not let the answer in";
  return exempting ? untracked.report(blameRule(exempting, effect)) : invalidState(dropped);
};

/** tswarm has turned forwarding on, and keeps it from applying between the other links of the host. */
const noRouter = async (dropped: Dropped): Promise<Problem> => {
  const { flow, trace, at, packet, rule, target } = dropped;
  const way = `${target} from ${rule.inLink} to ${rule.outLink}`;
  if (!packet.isAnswer || !flow.traces[0]!.some((event) => event.at === at && !event.packet.tunnel)) {
    const why = `it would be routed for ${way}, and tswarm has turned on forwarding only for containers`;
    const remedy = "Check the sender's route. To make the node a router, set net.ipv4.ip_forward=1 in /etc/sysctl.d";
    return notForwarding.report(because(dropped, why, remedy));
  }
  const route = (await flow.stateAt(trace.hops().at(-1)!))?.route?.text;
  const reason = `${at.where}, ${route ? `the route \`${route}\`` : "a route"} sends the answer for ${way} instead of back to the client`;
  const remedy = `See \`ip route get ${packet.destination}\` ${at.where}, and run \`tsctl net doctor\``;
  return wrongRoute(at.problem(route ?? "", reason, remedy));
};

const CHAINS: Readonly<Record<string, (dropped: Dropped) => Promise<Problem | undefined> | Problem | undefined>> = {
  async "bridge prerouting"(dropped) {
    const sender = wrongSender(dropped);
    return sender && ((await foreignSource(dropped.flow, dropped.trace)) ?? sender);
  },
  "bridge confined": (dropped) =>
    firewallRule.report(
      because(
        dropped,
        "on the ingress network, tasks reach only their own stack",
        "Use a route, a published port or a common network",
      ),
    ),
  "bridge forward": ({ at, packet }) => iccDisabled(at.endpointWith(packet.destination)?.network),
  "inet unanswered": (dropped) => untracked(dropped.flow, dropped.trace.hops().at(-1)!) ?? noBackend(dropped),
  "inet between": (dropped) => isolatedNetworks(dropped) ?? linkLocal(dropped),
  "inet forward": forward,
  "inet input": (dropped) => (dropped.at.kind === "task" ? isolatedNetworks(dropped) : fromContainer(dropped)),
  "inet invalid": invalidState,
  "inet resets": invalidState,
  "inet early_output": invalidState,
  "inet early_prerouting": closedPort,
  "inet private_clients": (dropped) =>
    firewallRule.report(
      because(
        dropped,
        "the port of a database admits only private addresses, nodes, containers and VPN clients",
        `Add ${dropped.packet.source} to the server's allow_from`,
      ),
    ),
  "inet unknown_sender": (dropped) =>
    dropped.at.networkBehind(dropped.rule.inLink) ? closedPort(dropped) : unknownSender(dropped),
  "inet tunnel_ports": closedTunnel,
  "inet tunnel_protocols": closedTunnel,
  "inet tunnel_forward": closedTunnel,
  "inet no_router": noRouter,
  "inet encrypted_input": encryptionRequired,
  "inet encrypted_output": encryptionRequired,
  "inet encrypted_forward": encryptionRequired,
  "inet encrypted_subnets": encryptionRequired,
};

export const ownVerdict = async (flow: TracedFlow, trace: PacketTrace): Promise<Problem | undefined> => {
  const rule = trace.verdict?.rule;
  if (!rule?.isOwn) return undefined;
  const dropped = { ...trace.verdict!, rule, flow, trace };
  const known = await CHAINS[`${rule.family} ${rule.chain}`]?.(dropped);
  return known ?? firewallRule.report(because(dropped, ruleText(rule), REPAIR));
};

export const injectedFault = causesIn("Policies and injected faults")({
  code: "injected_fault",
  meaning: "A [fault](faults.md) of `tsctl net fault add` is on the path.",
  /** Its rule has dropped the packet, or has passed it to a link from which it did not return. */
  find(_flow: TracedFlow, trace: PacketTrace) {
    const index = trace.findLastIndex(({ rule }) => rule?.table === FAULT_TABLE);
    const isOnItsWay = ({ sighting, hook }: PacketEvent): unknown =>
      hook ?? (sighting && sighting.link !== "lo" && !sighting.link.startsWith(FAULT_LINK_PREFIX));
    if (index < 0 || trace.slice(index).some(isOnItsWay)) return undefined;
    const { at, rule } = trace[index]!;
    const ids = faultIdsIn(rule!.comment).join(" ");
    const remedy = `See \`tsctl net fault ls\`, and run \`tsctl net fault rm ${ids || "ID"}\``;
    return { subject: ids, reason: `an injected fault stops ${trace.text} ${at.where}`, remedy };
  },
});

export const egressLimit = (_flow: TracedFlow, { tail, text }: PacketTrace): Problem | undefined => {
  const dropped = tail.find(({ drop }) => drop !== undefined && isQueueLink(drop.link));
  if (dropped === undefined) return undefined;
  const reason = `the queue of the sender's bandwidth limit ${dropped.at.where} is too full for ${text}`;
  return bandwidthLimit({ subject: dropped.drop!.link, reason, remedy: "" });
};
