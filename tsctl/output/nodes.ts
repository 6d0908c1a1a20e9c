// Nodes in columns and descriptions.

import type { NodeView } from "#proto/gen/control.ts";
import type { NodeDescription } from "#proto/gen/types.ts";
import { nodeState, reservableMemory } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";
import { humanMemory } from "#tsctl/output/human.ts";

/** The name of a node as users know it. Empty if the answer has no node. */
export const nodeNameOf = ({ node }: Pick<NodeView, "node">): string => (node ? nodeName(node) : "");

export const nodeNamesById = (views: readonly NodeView[]): ReadonlyMap<string, string> =>
  new Map(views.map((view) => [view.node?.id ?? "", nodeNameOf(view)]));

const MIB = 2 ** 20;

/** The CPUs and memory that are not reserved. Undefined if the node is down or has not reported its resources. */
export const freeResources = ({ node, reserved }: NodeView): string | undefined => {
  const total = node?.description?.resources;
  if (total === undefined || nodeState(node) === "down") return undefined;
  const cpus = Math.max(0, total.nanoCpus - (reserved?.nanoCpus ?? 0)) / 1e9;
  const memory = Math.max(0, reservableMemory(node!) - (reserved?.memoryBytes ?? 0));
  return resourcesText(cpus, memory);
};

export const resourcesText = (cpus: number, memory: number): string =>
  `${Number(cpus.toFixed(2))} CPUs, ${humanMemory(Math.floor(memory / MIB) * MIB)}`;

/** The nodes that are down, with the time since when (ms since the epoch). The state of their tasks is unknown. */
export const downSince = (views: readonly NodeView[]): ReadonlyMap<string, number> =>
  new Map(
    views.flatMap(({ node }) =>
      node?.status && nodeState(node) === "down" ? [[node.id, node.status.since] as const] : [],
    ),
  );

/** The fields that `info` and `node inspect` show about the host. */
export const hostFields = (description: NodeDescription | undefined): [string, unknown][] => [
  ["Platform", description && `${description.os}/${description.arch}, kernel ${description.kernel}`],
  ["CPUs", description?.resources && description.resources.nanoCpus / 1e9],
  ["Memory", description?.resources && humanMemory(description.resources.memoryBytes)],
];
