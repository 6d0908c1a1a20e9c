import { TswarmError } from "#base/errors.ts";
import { netnsPathOf } from "#net/exec/kernel.ts";
import { netnsExists } from "#net/kernel/netns.ts";
import { runningThread } from "#net/kernel/running-thread.ts";
import { containerNs } from "#net/model/ifname.ts";
import { mainProcess, type User, userOf } from "#node-agent/api/streams/probes/processes.ts";
import type { TaskRunner } from "#node-agent/tasks/reconcile/task-runner.ts";
import type { ProbeResult } from "#proto/gen/control.ts";
import type { Task } from "#proto/gen/types.ts";

/** Where a probe runs: in the namespaces of a task, or in the host's. */
export type Place = {
  /** null: the namespace of this process. */
  readonly netnsPath: string | null;
  readonly pid: number | "self";
  readonly task?: Task;
  /** The user of the task's program. */
  readonly owner?: User | undefined;
  /** Whether the container is frozen for a backup now. */
  isHeld?(): boolean | undefined;
};

export type Result = Partial<Omit<ProbeResult, "index">>;

/** The proxy has only a network namespace of its own. Throws `conflict` if there is none. */
export const placeOfProxy = (runDir: string, id: string): Place => {
  const netnsPath = netnsPathOf(runDir, containerNs(id));
  if (!netnsExists(netnsPath!)) throw new TswarmError("conflict", "the proxy is not running");
  return { netnsPath, pid: "self" };
};

/** The host for an empty id. Throws `conflict` if the task has no process. */
export const placeOf = (tasks: Pick<TaskRunner, "get">, taskId: string): Place => {
  if (taskId === "") return { netnsPath: null, pid: "self" };
  const running = tasks.get(taskId);
  const pid = runningThread(running?.pid ?? 0);
  if (running === undefined || pid === undefined) throw new TswarmError("conflict", "the container is not running");
  return {
    netnsPath: `/proc/${pid}/ns/net`,
    pid,
    task: running.task,
    isHeld: () => tasks.get(taskId)?.isHeld,
    // Pings don't need it, and there are thousands of them.
    get owner() {
      return userOf(mainProcess(pid)) ?? userOf(pid);
    },
  };
};
