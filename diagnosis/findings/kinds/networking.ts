// Findings about the networking of nodes: drift, and paths between nodes that lose packets.

import { naturalOrder } from "#base/text/natural-order.ts";
import type { Cluster, Node } from "#diagnosis/records/cluster.ts";
import { type WrongPing, wrongPings } from "#diagnosis/records/node-probes.ts";
import type { Difference } from "#diagnosis/records/records.ts";
import { count } from "#diagnosis/records/text.ts";
import { silentText } from "#proto/model/silent-path.ts";
import { commandLine } from "../command-line.ts";
import { byCommonEnd, declareKind, groupsOf, type Kind, merged } from "../kind.ts";
import { NODE, nodeDown, onNode } from "./nodes.ts";

/** The key of the path between two nodes, in both directions. */
export const pathKey = (a: string, b: string): string => [a, b].sort().join();

/** A node has reported the two names, so they must not be taken for flags. */
const whyCommand = ({ nodeRef, from, to }: Record<"nodeRef" | "from" | "to", string>): string =>
  [from, to].every((name) => /^\w[\w.-]*$/.test(name))
    ? commandLine`tsctl net why ${from} ${to}`
    : commandLine`tsctl net doctor --node ${nodeRef}`;

const networkIds = ({ records }: Cluster, { network }: Difference): string[] =>
  [...records.network].flatMap(([id, { name }]) => (name === network ? id : []));

type Ends = Pick<WrongPing, "nodes" | "from" | "to" | "since">;

/** The nodes on which no container answers. Empty if the drift is about something else. */
const silentNodes = (node: Node, { path }: Difference, nodes: readonly Node[]): Node[] =>
  nodes.filter(
    (other) => other !== node && (path?.scope === "all" || (path?.scope === "node" && path.node === other.address)),
  );

const reportedPaths = ({ nodes }: Cluster): Ends[] =>
  nodes.flatMap((node) =>
    (node.drift?.differences ?? []).flatMap((drift) =>
      silentNodes(node, drift, nodes).map(
        (other): Ends => ({ ...drift.path!, nodes: [node, other], since: drift.since }),
      ),
    ),
  );

/** The pings between nodes that answer none. If all of them concern one service, it is the cause rather than the nodes. */
const pingedPaths = (cluster: Cluster): Ends[] => {
  const between = wrongPings(cluster).filter(({ isExpected, isBetweenNodes }) => isExpected && isBetweenNodes);
  return [...Map.groupBy(between, ({ nodes: [a, b] }) => pathKey(a.id, b.id)).values()].flatMap((same) => {
    const isCommon = (service: string): boolean => same.every(({ from, to }) => from === service || to === service);
    return isCommon(same[0]!.from) || isCommon(same[0]!.to) ? [] : same;
  });
};

/** Both nodes report a lost path, and pings between services fail too. The finding is about the node that has lost the most. */
export const pathLost = declareKind({
  code: "path_lost",
  severity: "wrong",
  example: { node: "node2", peers: ["node1", "node3"], reporter: "node1", from: "web.1", to: "db.1" },
  title({ node, peers }) {
    if (peers.length === 1) return `The containers of ${node} and ${peers[0]} can't reach each other`;
    const others = peers.length === 2 ? peers.join(" and ") : count(peers.length, "other node");
    return `The containers of ${node} are cut off from those of ${others}`;
  },
  text: () => "Pings between them get no answer. A firewall may drop the packets of overlay networks",
  remedy: ({ reporter, from, to }) => whyCommand({ nodeRef: reporter, from, to }),
  find(cluster) {
    const members = cluster.networks.map(({ id, tasks }) => ({ id, on: new Set(tasks.map(({ node }) => node)) }));
    return [...reportedPaths(cluster), ...pingedPaths(cluster)].flatMap(({ nodes: [a, b], from, to, since }) => {
      // Only ready nodes are expected to answer.
      if (!a.isReady || !b.isReady) return [];
      const [node, peer] = [a.name, b.name].sort(naturalOrder) as [string, string];
      const args = { node, peers: [peer], reporter: a.ref, from, to };
      const shared = members.flatMap(({ id, on }) => (on.has(a.id) && on.has(b.id) ? id : []));
      return { args, since, about: ["nodes"], concerns: [a.id, b.id, ...shared], breaks: [pathKey(a.id, b.id)] };
    });
  },
  join(faults) {
    const paths = groupsOf(faults, ({ node, peers }) => `${node} ${peers}`).map((same) => merged(same, {}));
    return byCommonEnd(paths, ({ node, peers }) => [node, ...peers]).map(([node, own]) => {
      const peers = own.flatMap(({ args }) => (args.node === node ? args.peers : args.node)).sort(naturalOrder);
      return { ...merged(own, { node, peers }), about: ["nodes", node] };
    });
  },
});

const SILENT = { scope: "network", network: "app", peer: "node3", from: "web.1", to: "db.1" };

/** A single network or container of another node does not answer. */
const containersSilent = declareKind({
  code: "containers_silent",
  severity: "wrong",
  example: { ...NODE, ...SILENT, found: "no answer from db.1" },
  explainedBy: [nodeDown, pathLost],
  title: (args) => `${args.node} does not reach ${silentText(args, args.network, args.peer)}`,
  text: ({ found }) => found,
  remedy: whyCommand,
  find: (cluster) =>
    cluster.nodes.flatMap((node) =>
      (node.drift?.differences ?? []).flatMap((drift) => {
        const { path, network = "", found, since } = drift;
        if (path === undefined || silentNodes(node, drift, cluster.nodes).length > 0) return [];
        const { scope, from, to } = path;
        // Nodes know each other only by their addresses. Earlier versions don't report that of a container's node.
        const other = cluster.nodes.find(({ address, tasks }) =>
          path.node ? address === path.node : tasks.some(({ task }) => task.name === to),
        );
        const fault = onNode(node, since, {
          scope,
          network,
          peer: other?.name ?? `node ${path.node}`,
          from,
          to,
          found,
        });
        const needs = other ? [other.id, pathKey(node.id, other.id)] : [];
        return { ...fault, concerns: [node.id, ...networkIds(cluster, drift)], needs };
      }),
    ),
});

/** Other programs undo the repair again and again, so the object is wrong part of the time. */
const isContested = ({ repairs = 0 }: Difference): boolean => repairs > 1;

const nodeDrifted = declareKind({
  code: "node_drifted",
  severity: "wrong",
  example: { ...NODE, kind: "link", object: "br0", problem: "missing", action: "will be repaired", others: 0 },
  title: ({ node }) => `The networking of ${node} is not as it should be`,
  text: ({ kind, object, problem, action, others }) =>
    `${kind} ${object}${others === 0 ? "" : ` and ${count(others, "other object")}`}: ${problem}, ${action}`,
  remedy: ({ nodeRef }) => commandLine`tsctl net doctor --node ${nodeRef} --watch`,
  find: (cluster) =>
    cluster.nodes.flatMap((node) =>
      [...(node.drift?.differences ?? []), ...(node.drift?.repaired.filter(isContested) ?? [])].flatMap((drift) => {
        const { path, kind, object, problem, action, since } = drift;
        const fault = onNode(node, since, { kind, object, problem, action, others: 0 });
        return path ? [] : { ...fault, concerns: [node.id, ...networkIds(cluster, drift)] };
      }),
    ),
  join: (faults) => groupsOf(faults, ({ node }) => node).map((same) => merged(same, { others: same.length - 1 })),
});

export const NETWORKING_KINDS: readonly Kind[] = [pathLost, containersSilent, nodeDrifted];
