// Finds the containers whose namespaces a standalone container uses. After a start of the node, restart policies start all
// containers at the same time. So a container waits for those that are about to start.
import { fieldError } from "#base/errors.ts";
import { containerNamed, type Entry, isWanted } from "#node-agent/tasks/reconcile/entry.ts";
import { TaskState } from "#proto/gen/types.ts";
import { joinedContainers } from "#proto/model/shared-namespaces.ts";
import { isEnded } from "#proto/model/task.ts";

const isAboutToStart = ({ assigned, task, status, container }: Entry): boolean => {
  if (!assigned || task.desiredState !== TaskState.TASK_RUNNING || container === "running") return false;
  return !isEnded(status.state) || task.run !== status.run;
};

export const createNamespaceOwners = (entries: ReadonlyMap<string, Entry>) => {
  const waiting = new Set<Entry>();
  const find = (ref: string): Entry | undefined => entries.get(ref) ?? containerNamed(entries.values(), ref);

  const mustWait = ({ task }: Entry): boolean =>
    joinedContainers(task).some((ref) => {
      const owner = find(ref);
      return owner !== undefined && isAboutToStart(owner);
    });

  return {
    /** Returns a running container by its id or name. Throws `conflict` if there is none. */
    running(ref: string): Entry {
      const owner = find(ref);
      if (owner?.container === "running") return owner;
      const reason = `can't join the namespaces of container ${owner?.task.name ?? ref}`;
      if (owner !== undefined)
        throw fieldError("conflict", "container", `${reason}: it is not running`, "Start it first");
      throw fieldError("conflict", "container", `${reason}: it is not on this node`, "Create this container again");
    },
    /** Waits while a container that `entry` joins is about to start. False if `entry` should no longer run by then. */
    async waitForStarts(entry: Entry): Promise<boolean> {
      waiting.add(entry);
      try {
        while (mustWait(entry)) {
          if (!isWanted(entry) || entry.changes.hasEnded()) return false;
          entry.changes.clear();
          await entry.changes.wait();
        }
        return true;
      } finally {
        waiting.delete(entry);
      }
    },
    /** Whether other containers use the network namespace of a task. */
    isNetworkJoined: (taskId: string): boolean =>
      entries.values().some(({ task, holdsResources }) => holdsResources && task.networkOwner === taskId),
    /** Must be called when the status of a task has changed. */
    statusChanged(): void {
      for (const entry of waiting) entry.changes.notify();
    },
  };
};

export type NamespaceOwners = ReturnType<typeof createNamespaceOwners>;
