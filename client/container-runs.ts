// Decides when the start, stop or kill of a container is complete. The agent often knows that earlier than the managers, but the
// client's next request must find them informed.
import { parseSignal } from "#base/signal.ts";
import type { Connection } from "#client/connection.ts";
import { readTask, untilTask } from "#client/watch.ts";
import { type Task, TaskState } from "#proto/gen/types.ts";
import { isAtRest, isUp } from "#proto/model/container.ts";
import { hasEnded, observed } from "#proto/model/task.ts";

/** Why the task has no node yet. Empty if it has one, or if it was not scheduled yet. */
export const pendingReason = (task: Task): string =>
  observed(task) < TaskState.TASK_ASSIGNED ? (task.status?.error ?? "") : "";

/**
 * Waits until a run has a process, has ended, or has to wait for a node. Returns that state, also if the managers have deleted
 * the container at once because of `--rm`.
 */
export const untilStarted = (connection: Connection, begun: Task, signal: AbortSignal): Promise<Task | undefined> =>
  untilTask(
    connection,
    begun,
    signal,
    (now) => now.run >= begun.run && (isUp(now) || hasEnded(now) || pendingReason(now) !== ""),
  );

/** Waits until a container does not run, or another client has started it again. */
export const untilStopped = (connection: Connection, { id, run }: Task, signal?: AbortSignal): Promise<unknown> =>
  untilTask(connection, id, signal, (now) => isAtRest(now) || (now.run > run && isUp(now)));

/**
 * Applies a signal to a standalone container that waits for its restart, and so has no process. A signal that would have ended
 * the container ends its restarts.
 */
export const killRestarting = async (
  connection: Connection,
  task: Task,
  signal: string,
  stopSignal: string,
  abort?: AbortSignal,
): Promise<void> => {
  if (!["KILL", stopSignal].map(parseSignal).includes(parseSignal(signal || "KILL"))) return;
  await (await connection.control()).stopContainer({ ref: task.id, graceMs: 0, signal: "" });
  await untilStopped(connection, task, abort);
};

/**
 * Waits until the managers know the end that a node shows. Before that they would ignore a start, and report this end as the
 * next one.
 * @param task as the agent knows it
 */
export const untilEndIsKnown = async (connection: Connection, task: Task, signal: AbortSignal): Promise<void> => {
  if (!hasEnded(task)) return;
  const isKnown = (now: Task | undefined): boolean => now === undefined || hasEnded(now) || now.run > task.status!.run;
  // Unlike the watch, this call fails if there is no manager.
  if (!isKnown(await readTask(await connection.control(), task.id)))
    await untilTask(connection, task.id, signal, isKnown);
};
