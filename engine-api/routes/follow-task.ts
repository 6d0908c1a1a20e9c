// Follows the state of a container as the managers know it. The agent often knows it earlier, but the client's next request
// must find the managers informed.

import type { Api } from "#engine-api/http/route.ts";
import { beforeNextManager, isGone } from "#engine-api/routes/next-manager.ts";
import type { Task } from "#proto/gen/types.ts";
import { hasEnded } from "#proto/model/task.ts";

/** Returns undefined if the task was removed. */
export const readTask = async ({ control }: Pick<Api, "control">, ref: string): Promise<Task | undefined> => {
  try {
    return (await control.getTask({ ref })).task;
  } catch (error) {
    if (isGone(error)) return undefined;
    throw error;
  }
};

/**
 * Yields the task now, and after each change. Ends when it is removed, or when `signal` is aborted. Continues with another
 * manager when one is lost.
 */
export async function* followTask(api: Pick<Api, "control">, id: string, signal: AbortSignal): AsyncGenerator<Task> {
  const selectors = [{ table: "task", id, serviceId: "", nodeId: "" }];
  while (!signal.aborted)
    try {
      let isFirst = true;
      let readVersion = 0;
      for await (const { events } of api.control.watch({ selectors }, { signal })) {
        // All changes after the first message arrive as events, so read the present state now.
        const task = isFirst ? await readTask(api, id) : undefined;
        if (isFirst && task === undefined) return;
        readVersion = task?.meta?.version ?? readVersion;
        if (task !== undefined) yield task;
        isFirst = false;
        for (const { action, object } of events) {
          if (action === "remove") return;
          const changed = object?.object?.$case === "task" ? object.object.value : undefined;
          // Events can be older than the state that was read.
          if (changed !== undefined && (changed.meta?.version ?? 0) >= readVersion) yield changed;
        }
      }
    } catch (error) {
      await beforeNextManager(error, signal);
    }
}

/** Waits until the condition is true. Returns the task then, or undefined if it was removed before. */
export const untilTask = async (
  api: Pick<Api, "control">,
  id: string,
  signal: AbortSignal,
  condition: (task: Task) => boolean,
): Promise<Task | undefined> => {
  for await (const task of followTask(api, id, signal)) if (condition(task)) return task;
  return undefined;
};

/**
 * Waits until the managers know the end that this node shows. Before that they would ignore a start, and report this end as the
 * next one.
 * @param task as the agent knows it
 */
export const untilEndIsKnown = async (api: Pick<Api, "control">, task: Task, signal: AbortSignal): Promise<void> => {
  if (!hasEnded(task)) return;
  const isKnown = (now: Task | undefined): boolean => now === undefined || hasEnded(now) || now.run > task.status!.run;
  // Unlike the watch, this call fails if there is no manager.
  if (!isKnown(await readTask(api, task.id))) await untilTask(api, task.id, signal, isKnown);
};
