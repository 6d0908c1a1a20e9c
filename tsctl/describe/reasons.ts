import { naturalOrder } from "#base/text/natural-order.ts";
import { someOf } from "#base/text/some-of.ts";
import type { Task } from "#proto/gen/types.ts";
import { changedAt, isWanted } from "#proto/model/task.ts";

const MOST_REASONS = 3;
const MOST_NAMES = 3;

const linesOf = (tasks: readonly Task[], field: "createReason" | "stopReason", verb: string): string[] => {
  const newestFirst = tasks.filter((task) => task[field]).sort((a, b) => changedAt(b) - changedAt(a));
  const groups = [...Map.groupBy(newestFirst, (task) => task[field]!.text)];
  return groups.slice(0, MOST_REASONS).map(([text, alike]) => {
    const names = [...new Set(alike.map(({ name }) => name))].sort(naturalOrder);
    return `${someOf(names, MOST_NAMES)}: ${verb} because ${text}`;
  });
};

/** The latest reasons why the present tasks of a service were created, and why earlier ones were stopped. */
export const reasonLines = (tasks: readonly Task[]): string[] => [
  ...linesOf(tasks.filter(isWanted), "createReason", "created"),
  ...linesOf(tasks, "stopReason", "an earlier task was stopped"),
];
