// Findings about paths between nodes that lose packets.

import { naturalOrder } from "#base/text/natural-order.ts";
import type { Cluster, Node } from "#diagnosis/records/cluster.ts";
import { type WrongPing, wrongPings } from "#diagnosis/records/node-probes.ts";
import type { Difference, PathRecord } from "#diagnosis/records/records.ts";
import { count } from "#diagnosis/records/text.ts";
import { silentText } from "#proto/model/silent-path.ts";
import { commandLine } from "../command-line.ts";
import { examined, isHarmless, nameOf, pathKey, taskNamed } from "../ends.ts";
import { byCause, byCommonEnd, declareKind, type Fault, groupsOf, type Kind, merged, type Suspect } from "../kind.ts";
import { networkIds, nodeDrifted } from "./drift.ts";
import { faultInjected } from "./injected.ts";
import { NODE, nodeDown, onNode } from "./nodes.ts";
import { TUNNEL_KINDS, underlayOf } from "./tunnels.ts";

/** A node has reported the two names, so they must not be taken for flags. */
const whyCommand = ({ nodeRef, from, to }: Record<"nodeRef" | "from" | "to", string>): string =>
  [from, to].every((name) => /^\w[\w.-]*$/.test(name))
    ? commandLine`tsctl net why ${from} ${to}`
    : commandLine`tsctl net doctor --node ${nodeRef}`;

type Ends = Pick<WrongPing, "nodes" | "from" | "to" | "since"> & { readonly needsCause?: boolean };

const vtepOf = ({ tunnel, address }: Node): string => tunnel?.vtep ?? address;

