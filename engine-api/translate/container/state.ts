// The state of a container in Docker's words.

import { humanDuration } from "#base/text/human-duration.ts";
import { startFailureText } from "#engine-api/translate/container/start-failure.ts";
import type { Task } from "#proto/gen/types.ts";
import { containerStatus, hasProcess } from "#proto/model/container.ts";
import { hasEnded } from "#proto/model/task.ts";

/** An ended task remembers its addresses, but another container may have them now. */
export const withHeldAddresses = (task: Task): Task => (hasEnded(task) ? { ...task, attachments: [] } : task);

/** Why the program could not be started, or "". A program that has only ended with another code than 0 has no error in Docker. */
export const startFailure = ({ status, startRefusal }: Task): string =>
  startRefusal ?? (status?.startedAt === 0 ? startFailureText(status.error, status.errorInfo) : "");

/** The column STATUS of `docker ps`: "Up 5 minutes (healthy)". @param now ms since the epoch */
export const statusText = (task: Task, now: number): string => {
  const { at = now, startedAt = 0 } = task.status ?? {};
  const since = hasProcess(task) ? startedAt || at : at;
  return containerStatus(task, humanDuration(Math.max(0, now - since)));
};
