// The reasons to replace a task that has not failed. Short ones are written here.

import { NodeAvailability, type Task } from "#proto/gen/types.ts";
import { matchesConstraints } from "#specs/constraint.ts";
import type { Terms } from "../budget.ts";
import type { View } from "../pass.ts";
import { nodeReason } from "../steps.ts";
import { drain } from "./drain.ts";
import { rebalance } from "./rebalance.ts";
import { silence } from "./silence.ts";
import { type Reason, successorElsewhere, supervised, type Wish } from "./wish.ts";

const URGENT: Terms = { waitsFor: "planned" };
/** The labels exclude all nodes, so no replica will find another one. */
const EXCLUDED: Terms = { waitsFor: "replaced" };

/** For a task whose node no longer satisfies its constraints. */
export const constraintTerms = (tx: View["tx"], { spec }: Task): Terms =>
  Iterator.from(tx.all("node")).some((node) => matchesConstraints(node, spec!.placement!.constraints))
    ? URGENT
    : EXCLUDED;

/** The node of a task no longer satisfies its constraints. Paused nodes keep their tasks. */
function* constraint({ tx, slots }: View): Iterable<Wish> {
  // Many tasks have the same node and constraints.
  const known = new Map<string, boolean>();
  const isMisplaced = ({ spec, nodeId }: Task): boolean => {
    const constraints = spec?.placement?.constraints;
    if (nodeId === "" || !constraints?.length) return false;
    const node = tx.get("node", nodeId)!;
    const key = `${nodeId}/${constraints.join("\n")}`;
    if (!known.has(key)) known.set(key, matchesConstraints(node, constraints));
    return !known.get(key) && node.spec?.availability !== NodeAvailability.PAUSE;
  };
  const termsByVersion = new Map<number, Terms>();
  const termsOf = (task: Task): Terms => {
    if (!termsByVersion.has(task.specVersion)) termsByVersion.set(task.specVersion, constraintTerms(tx, task));
    return termsByVersion.get(task.specVersion)!;
  };
  for (const slot of slots().values()) {
    const tasks = supervised(slot).filter(isMisplaced);
    if (tasks.length === 0) continue;
    const reason = nodeReason(tx, tasks[0]!.nodeId, "constraint", "no longer satisfies the constraints");
    yield { kind: "wish", slot, tasks, reason, terms: termsOf(tasks[0]!), successor: successorElsewhere(slot, tasks) };
  }
}

/** Earlier ones get the budget first. The update follows them all, because it prefers the slots that are replaced anyway. */
export const REASONS: readonly Reason[] = [constraint, drain, rebalance, silence];
