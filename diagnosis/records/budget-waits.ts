// The words for a change that waits for the disruption budget. Commands and findings share them.

import { ownValue } from "#base/own-value.ts";
import type { BudgetWait } from "#proto/gen/types.ts";
import { budgetWaitText } from "#proto/model/budget-wait.ts";
import { duration } from "./text.ts";

const NOUNS: Readonly<Record<string, string>> = {
  rebalance: "rebalancing",
  respread: "respreading",
  volume_move: "move",
  constraint: "eviction",
  shutdown: "eviction",
};

/** Most codes are nouns already, such as "drain". */
export const changeNoun = (code: string): string => ownValue(NOUNS, code) ?? code.replaceAll("_", " ");

/** @param deadline that of the task's node (ms), or 0. It overrides the budget of a drain */
export const withDeadline = (wait: BudgetWait, deadline = 0): BudgetWait =>
  wait.change === "drain" && deadline > 0 ? { ...wait, until: Math.min(wait.until || deadline, deadline) } : wait;

/** How long until the change goes on without the replicas (ms). 0: it does not */
export const remainingMs = ({ until }: BudgetWait, now: number): number =>
  until === 0 ? 0 : Math.max(1_000, until - now);

/** The time of a replica does not run while its old task stops, or while its replacement has no node. */
const NOT_YET_LIMITED = "The wait has no time limit until a replacement can start";

/** What else ends the wait of a change that has no time at which it goes on. */
const OTHER_ENDS: Readonly<Record<string, string>> = {
  drain: NOT_YET_LIMITED,
  rebalance: NOT_YET_LIMITED,
  backup: "It fails after 30 min, or if a replica stays broken",
  respread: "It is cancelled if a replica stays broken",
};

export const limitText = (change: string, leftMs: number): string =>
  leftMs > 0
    ? `It goes on anyway in ${duration(leftMs)}`
    : (ownValue(OTHER_ENDS, change) ?? "The wait has no time limit");

/** Such as "the drain waits for web.1, which does not serve. It goes on anyway in 4 min". */
export const waitSentence = (wait: BudgetWait, now: number): string =>
  `the ${changeNoun(wait.change)} ${budgetWaitText(wait)}. ${limitText(wait.change, remainingMs(wait, now))}`;
