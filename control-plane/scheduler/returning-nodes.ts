// Keeps the first node that returns after an outage from getting the waiting tasks of all others. It gets those of its own
// slots at once, and the rest when the others have had some time to return too.

import type { ReadTx } from "#control-plane/state/types.ts";
import type { Task } from "#proto/gen/types.ts";
import { hasReturned, isLost, isReady } from "#proto/model/node.ts";
import { hasEnded, isAssigned, isRevocable, isStandalone } from "#proto/model/task.ts";
import type { Candidate } from "./candidate.ts";

export const GATHER_MS = 10_000;

/** These tasks get no node before `until` (ms). */
type Wait = { readonly tasks: ReadonlySet<Task>; readonly until: number };

const NO_WAIT: Wait = { tasks: new Set(), until: 0 };

/** Returns a function for tasks of one service. Its `suitable` finds the nodes that could take them now. */
export const waitForReturns = (
  tx: ReadTx,
  nodes: readonly Candidate[],
  now: number,
): ((group: readonly Task[], suitable: () => readonly Candidate[]) => Wait) => {
  const endOf = ({ node }: Candidate): number => (hasReturned(node) ? node.status!.since + GATHER_MS : 0);
  const firstEnd = (some: readonly Candidate[]): number => Math.min(...some.map(endOf));
  const fresh = nodes.filter((node) => endOf(node) > now);
  if (fresh.length === 0) return () => NO_WAIT;
  return (group, suitable) => {
    if (isStandalone(group[0]!)) return NO_WAIT;
    const former = tx.tasksOfService(group[0]!.serviceId).filter((task) => isAssigned(task) && !hasEnded(task));
    const { lost = [], present = [] } = Object.groupBy(former, ({ nodeId }) =>
      isLost(tx.get("node", nodeId)) ? "lost" : "present",
    );
    const fitting = lost.length === 0 ? [] : suitable();
    const gathers = fitting.length > 0 && firstEnd(fitting) > now;
    // The orchestrator has yet to decide about the revocable tasks of ready nodes, and may withdraw their replacements.
    const undecided = present.filter((task) => isRevocable(task) && isReady(tx.get("node", task.nodeId)));
    const slots = new Set([...undecided, ...(gathers ? lost : [])].map(({ slot }) => slot));
    return { tasks: new Set(group.filter(({ slot }) => slots.has(slot))), until: firstEnd(gathers ? fitting : fresh) };
  };
};
