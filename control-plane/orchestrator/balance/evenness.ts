// Measures how evenly a service is spread over the values of its placement preferences and over the nodes.

import type { ReadTx } from "#control-plane/state/types.ts";
import type { Node, Service, Task } from "#proto/gen/types.ts";
import { isLive } from "#proto/model/task.ts";
import { nodeValue } from "#specs/constraint.ts";

/** Nodes whose numbers of tasks differ by less than this are balanced. */
export const IMBALANCE = 2;

export type Spread = {
  readonly preferences: readonly string[];
  /** Live tasks by node, and by branch of the placement preferences. */
  readonly counts: Map<string, number>;
};

export const add = (counts: Map<string, number>, key: string, change: number): void =>
  void counts.set(key, (counts.get(key) ?? 0) + change);

/**
 * The branches of the placement preferences to which a node belongs, outermost first. The last one is the node itself.
 */
const branchesOf = ({ preferences }: Spread, node: Node): string[] => {
  let path = "";
  return [...preferences.map((key) => (path += `${nodeValue(node, key)}\n`)), node.id];
};

/**
 * How a move changes the spread of a service: negative if it becomes more even, positive if it becomes less even. An
 * outer placement preference is more important than the inner ones, and these are more important than single nodes.
 */
export const spreadChange = (group: Spread, from: Node, to: Node): number => {
  const { counts, preferences } = group;
  const count = (branch: string | undefined): number => counts.get(branch!) ?? 0;
  if (preferences.length === 0) return count(to.id) + 1 - count(from.id);
  const left = branchesOf(group, from);
  const entered = branchesOf(group, to);
  for (const [i, branch] of left.entries()) {
    const change = branch === entered[i] ? 0 : count(entered[i]) + 1 - count(branch);
    if (change !== 0) return change;
  }
  return 0;
};

/** @param tasks all tasks of the service */
export const spreadOf = (tx: ReadTx, { spec }: Service, tasks: readonly Task[]): Spread => {
  const spread = { preferences: spec?.task?.placement?.spread ?? [], counts: new Map() };
  for (const task of tasks) {
    const node = tx.get("node", task.nodeId);
    if (isLive(task) && node !== undefined)
      for (const branch of branchesOf(spread, node)) add(spread.counts, branch, 1);
  }
  return spread;
};

/** Counts the move of a task. */
export const countMove = (spread: Spread, from: Node, to: Node): void => {
  for (const branch of branchesOf(spread, from)) add(spread.counts, branch, -1);
  for (const branch of branchesOf(spread, to)) add(spread.counts, branch, 1);
};
