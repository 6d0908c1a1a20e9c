// Decides which wishes of a slot are carried out now, and records what the others wait for.

import type { BudgetWait, Task } from "#proto/gen/types.ts";
import { isDrained } from "#proto/model/node.ts";
import { type Budget, continuedWait, limitOf, waitFor } from "./budget.ts";
import { type ClassifiedSlot, findsNoNode, serves } from "./classify.ts";
import type { View } from "./pass.ts";
import type { Wish } from "./reasons/wish.ts";
import { amend, type Step } from "./steps.ts";

/** Each record is rewritten when the change takes a step, so a service has at most this many. */
const MOST_RECORDS = 20;

export type Verdict = {
  readonly granted: readonly Wish[];
  readonly postponed: readonly Wish[];
  /** They record waits, and cancel changes. */
  readonly notes: readonly Step[];
};

/** Why a wish is postponed. Without `wait`, it waits for no other replica. */
type Delay = { readonly wait?: BudgetWait; readonly isLasting?: boolean };

/** The wish stops a serving task, and nothing says that another one of the slot will stay. */
const disrupts = ({ slot, tasks, startsFirst }: Wish, all: readonly Wish[]): boolean =>
  !startsFirst &&
  slot.serving.some((task) => tasks.includes(task)) &&
  slot.serving.every((task) => all.some((wish) => wish.tasks.includes(task)));

/** The wish needs room for a second task beside the old one. */
const surges = ({ startsFirst, hasOwnPace, successor }: Wish): boolean =>
  startsFirst === true && !hasOwnPace && successor !== undefined;

/** A change with its own pace shows its progress itself, as long as it only waits for the tasks that it has started. */
const isRoutine = ({ hasOwnPace, reason }: Wish, slots: readonly ClassifiedSlot[]): boolean => {
  const isOwn = (task: Task): boolean => task.createReason?.code === reason.code && !findsNoNode(task);
  return hasOwnPace === true && slots.every(({ live }) => live.some(isOwn));
};

/**
 * Returns a function that must be called for one slot after the other, each time after the plan of the last one was applied.
 * @param wishes those of all slots
 */
export const createGrantor = (
  view: View,
  budget: Budget,
  wishes: readonly Wish[],
): ((slot: ClassifiedSlot, own: readonly Wish[]) => Verdict) => {
  const hasBegun = ({ slot }: Wish): boolean => slot.live.length > slot.serving.length;
  const surging = new Set(wishes.filter((wish) => surges(wish) && hasBegun(wish)).map(({ slot }) => slot));
  const recorded = new Set<string>();

  const behind = (wish: Wish, slots: readonly ClassifiedSlot[]): Delay => {
    const missing = slots.filter((slot) => !serves(slot));
    const awaited = missing.length > 0 ? missing : slots.filter(({ starting }) => starting.length > 0);
    if (awaited.length === 0 || isRoutine(wish, awaited)) return {};
    return { wait: { ...waitFor(view, wish.reason.code, awaited), forSuccessors: missing.length === 0 || undefined } };
  };

  const delayOf = (wish: Wish, own: readonly Wish[]): Delay | undefined => {
    const { slot, reason, terms, after } = wish;
    if (after !== undefined) return behind(wish, after);
    if (surges(wish) && slot.live.length === 1 && !surging.has(slot)) {
      if (surging.size >= limitOf(view.service)) return behind(wish, [...surging]);
      surging.add(slot);
    }
    const refusal = wish.needsBudget || disrupts(wish, own) ? budget.refusal([slot], reason.code, terms) : undefined;
    if (refusal === undefined) return undefined;
    view.wake(refusal.retryAt);
    return isRoutine(wish, refusal.slots) ? {} : refusal;
  };

  /** Only the next task of each change gets a record. The drain of each node is a change of its own. */
  const claimsRecord = ({ change }: BudgetWait, { nodeId }: Task): boolean => {
    const key = isDrained(view.tx.get("node", nodeId)) ? `${change}/${nodeId}` : change;
    if (recorded.has(key) || recorded.size >= MOST_RECORDS) return false;
    recorded.add(key);
    return true;
  };

  return (slot, own) => {
    const delays = new Map(own.map((wish) => [wish, delayOf(wish, own)]));
    const { granted = [], postponed = [] } = Object.groupBy(own, (wish) =>
      delays.get(wish) ? "postponed" : "granted",
    );
    const notes: Step[] = [];
    const waits = new Map<Task, BudgetWait>();
    for (const wish of postponed) {
      const { wait, isLasting } = delays.get(wish)!;
      const task = wish.tasks.find((each) => slot.serving.includes(each) && !waits.has(each));
      if (isLasting && wish.cancel !== undefined) notes.push(...wish.cancel);
      else if (wait && task && claimsRecord(wait, task)) waits.set(task, continuedWait(task.budgetWait, wait));
    }
    for (const task of slot.live)
      if (task.budgetWait !== waits.get(task)) notes.push(amend(task, { budgetWait: waits.get(task) }));
    return { granted, postponed, notes };
  };
};
