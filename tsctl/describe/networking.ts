// What `tsctl net doctor` finds on nodes, as conditions of nodes and networks.

import { shellWord } from "#base/text/shell-word.ts";
import type { Control } from "#client/connection.ts";
import { isPath } from "#diagnosis/findings/lost-paths.ts";
import type { Difference } from "#diagnosis/records/records.ts";
import { driftRecord } from "#diagnosis/records/records-of.ts";
import { type Node, NodeState } from "#proto/gen/types.ts";
import { nodeName } from "#proto/model/object-names.ts";
import type { Condition } from "#tsctl/describe/description.ts";

export type Examined = {
  readonly node: Node;
  readonly differences: readonly Difference[];
  /** Why the node could not be examined. Empty if it was. */
  readonly error: string;
};

/** Asks the nodes for their differences. Those that are down are left out. */
export const examine = async (control: Control, nodes: readonly Node[]): Promise<Examined[]> => {
  const ready = new Map(nodes.filter(({ status }) => status?.state === NodeState.NODE_READY).map((n) => [n.id, n]));
  if (ready.size === 0) return [];
  const only = ready.size === 1 ? [...ready.keys()][0]! : "";
  const examined: Examined[] = [];
  for await (const answer of control.doctor({ node: only, repair: false, watch: false })) {
    const node = ready.get(answer.nodeId);
    if (node) examined.push({ node, differences: driftRecord(answer).differences, error: answer.error });
  }
  return examined;
};

/**
 * Keeps the differences that concern a network: its own objects, and paths between its nodes.
 * @param examined the nodes with tasks on it
 */
export const concerning = (network: string, examined: readonly Examined[]): Examined[] => {
  const paths = new Set(examined.map(({ node }) => `node ${node.status?.addr}`));
  if (examined.length > 1) paths.add("all other nodes");
  const concerns = (difference: Difference): boolean =>
    difference.object.split(" ").includes(network) || (isPath(difference) && paths.has(difference.object));
  return examined.map((one) => ({ ...one, differences: one.differences.filter(concerns) }));
};

const differenceText = (difference: Difference): string => {
  const { kind, object, problem, found } = difference;
  return isPath(difference) ? `does not reach ${object}: ${found}` : `has a difference: ${kind} ${object}: ${problem}`;
};

/** Empty if no node was examined. */
export const networking = (examined: readonly Examined[]): Condition[] => {
  if (examined.length === 0) return [];
  const problems = examined.flatMap(({ node, differences, error }) => [
    ...(error === "" ? [] : [{ node, since: 0, text: `was not examined: ${error}` }]),
    ...differences.map((difference) => ({ node, since: difference.since, text: differenceText(difference) })),
  ]);
  const [first, ...others] = problems;
  if (first === undefined) return [{ name: "networking", holds: true, text: "" }];
  const name = nodeName(first.node);
  const text = `${name} ${first.text}${others.length === 0 ? "" : ` (and ${others.length} more)`}`;
  const remedy = examined.length === 1 ? `tsctl net doctor --node ${shellWord(name)}` : "tsctl net doctor";
  return [{ name: "networking", holds: false, since: first.since, text, remedy }];
};