/** The nodes on which no container answers. Empty if the drift is about something else. */
const silentNodes = (node: Node, { path }: Difference, nodes: readonly Node[]): Node[] =>
  nodes.filter(
    (other) => other !== node && (path?.scope === "all" || (path?.scope === "node" && path.node === vtepOf(other))),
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

/** Nodes report a path only after 10 s. These are known sooner, but their containers may just ignore pings. */
const measuredPaths = (cluster: Cluster): Ends[] =>
  [...cluster.records.path.values()].flatMap(({ lost, nodes, client, server, since }) => {
    const [a, b] = nodes.map((id) => cluster.nodes.find((node) => node.id === id));
    if (lost < 100 || !a || !b) return [];
    return { nodes: [a, b], from: nameOf(cluster, client), to: nameOf(cluster, server), since, needsCause: true };
  });

const peersText = (peers: readonly string[]): string =>
  peers.length <= 2 ? peers.join(" and ") : count(peers.length, "other node");

/** Whether connections get no answer for a cause in one of these two tasks. */
const hasSilentTask = ({ records }: Cluster, ends: Suspect | undefined): boolean =>
  [...records.explanation].some(([key, { cause }]) => {
    const task = cause?.place.task;
    return (
      records.flow.get(key)?.reason === "no answer" && task !== undefined && [ends?.client, ends?.server].includes(task)
    );
  });

/** Both nodes report a lost path, and pings between services fail too. The finding is about the node that has lost the most. */
export const pathLost = declareKind({
  code: "path_lost",
  severity: "wrong",
  example: { node: "node2", peers: ["node1", "node3"], reporter: "node1", from: "web.1", to: "db.1" },
  explainedBy: [faultInjected, nodeDrifted, ...TUNNEL_KINDS],
  title({ node, peers }) {
    if (peers.length === 1) return `The containers of ${node} and ${peers[0]} can't reach each other`;
    return `The containers of ${node} are cut off from those of ${peersText(peers)}`;
  },
  text: () => "Pings between them get no answer",
  remedy: ({ reporter, from, to }) => whyCommand({ nodeRef: reporter, from, to }),
  find(cluster) {
    const members = cluster.networks.map(({ id, tasks }) => ({ id, on: new Set(tasks.map(({ node }) => node)) }));
    const paths = [reportedPaths, pingedPaths, measuredPaths].flatMap((find) => find(cluster));
    return paths.flatMap(({ nodes: [a, b], from, to, since, needsCause }) => {
      // Only ready nodes are expected to answer.
      if (!a.isReady || !b.isReady) return [];
      const [node, peer] = [a.name, b.name].sort(naturalOrder) as [string, string];
      const args = { node, peers: [peer], reporter: a.ref, from, to };
      const shared = members.flatMap(({ id, on }) => (on.has(a.id) && on.has(b.id) ? id : []));
      const key = pathKey(a.id, b.id);
      const probed = examined(cluster, { key, client: taskNamed([a], from), server: taskNamed([b], to) });
      const cause = probed.explanation?.cause;
      // If a node has few containers, a fault in one of them looks like one of the path.
      const isRefuted =
        isHarmless(probed) ||
        cause?.place.task !== undefined ||
        (!cause && (needsCause || hasSilentTask(cluster, probed.suspect)));
      const needs = [...probed.needs, ...(probed.explanation && !cause ? [a.id, b.id] : [])];
      return {
        ...probed,
        needs: [...needs, ...[key, a.id, b.id].map(underlayOf)],
        isRefuted,
        args,
        since,
        about: ["nodes"],
        concerns: [a.id, b.id, ...shared],
        breaks: [key],
      };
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
export const containersSilent = declareKind({
  code: "containers_silent",
  severity: "wrong",
  example: { ...NODE, ...SILENT, found: "no answer from db.1" },
  explainedBy: [nodeDown, faultInjected, pathLost],
  title: (args) => `${args.node} does not reach ${silentText(args, args.network, args.peer)}`,
  text: ({ found }) => found,
  remedy: whyCommand,
  find: (cluster) =>
    cluster.nodes.flatMap((node) =>
      (node.drift?.differences ?? []).flatMap((drift) => {
        const { path, network = "", found, since } = drift;
        if (path === undefined || !node.isReady) return [];
        const { scope, from, to } = path;
        // Nodes know each other only by their addresses. A report about all other nodes has none.
        const other = cluster.nodes.find((each) =>
          path.node ? vtepOf(each) === path.node : each.tasks.some(({ task }) => task.name === to),
        );
        const fault = onNode(node, since, {
          scope,
          network,
          peer: other?.name ?? `node ${path.node}`,
          from,
          to,
          found,
        });
        const [client, server] = [taskNamed([node], from), taskNamed(other ? [other] : cluster.nodes, to)];
        const probed = examined(cluster, { key: `silent ${client}>${server}`, client, server });
        const peers = other ? [other] : silentNodes(node, drift, cluster.nodes);
        const needs = [...probed.needs, ...peers.flatMap(({ id }) => [id, pathKey(node.id, id)])];
        const concerns = [node.id, ...networkIds(cluster, drift), ...probed.concerns];
        return {
          ...fault,
          ...probed,
          isRefuted: isHarmless(probed) || hasSilentTask(cluster, probed.suspect),
          concerns,
          needs,
        };
      }),
    ),
  // A container is reported for each of its networks.
  join: (faults) => byCause(faults, ({ args }) => `${args.node} ${args.to}`).map((same) => merged(same, {})),
});

const MEASURED = { nodes: ["node1", "node2"], network: "app", from: "web.1", to: "db.1" };

/** @param argsOf returns undefined if the path does not have this fault */
const measuredFaults = <A>(
  cluster: Cluster,
  argsOf: (path: PathRecord) => A | undefined,
): Fault<typeof MEASURED & A>[] =>
  [...cluster.records.path].flatMap(([key, path]) => {
    const own = argsOf(path);
    const { nodes, client, server, network, since } = path;
    if (own === undefined || !nodes.every((id) => cluster.records.node.get(id)?.isReady)) return [];
    const probed = examined(cluster, { key, client, server, network, isPartial: path.lost > 0 });
    const name = (id: string): string => nameOf(cluster, id);
    const args = {
      nodes: nodes.map(name).sort(naturalOrder),
      network: name(network),
      from: name(client),
      to: name(server),
    };
    const isInTask = probed.explanation?.cause?.place.task !== undefined;
    const members = cluster.networks.find(({ id }) => id === network)?.tasks ?? [];
    const suffering = members.filter(({ id, node }) =>
      isInTask ? [client, server].includes(id) : nodes.includes(node),
    );
    return {
      ...probed,
      args: { ...args, ...own },
      since,
      mayBeOlder: true,
      about: ["nodes"],
      // A server may limit the rate or size of pings.
      isRefuted: isHarmless(probed),
      concerns: [...nodes, network, ...suffering.flatMap(({ id, service }) => [id, service])],
      affected: isInTask ? [] : [`network ${args.network}`],
      breaks: isInTask ? [] : [pathKey(...nodes)],
    };
  });

/** If there are more than two `nodes`, the first one is on all paths. */
const byNodes = <A extends typeof MEASURED>(faults: Fault<A>[]): Fault<A>[] =>
  byCommonEnd(faults, ({ nodes }) => nodes).map(([common, same]) => {
    const nodes = [...new Set([common, ...same.flatMap(({ args }) => args.nodes).sort(naturalOrder)])];
    return merged(same, { nodes } as Partial<A>);
  });

const betweenText = ([node, ...peers]: readonly string[]): string =>
  `between containers of ${node} and ${peers.length > 1 ? "those of " : ""}${peersText(peers)}`;

export const packetsLost = declareKind({
  code: "packets_lost",
  severity: "wrong",
  example: { ...MEASURED, lost: 30 },
  explainedBy: [faultInjected],
  title: ({ nodes }) => `Packets are lost ${betweenText(nodes)}`,
  text: ({ lost, from, to }) => `${lost}% of the pings from ${from} to ${to} get no answer`,
  remedy: ({ from, to }) => commandLine`tsctl net why ${from} ${to}`,
  find: (cluster) => measuredFaults(cluster, ({ lost }) => (lost > 0 && lost < 100 ? { lost } : undefined)),
  join: byNodes,
});

export const mtuHole = declareKind({
  code: "mtu_hole",
  severity: "wrong",
  example: { ...MEASURED, bytes: 1_350, mtu: 1_450 },
  title: ({ nodes }) => `Large packets are lost ${betweenText(nodes)}`,
  text: ({ bytes, mtu, network }) =>
    `Packets of more than ${bytes} bytes get no answer, although the MTU of network ${network} is ${mtu}`,
  remedy: ({ from, to }) => commandLine`tsctl net why ${from} ${to}`,
  find: (cluster) => measuredFaults(cluster, ({ hole }) => hole),
  join: byNodes,
});

export const PATH_KINDS: readonly Kind[] = [pathLost, packetsLost, mtuHole];
