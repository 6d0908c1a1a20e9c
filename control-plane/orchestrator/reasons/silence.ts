// Replaces the replicas of a silent node when nobody has supervised them for too long (docs/design/lost-nodes.md). Each one serves
// until its replacement runs.

import type { ReadTx } from "#control-plane/state/types.ts";
import type { Node, Service, Task, TaskReason } from "#proto/gen/types.ts";
import { isDrained, isUnanswered } from "#proto/model/node.ts";
import type { View } from "../pass.ts";
import { isFinal, runsOnce } from "../slot.ts";
import { nodeReason } from "../steps.ts";
import type { Wish } from "./wish.ts";

export const DEFAULT_SILENT_NODE_MS = 5 * 60_000;
/** The time for a replica that gives no answer, if that may be the leader's fault. */
export const DOUBT_MS = 30_000;

/** When the task gets a replacement (ms). While most nodes are silent, the others could not carry all tasks that answer. */
const replacedAt = ({ spec }: Service, node: Node, task: Task): number => {
  const { staleTasks, widespread, since } = node.status!.silence!;
  if (isDrained(node) || (staleTasks.includes(task.id) && !widespread)) return since;
  const timeoutMs = spec?.silentNodeMs ?? (widespread ? Number.POSITIVE_INFINITY : DEFAULT_SILENT_NODE_MS);
  // When most nodes have just returned, the others may be about to.
  const earliest = since + Math.min(timeoutMs, DOUBT_MS);
  return isUnanswered(node, task.id) ? earliest : Math.max(earliest, node.status!.since + timeoutMs);
};

export const silenceReason = (tx: ReadTx, { nodeId }: Task): TaskReason =>
  nodeReason(tx, nodeId, "node_silent", "did not report to the managers");

export function* silence({ tx, ctx, service, slots, wake }: View): Iterable<Wish> {
  for (const slot of slots().values()) {
    const [held] = slot.held;
    if (held === undefined || slot.live.length > 1 || slot.tasks.some(isFinal) || runsOnce(held.spec)) continue;
    const at = replacedAt(service, tx.get("node", held.nodeId)!, held);
    if (at > ctx.now) {
      wake(at);
      continue;
    }
    const reason = silenceReason(tx, held);
    yield { kind: "wish", slot, tasks: [], reason, terms: { waitsFor: "none" }, successor: { from: held } };
  }
}
