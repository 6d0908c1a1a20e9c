// Replaces the replicas of a silent node when nobody has supervised them for too long (docs/design/lost-nodes.md). Each one serves
// until its replacement runs.

import type { Node, Service, Task } from "#proto/gen/types.ts";
import { isDrained, isUnanswered } from "#proto/model/node.ts";
import { isWorking } from "#proto/model/task.ts";
import { isHeldReplica } from "./needs-patience.ts";
import type { Pass } from "./pass.ts";
import { isFinal, runsOnce } from "./slot.ts";
import { createTask, endRevocably } from "./write-task.ts";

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

export const replaceHeld = ({ tx, ctx, service, slots, isFull, wake }: Pass): void => {
  for (const { live, tasks } of slots().values()) {
    if (isFull()) return;
    const held = live.find((task) => isHeldReplica(tx, task));
    if (held === undefined) continue;
    if (live.some((task) => task !== held && isWorking(task))) endRevocably(tx, held);
    if (live.length > 1 || tasks.some(isFinal) || runsOnce(held.spec)) continue;
    const at = replacedAt(service, tx.get("node", held.nodeId)!, held);
    if (at <= ctx.now) createTask(tx, ctx, service, held.slot, { from: held });
    else if (at < Number.POSITIVE_INFINITY) wake(at);
  }
};
