import type { Node } from "#proto/gen/types.ts";
import { isManager, isReady } from "#proto/model/node.ts";

/**
 * Returns a function that checks whether reports of some nodes about their hosts may affect the whole cluster. They do
 * if a manager is among these nodes, or more than half of the ready nodes. A single worker may be broken or
 * compromised, so its reports affect only itself.
 * @param nodes all nodes of the cluster
 * @return takes the reporting nodes. A node that reports the same several times counts once.
 */
export const countsForCluster = (nodes: Iterable<Node>): ((reporting: readonly Node[]) => boolean) => {
  const ready = [...nodes].filter(isReady).length;
  return (reporting) => reporting.some(isManager) || 2 * new Set(reporting.filter(isReady)).size > ready;
};
