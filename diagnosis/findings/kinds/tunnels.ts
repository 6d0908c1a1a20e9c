// Nodes behind NAT, and the tunnels between nodes.

import { someOf } from "#base/text/some-of.ts";
import type { Cluster, Node } from "#diagnosis/records/cluster.ts";
import { count } from "#diagnosis/records/text.ts";
import { needsRelay } from "#proto/model/tunnel.ts";
import { commandLine } from "../command-line.ts";
import { pathKey } from "../ends.ts";
import { byCommonEnd, collected, declareKind, type Kind, merged } from "../kind.ts";
import { nodeDrifted } from "./drift.ts";
import { faultInjected } from "./injected.ts";
import { NODE, onNode } from "./nodes.ts";

const MAX_NAMES = 3;

/** What these faults break, and what the paths of containers need. @param key of a node, or of two */
export const underlayOf = (key: string): string => `underlay ${key}`;

const misses = (node: Node, other: Node): boolean => node.tunnel?.silentNodes.includes(other.id) === true;

/** The ready nodes that don't answer each other in the tunnel, each pair once. */
const silentPairs = ({ nodes }: Cluster, isRelayed: boolean): [Node, Node][] => {
  const ready = new Map(nodes.flatMap((node) => (node.isReady && node.tunnel ? [[node.id, node] as const] : [])));
  return [...ready.values()].flatMap((node) =>
    node.tunnel!.silentNodes.flatMap((id): [Node, Node][] => {
      const other = ready.get(id);
      if (!other || needsRelay(node.tunnel!, other.tunnel!) !== isRelayed) return [];
      return misses(other, node) && other.id < node.id ? [] : [[node, other]];
    }),
  );
};

const tunnelUnavailable = declareKind({
  code: "tunnel_unavailable",
  severity: "wrong",
  example: { ...NODE, reason: "the program wg is missing" },
  title: ({ node }) => `${node} can't use WireGuard`,
  text: ({ reason }) => reason,
  remedy: ({ nodeRef }) => commandLine`tsctl net doctor --repair --node ${nodeRef}`,
  find: ({ nodes }) =>
    nodes.flatMap((node) => {
      const reason = node.isReady && node.tunnel?.obstacle;
      return reason ? { ...onNode(node, 0, { reason }), breaks: [node.id, underlayOf(node.id)] } : [];
    }),
});

const tunnelSilent = declareKind({
  code: "tunnel_silent",
  severity: "wrong",
  example: { node: "node2", peers: ["node1"], port: 4793, isNew: false as boolean },
  explainedBy: [tunnelUnavailable, faultInjected, nodeDrifted],
  title: ({ node, peers, isNew }) =>
    `${node} has ${isNew ? "had no handshake with" : "lost its tunnel to"} ${someOf(peers, MAX_NAMES)}`,
  text: ({ port }) =>
    `Pings in the tunnel get no answer. Unless a host has just gone offline, something blocks UDP port ${port} between them, or the --site or --public-addr of a node is wrong`,
  remedy: () => "tsctl net tunnels",
  find: (cluster) =>
    silentPairs(cluster, false).map((pair) => {
      // The one that dials comes first.
      const [node, peer] = pair.toSorted(
        (a, b) => Number(a.tunnel!.publicAddr !== "") - Number(b.tunnel!.publicAddr !== "") || (a.id < b.id ? -1 : 1),
      ) as [Node, Node];
      const isNew = pair.some(({ tunnel }) => tunnel!.hasTunnel && !tunnel!.hasConnected);
      const beyond = peer.tunnel!.isRelay
        ? cluster.nodes.filter(({ tunnel }) => tunnel && needsRelay(node.tunnel!, tunnel))
        : [];
      return {
        args: { node: node.name, peers: [peer.name], port: peer.tunnel!.port, isNew },
        since: 0,
        about: ["nodes", node.name],
        concerns: [node.id, peer.id],
        needs: [node.id, peer.id],
        breaks: [peer, ...beyond].map(({ id }) => underlayOf(pathKey(node.id, id))),
      };
    }),
  join: (faults) =>
    byCommonEnd(faults, ({ node, peers }) => [node, ...peers]).map(([node, own]) => {
      const ends = new Set([...own.map(({ args }) => args.node), ...collected(own, "peers")]);
      return merged(own, { node, peers: [...ends].filter((name) => name !== node) });
    }),
});

