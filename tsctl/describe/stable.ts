// A task that fails again and again runs part of the time. This says so, by the same rule as `tsctl status`.
import { failureText } from "#diagnosis/findings/findings.ts";
import { taskRecord } from "#diagnosis/records/records-of.ts";
import { slotsOf } from "#diagnosis/records/slots.ts";
import type { Task } from "#proto/gen/types.ts";
import type { Condition } from "#tsctl/describe/description.ts";

/**
 * Empty unless a slot has failed repeatedly, and its task has not proven itself yet.
 * @param tasks tasks of one service, including the former ones
 * @param now ms since the epoch
 */
export const stable = (tasks: readonly Task[], now: number): Condition[] => {
  const records = tasks.map((task) => [task.id, taskRecord(task)] as const);
  const slots = slotsOf({ version: 0, update: null }, records, now);
  const [first, ...others] = slots.filter(({ look, task }) => look === "failed" && task.failures > 0);
  if (first === undefined) return [];
  const more = others.length === 0 ? "" : ` and ${others.length} more`;
  const text = `${first.task.name}${more}: ${failureText(first, now)}`;
  // The newest task may not have written anything yet.
  const remedy = `tsctl service logs --tail 50 ${tasks[0]!.serviceName}`;
  return [{ name: "stable", holds: false, since: first.task.failingSince, text, remedy }];
};
