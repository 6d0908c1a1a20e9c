// Decides when a client that waits for the end of a container gets its answer.

import type { Task } from "#proto/gen/types.ts";
import { containerExitCode, isUp } from "#proto/model/container.ts";
import { hasEnded } from "#proto/model/task.ts";

const CONDITIONS = ["not-running", "next-exit", "removed"] as const;
type ExitCondition = (typeof CONDITIONS)[number];

export const isExitCondition = (text: string): text is ExitCondition =>
  (CONDITIONS as readonly string[]).includes(text);

export type ExitWatch = {
  /** The answer, as soon as the condition is true. */
  readonly code: number | undefined;
  /** The exit code of the last state. */
  readonly last: number;
  readonly hasEnded: boolean;
  /** The container was restarted by a client. The managers do not know the exit code of the former run. */
  readonly isRestarted: boolean;
  see(task: Task): void;
};

/** @param first the container when the client began to wait */
export const createExitWatch = (condition: ExitCondition, first: Task): ExitWatch => {
  /** The container has had this many processes that have ended. It can be restarted before anybody sees its end. */
  const exitsOf = ({ status }: Task): string =>
    `${status?.run ?? 0}/${status?.restarts ?? 0}/${status?.startedAt ?? 0}`;
  const begun = exitsOf(first);
  const wasEnded = hasEnded(first);
  let code = condition === "not-running" && !isUp(first) ? containerExitCode(first) : undefined;
  let last = first;
  /** The last run that had a process, or 0. */
  let runningRun = isUp(first) ? (first.status?.run ?? 0) : 0;
  let isRestarted = false;
  return {
    get isRestarted() {
      return isRestarted;
    },
    get code() {
      return code;
    },
    get last() {
      return containerExitCode(last);
    },
    get hasEnded() {
      return hasEnded(last) && (!wasEnded || exitsOf(last) !== begun);
    },
    see(task) {
      const isRestartedByPolicy = (task.status?.restarts ?? 0) > (last.status?.restarts ?? 0);
      last = task;
      if (isUp(task)) {
        const run = task.status?.run ?? 0;
        if (condition !== "removed" && runningRun > 0 && run > runningRun) isRestarted = true;
        runningRun = run;
      }
      const isExit = hasEnded(task) ? !wasEnded || exitsOf(task) !== begun : isRestartedByPolicy;
      // A container that is restarted has ended too.
      if (condition !== "removed" && isExit) code = containerExitCode(task);
    },
  };
};
