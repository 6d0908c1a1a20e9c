// The containers of this node and their changes, for clients that don't need the managers' view. Nothing is computed while
// nobody watches.
import { fieldError, TswarmError } from "#base/errors.ts";
import { messageBytes } from "#base/message-bytes.ts";
import { createQueue, type Queue } from "#base/queue.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import { withPresentAddresses } from "#node-agent/network/lan/lan-addresses.ts";
import type { TaskStatusUpdate } from "#proto/gen/dispatcher.ts";
import type { ContainerPaths, HealthLog, ListContainersResponse, WatchContainersResponse } from "#proto/gen/node.ts";
import type { Task } from "#proto/gen/types.ts";
import { isDockerIdPrefix, taskIdOf } from "#proto/model/container-id.ts";

/** A client that has not read this much is disconnected, so that it can't fill the agent's memory. */
const MAX_UNREAD_BYTES = 16 << 20;

export type ContainerFeed = {
  /**
   * Returns all containers, or the one that `ref` means: an id, a name, or a unique prefix of an id. Throws `not_found` or, for a
   * prefix of several ids, `invalid`.
   */
  list(ref: string): ListContainersResponse;
  /** Serves WatchContainers. */
  watch(id: string, signal: AbortSignal): AsyncIterable<WatchContainersResponse>;
  /** To be called after each change of the node view. */
  viewChanged(): void;
  /** To be called with each status that the agent reports. */
  reported(update: TaskStatusUpdate): void;
  /** To be called when nothing of a task is left on this node. */
  removed(task: Task): void;
};

const findTask = (tasks: View["tasks"], ref: string): Task => {
  const exact = tasks.get(taskIdOf(ref) ?? ref);
  if (exact) return exact;
  const all = [...tasks.values()];
  const named = all.filter((task) => task.name === ref);
  // The tasks of a slot share their name. The newest one is meant.
  if (named.length > 0) return named.reduce((a, b) => (b.meta!.createdAt > a.meta!.createdAt ? b : a));
  const [task, ...others] = all.filter(({ id }) => isDockerIdPrefix(ref, id));
  if (others.length > 0)
    throw fieldError("invalid", "ref", `"${ref}" is the beginning of several ids`, "Write more of the id");
  if (task === undefined) throw new TswarmError("not_found", `there is no container ${ref} on this node`);
  return task;
};

/** `has`: something of a task is still on this node. */
type Runner = {
  statusOf(taskId: string): TaskStatusUpdate | undefined;
  has(taskId: string): boolean;
  pathsOf(taskId: string): ContainerPaths;
  healthLog(taskId: string): HealthLog | undefined;
};

export const createContainerFeed = (
  view: () => Pick<View, "tasks" | "networks">,
  { statusOf, has, pathsOf, healthLog }: Runner,
): ContainerFeed => {
  const watchers = new Set<{ readonly id: string; readonly queue: Queue<WatchContainersResponse> }>();
  let seen: View["tasks"] = new Map();
  const merged = new WeakMap<Task, Task>();

  /** The view has the statuses that the managers know. Returns the same object until something changes. */
  const withStatus = (task: Task, update: TaskStatusUpdate | undefined): Task => {
    if (update === undefined) return task;
    const { attachments } = withPresentAddresses(task, update.addresses);
    const last = merged.get(task);
    if (last?.attachments === attachments && last.status === update.status) return last;
    const next = { ...task, attachments, status: update.status };
    merged.set(task, next);
    return next;
  };

  const send = (task: Task, removed: boolean): void => {
    for (const watcher of watchers) {
      if (watcher.id !== "" && watcher.id !== task.id) continue;
      watcher.queue.push({ task, isFirst: false, removed });
      if (removed && watcher.id !== "") watcher.queue.end();
      if (watcher.queue.size > MAX_UNREAD_BYTES)
        watcher.queue.abort(new TswarmError("unavailable", "the client has not read the changes of containers"));
    }
  };

  const list = (ref: string): ListContainersResponse => {
    const { tasks, networks } = view();
    const found = ref === "" ? [...tasks.values()] : [findTask(tasks, ref)];
    return {
      tasks: found.map((task) => withStatus(task, statusOf(task.id))),
      networks: [...networks.values()],
      paths: ref === "" ? undefined : pathsOf(found[0]!.id),
      healthLog: ref === "" ? undefined : healthLog(found[0]!.id),
    };
  };

  return {
    list,
    async *watch(id, signal) {
      const queue = createQueue<WatchContainersResponse>(messageBytes);
      const isKnown = id === "" || view().tasks.has(id);
      if (!isKnown && !has(id)) return;
      for (const task of isKnown ? list(id).tasks : []) queue.push({ task, isFirst: true, removed: false });
      if (watchers.size === 0) seen = view().tasks;
      const watcher = { id, queue };
      watchers.add(watcher);
      signal.addEventListener("abort", queue.end, { once: true });
      if (signal.aborted) queue.end();
      try {
        yield* queue;
      } finally {
        watchers.delete(watcher);
      }
    },
    viewChanged() {
      if (watchers.size === 0) return;
      const { tasks } = view();
      const before = seen;
      seen = tasks;
      if (tasks === before) return;
      for (const [id, task] of tasks) if (before.get(id) !== task) send(withStatus(task, statusOf(id)), false);
      for (const [id, task] of before) if (!tasks.has(id) && !has(id)) send(task, true);
    },
    reported(update) {
      const task = watchers.size === 0 ? undefined : view().tasks.get(update.taskId);
      if (task !== undefined) send(withStatus(task, statusOf(task.id) ?? update), false);
    },
    removed(task) {
      if (!view().tasks.has(task.id)) send(task, true);
    },
  };
};
