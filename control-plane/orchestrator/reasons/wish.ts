// What a reason for a planned change may say. It knows nothing of other reasons, and writes nothing.

import type { Task, TaskReason } from "#proto/gen/types.ts";
import type { Terms } from "../budget.ts";
import { type ClassifiedSlot, serves } from "../classify.ts";
import type { View } from "../pass.ts";
import { runsOnce } from "../slot.ts";
import type { NewTask, TaskChange } from "../steps.ts";

export type Wish = {
  readonly kind: "wish";
  readonly slot: ClassifiedSlot;
  /** The tasks that should stop. */
  readonly tasks: readonly Task[];
  /** Recorded in the stopped tasks, and in their successor. */
  readonly reason: TaskReason;
  readonly terms: Terms;
  /** The task that the slot gets, unless it has another one that stays. */
  readonly successor?: NewTask;
  /** The best of the tasks stays until another one works. */
  readonly startsFirst?: boolean;
  /** It waits for missing replicas although it starts first, because its successor may only fail after it has taken over. */
  readonly needsBudget?: boolean;
  /** The reason itself limits how many successors start at the same time. */
  readonly hasOwnPace?: boolean;
  /** Present if the reason does not want to begin yet: the slots that come first, if it waits for any. */
  readonly after?: readonly ClassifiedSlot[];
  /** Gives the change up, if the budget would make it wait for a broken replica. */
  readonly cancel?: readonly TaskChange[];
};

/** Yields its wishes, the most urgent first. It may also yield changes of its own marks in tasks, which stop no container. */
export type Reason = (view: View) => Iterable<Wish | TaskChange>;

/** The successor of tasks that must leave their node. None if they can run nowhere else, or only once. */
export const successorElsewhere = (slot: ClassifiedSlot, tasks: readonly Task[]): NewTask | undefined => {
  const from = tasks.find((task) => slot.current.includes(task)) ?? tasks[0]!;
  if (from.fixedNodeId !== "" || runsOnce(from.spec)) return undefined;
  return { from, downSince: serves(slot) ? undefined : from.downSince };
};

/** The live tasks that can be stopped, because they are not on a silent or lost node. */
export const supervised = ({ live, working, starting, unhealthy }: ClassifiedSlot): readonly Task[] =>
  working.length === live.length ? working : [...working, ...unhealthy, ...starting];
