// Stops the containers of a node that shuts down. The loop of each task does the work (tasks/steps/step.ts).
import type { Entry } from "#node-agent/tasks/reconcile/entry.ts";
import { stopOrder } from "#node-agent/tasks/steps/stop-order.ts";
import { TaskState } from "#proto/gen/types.ts";

const mayRun = ({ container, status }: Entry): boolean =>
  container === "running" || (container === "created" && status.state === TaskState.TASK_STARTING);

const stop = (entry: Entry | undefined): Promise<void> =>
  new Promise((resolve) => {
    if (entry === undefined) return resolve();
    entry.shutdown = "due";
    entry.onIdle = resolve;
    entry.changes.notify();
  });

/** Resolves when all containers have ended, except for those that can't be stopped. None is started any more. */
export const stopContainers = async (entries: ReadonlyMap<string, Entry>): Promise<void> => {
  for (const entry of entries.values()) entry.shutdown ??= "waiting";
  const running = [...entries.values()].filter(mayRun).map(({ task }) => task);
  for (const group of stopOrder(running)) await Promise.all(group.map(({ id }) => stop(entries.get(id))));
};
