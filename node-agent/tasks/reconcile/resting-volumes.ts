// `consistent: stop` on the node. The leader says which tasks stop, and the node starts the same tasks again when the volume
// no longer rests. A rest exists only in memory, so it also ends with the agent. A new volume also rests, until the managers
// know of it.

import { TswarmError } from "#base/errors.ts";
import type { TaskVolumes } from "#node-agent/storage/volumes/task-volumes.ts";
import { type Entry, shouldRun } from "#node-agent/tasks/reconcile/entry.ts";
import { isResumable } from "#node-agent/tasks/steps/local-restart.ts";
import { TaskState, type TaskStatus } from "#proto/gen/types.ts";
import { writtenVolumes } from "#proto/model/data.ts";
import { writesTo } from "#proto/model/nested-paths.ts";
import { isStandalone, isStoppedForBackup, isWithdrawn } from "#proto/model/task.ts";

export type Rest = {
  /** Throws `unavailable` if a task still runs that should have stopped. */
  requireStopped(): void;
  /** Lets the tasks start. */
  end(): void;
};

export type RestingVolumes = {
  /** No task of a service starts to write to the volume until the rest ends, or `signal` is aborted. */
  begin(volume: string, signal: AbortSignal): Rest;
  keepsStopped(entry: Entry): boolean;
};

export const isWithdrawnForBackup = (status: TaskStatus): boolean => isWithdrawn(status) && isStoppedForBackup(status);

/** After a reboot, the usual rules decide whether the task starts. */
export const stopsForBackup = ({ status, exit }: Entry): boolean =>
  isWithdrawnForBackup(status) && !exit?.nodeRestarted;

const writes = ({ task }: Entry, volume: string): boolean => !isStandalone(task) && writesTo(task, volume);

export type UnreportedVolumes = {
  /** Whether the managers may not know that this node has the volume's files. If so, the next report calls `wake`. */
  isUnreported(name: string, wake: () => void): boolean;
};

/** The managers may replace such a task on another node, so it must not write data of which they don't know. */
const awaitsReport = ({ task, status, changes }: Entry, reports: UnreportedVolumes): boolean => {
  const hasStarted = status.state >= TaskState.TASK_STARTING || status.restarts > 0;
  if (hasStarted || isStandalone(task) || task.fixedNodeId !== "") return false;
  return writtenVolumes(task).some((name) => reports.isUnreported(name, changes.notify));
};

export const createRestingVolumes = (
  entries: ReadonlyMap<string, Entry>,
  reports: UnreportedVolumes & Pick<TaskVolumes, "awaitsFiles">,
): RestingVolumes => {
  const volumes = new Map<Rest, string>();
  return {
    keepsStopped: (entry) =>
      awaitsReport(entry, reports) ||
      (entry.status.state === TaskState.TASK_READY && reports.awaitsFiles(entry.task, entry.changes.notify)) ||
      volumes.values().some((volume) => writes(entry, volume)),
    begin(volume, signal) {
      signal.throwIfAborted();
      const writers = (): Entry[] => [...entries.values()].filter((entry) => writes(entry, volume));
      const rest: Rest = {
        requireStopped() {
          const running = writers().find(
            (entry) => entry.container === "running" && shouldRun(entry) && isResumable(entry.task),
          );
          if (running !== undefined) throw new TswarmError("unavailable", `${running.task.name} has not stopped`);
        },
        end() {
          signal.removeEventListener("abort", rest.end);
          if (volumes.delete(rest)) for (const entry of writers()) entry.changes.notify();
        },
      };
      volumes.set(rest, volume);
      signal.addEventListener("abort", rest.end);
      return rest;
    },
  };
};