const relayLost = declareKind({
  code: "relay_lost",
  severity: "wrong",
  example: { relay: "node1", nodes: ["node2", "node3"], answers: false as boolean },
  title: ({ relay }) => (relay ? `The relay ${relay} connects no nodes` : "No node can be the relay"),
  text: ({ nodes, answers }) =>
    `${someOf(nodes, MAX_NAMES)} can't dial each other. ${answers ? "They reach the relay, so its firewall may forward nothing" : "No node with a public address answers them"}`,
  remedy: ({ answers }) => (answers ? "tsctl net doctor" : "tsctl net tunnels"),
  find(cluster) {
    const relay = cluster.nodes.find(({ tunnel }) => tunnel?.isRelay);
    const reaches = (node: Node): boolean => relay !== undefined && !misses(node, relay) && !misses(relay, node);
    // If only one of the two misses the relay, its own tunnel is the cause.
    const pairs = silentPairs(cluster, true).filter(([one, other]) => reaches(one) === reaches(other));
    if (pairs.length === 0) return [];
    const nodes = [...new Set(pairs.flat())];
    const args = {
      relay: relay?.name ?? "",
      nodes: nodes.map(({ name }) => name).sort(),
      answers: nodes.every(reaches),
    };
    const breaks = pairs.map(([one, other]) => underlayOf(pathKey(one.id, other.id)));
    return [{ args, since: 0, about: ["nodes"], concerns: nodes.map(({ id }) => id), breaks }];
  },
});

const arePrepared = (nodes: readonly Node[]): boolean => !nodes.some((node) => node.isReady && node.lacksWireGuard);

const addTunnel = ({ nodeRef, isPrepared }: { nodeRef: string; isPrepared: boolean }): string =>
  isPrepared ? commandLine`tsctl node update --tunnel ${nodeRef}` : "sudo apt-get install wireguard-tools";

const preparation = (isPrepared: boolean): string =>
  isPrepared ? "" : ". Before `tsctl node update --tunnel`, all hosts need WireGuard";

/** Only advice, because a host may just leave by another address. If its overlays fail, that is a finding of its own. */
export const addressTranslated = declareKind({
  code: "address_translated",
  severity: "advice",
  example: { ...NODE, source: "203.0.113.7", isForwarded: true as boolean, isPrepared: true as boolean },
  title: ({ node, isForwarded }) =>
    isForwarded ? `The public address of ${node} has changed` : `${node} is behind NAT`,
  text: ({ address, source, isForwarded, isPrepared }) =>
    `It connects from ${source}, but the other nodes send its overlay traffic to ${address}. Give it a tunnel${isForwarded ? `, or start its agent once with --advertise-addr ${source}` : ""}${preparation(isPrepared)}`,
  remedy: addTunnel,
  find: ({ nodes }) =>
    nodes.flatMap((node) =>
      node.isReady && node.translation ? onNode(node, 0, { ...node.translation, isPrepared: arePrepared(nodes) }) : [],
    ),
});

const addressShared = declareKind({
  code: "address_shared",
  severity: "wrong",
  example: { ...NODE, other: "node3" },
  title: ({ node, other }) => `${other} has the address of ${node} in its own LAN`,
  text: ({ node, other, address }) =>
    `Its overlay traffic for ${address} never leaves ${other}. Give ${node} a tunnel too`,
  remedy: ({ nodeRef }) => commandLine`tsctl node update --tunnel ${nodeRef}`,
  find({ nodes }) {
    const linked = nodes.filter(({ isReady, tunnel }) => isReady && tunnel?.vtep);
    const byVtep = new Map(linked.map((node) => [node.tunnel!.vtep, node]));
    return linked.flatMap((other) => {
      const node = byVtep.get(other.tunnel!.lanAddr);
      if (node === undefined || node === other) return [];
      return { ...onNode(node, 0, { other: other.name }), breaks: [underlayOf(pathKey(node.id, other.id))] };
    });
  },
});

export const overlaysExposed = declareKind({
  code: "overlays_exposed",
  severity: "advice",
  example: { nodes: ["node1", "node2"], nodeRef: "node1", networks: ["ingress"], isPrepared: true as boolean },
  title: ({ nodes }) => `Overlays of ${count(nodes.length, "node")} use public addresses without encryption`,
  text: ({ nodes, networks, isPrepared }) =>
    `Others on the way can read the packets of ${someOf(networks, MAX_NAMES)}, and can send their own if they forge the address of a node. Give ${someOf(nodes, MAX_NAMES)} a tunnel${preparation(isPrepared)}`,
  remedy: addTunnel,
  find({ nodes, networks }) {
    const exposed = nodes.filter(({ isExposed, isReady }) => isExposed && isReady);
    const plain = networks.filter(({ driver, cipher }) => driver === "overlay" && cipher === "");
    if (exposed.length === 0 || nodes.length < 2 || plain.length === 0) return [];
    const args = {
      nodes: exposed.map(({ name }) => name),
      isPrepared: arePrepared(nodes),
      nodeRef: exposed[0]!.ref,
      networks: plain.map(({ name }) => name),
    };
    return [{ args, since: 0, about: ["nodes"] }];
  },
});

export const TUNNEL_KINDS: readonly Kind[] = [addressShared, tunnelUnavailable, relayLost, tunnelSilent];
