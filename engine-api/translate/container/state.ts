// The state of a container in Docker's words.

import { humanDuration } from "#base/text/human-duration.ts";
import { startFailureText } from "#engine-api/translate/docker-words.ts";
import type { Task } from "#proto/gen/types.ts";
import { containerStatus, hasProcess } from "#proto/model/container.ts";
import { hasEnded } from "#proto/model/task.ts";

export {
  containerExitCode as dockerExitCode,
  containerHealth as dockerHealth,
  containerState as dockerState,
} from "#proto/model/container.ts";

/** An ended task remembers its addresses, but another container may have them now. */
export const withHeldAddresses = (task: Task): Task => (hasEnded(task) ? { ...task, attachments: [] } : task);

/** Why the program could not be started, or "". A program that has only ended with another code than 0 has no error in Docker. */
export const startFailure = ({ status, startRefusal }: Task): string =>
  startRefusal ?? (status?.startedAt === 0 ? startFailureText(status.error) : "");

/** Whether the kernel has killed a process of the container for lack of memory. */
export const isOomKilled = ({ status }: Task): boolean => /out of memory/i.test(status?.error ?? "");

/** The column STATUS of `docker ps`: "Up 5 minutes (healthy)". @param now ms since the epoch */
export const statusText = (task: Task, now: number): string => {
  const { at = now, startedAt = 0 } = task.status ?? {};
  const since = hasProcess(task) ? startedAt || at : at;
  return containerStatus(task, humanDuration(Math.max(0, now - since)));
};
