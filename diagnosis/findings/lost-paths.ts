// Nodes whose containers can't reach each other. Each of these nodes reports it, and pings and connections between services
// fail too. So these reports are joined, with one finding for the node that they have in common.
import { naturalOrder } from "#base/text/natural-order.ts";
import type { Node } from "#diagnosis/records/cluster.ts";
import type { Difference } from "#diagnosis/records/records.ts";
import { count } from "#diagnosis/records/text.ts";
import { commandLine, nodeRef } from "./command-line.ts";
import type { Finding } from "./findings.ts";

export type LostPath = {
  readonly nodes: readonly [Node, Node];
  /** ms */
  readonly since: number;
  /** It finds out where the packets are lost. */
  readonly command: string;
};

/** The node has found containers that don't answer its pings. Its kernel may be as it should be. */
export const isPath = ({ kind }: Difference): boolean => kind === "path";

/** The command that explains it, from a text of the node. The rest of that text is not trusted. */
const commandOf = ({ name }: Node, { action }: Difference): string =>
  /tsctl net why [\w.-]+ [\w.-]+$/.exec(action)?.[0] ?? commandLine`tsctl net doctor --node ${nodeRef(name)}`;

/** The nodes on which no container answers. Empty if the report is about a single network or container. */
const silentNodes = (node: Node, { object }: Difference, nodes: readonly Node[]): Node[] =>
  nodes.filter((other) => other !== node && (object === "all other nodes" || object === `node ${other.address}`));

/** What the nodes report themselves. Paths to a node that is down are left out, because that is their cause. */
export const reportedPaths = (nodes: readonly Node[]): LostPath[] =>
  nodes.flatMap((node) =>
    (node.drift?.differences.filter(isPath) ?? []).flatMap((report) =>
      silentNodes(node, report, nodes)
        .filter((other) => node.isReady && other.isReady)
        .map((other): LostPath => ({ nodes: [node, other], since: report.since, command: commandOf(node, report) })),
    ),
  );

export const isLost = (paths: readonly LostPath[], a: Node | undefined, b: Node | undefined): boolean =>
  a !== b && paths.some(({ nodes }) => nodes.every((node) => node === a || node === b));

const peersOf = (node: Node, paths: readonly LostPath[]): string[] => {
  const ends = paths.flatMap(({ nodes }) => (nodes.includes(node) ? nodes : []));
  return [...new Set(ends)].flatMap((end) => (end === node ? [] : [end.name])).sort(naturalOrder);
};

const titleOf = ({ name }: Node, peers: readonly string[]): string => {
  if (peers.length === 1) return `The containers of ${name} and ${peers[0]} can't reach each other`;
  const others = peers.length === 2 ? peers.join(" and ") : count(peers.length, "other node");
  return `The containers of ${name} are cut off from those of ${others}`;
};

/** The node that has lost the most paths comes first. */
const ofPaths = (paths: readonly LostPath[]): Finding[] => {
  const ends = [...new Set(paths.flatMap(({ nodes }) => nodes))].map((node) => ({ node, peers: peersOf(node, paths) }));
  const [worst] = ends.sort((a, b) => b.peers.length - a.peers.length || naturalOrder(a.node.name, b.node.name));
  if (worst === undefined) return [];
  const own = paths.filter(({ nodes }) => nodes.includes(worst.node));
  const finding: Finding = {
    kind: "wrong",
    title: titleOf(worst.node, worst.peers),
    text: "Pings between them get no answer. A firewall may drop the packets of overlay networks",
    since: Math.min(...own.map(({ since }) => since)),
    command: own[0]!.command,
    about: ["nodes", worst.node.name],
  };
  return [finding, ...ofPaths(paths.filter(({ nodes }) => !nodes.includes(worst.node)))];
};

/** The node of the network or container that a report is about. Nodes know each other only by their addresses. */
const placeOf = ({ object }: Difference, nodes: readonly Node[]): Node | undefined =>
  nodes.find(
    ({ address, tasks }) =>
      object.endsWith(` node ${address}`) || tasks.some(({ task }) => object === `container ${task.name}`),
  );

/** Reports about a single network or container, unless nothing at all reaches its node. */
const ofParts = (node: Node, nodes: readonly Node[], paths: readonly LostPath[]): Finding[] =>
  (node.drift?.differences.filter(isPath) ?? []).flatMap((report): Finding[] => {
    const other = placeOf(report, nodes);
    if (silentNodes(node, report, nodes).length > 0 || isLost(paths, node, other)) return [];
    const object = other === undefined ? report.object : report.object.replace(/node \S+$/, () => other.name);
    return [
      {
        kind: "wrong",
        title: `${node.name} does not reach ${object}`,
        text: report.found,
        since: report.since,
        command: commandOf(node, report),
        about: ["nodes", node.name],
      },
    ];
  });

export const pathFindings = (paths: readonly LostPath[], nodes: readonly Node[]): Finding[] => [
  ...ofPaths(paths),
  ...nodes.flatMap((node) => ofParts(node, nodes, paths)),
];
