// Performs what users ask of single containers without a change of their desired state: signals, pausing, and connections
// to their first process.
import { fieldError } from "#base/errors.ts";
import { parseSignal } from "#base/signal.ts";
import type { Attached, Attachments } from "#node-agent/tasks/reconcile/attachments.ts";
import type { Entry } from "#node-agent/tasks/reconcile/entry.ts";
import { createHoldWriters } from "#node-agent/tasks/reconcile/hold-writers.ts";
import type { StatusContext } from "#node-agent/tasks/reconcile/statuses.ts";

export type ContainerRequestsOptions = StatusContext & {
  readonly attachments: Pick<Attachments, "waitForStart">;
};

const KILL = parseSignal("KILL");

export const createContainerRequests = (options: ContainerRequestsOptions) => {
  const { runtime, attachments, imageOf, statuses, entries } = options;

  const find = (taskId: string): Entry => {
    const entry = entries.get(taskId);
    if (entry !== undefined) return entry;
    throw fieldError(
      "not_found",
      "container",
      `${taskId} is no longer on this node`,
      "List containers with `tsctl ps`",
    );
  };

  const running = (taskId: string): Entry => {
    const entry = find(taskId);
    if (entry.container === "running") return entry;
    throw fieldError("conflict", "container", `${entry.task.name} is not running`, "Start it with `tsctl start`");
  };

  return {
    /**
     * Sends a signal to the first process. SIGKILL and the container's stop signal also mean that it is not restarted.
     * Throws `conflict` if the container does not run, `invalid` for an unknown signal.
     */
    async kill(taskId: string, signal: string): Promise<void> {
      const entry = running(taskId);
      const number = parseSignal(signal || "KILL");
      if (number === undefined)
        throw fieldError("invalid", "signal", `"${signal}" is not a signal`, "Use a name such as SIGHUP, or a number");
      const stopSignal = entry.task.spec!.container!.stopSignal || imageOf(entry.task)?.config.stopSignal;
      if (number === KILL || number === parseSignal(stopSignal || "TERM")) entry.isKilled = true;
      // With cgroup v1, not even SIGKILL ends a frozen process.
      if (number === KILL && entry.status.paused) await runtime.pause(taskId, false);
      await runtime.signal(taskId, signal || "SIGKILL");
    },
    /** Throws `conflict` if the container does not run, or is paused already, or not paused. */
    async pause(taskId: string, isPaused: boolean): Promise<void> {
      const entry = running(taskId);
      if (entry.isHeld && !isPaused && !entry.status.paused)
        throw fieldError(
          "conflict",
          "container",
          `${entry.task.name} is not paused, but frozen for a backup`,
          "It continues by itself. See `tsctl backup status`",
        );
      if (entry.status.paused === isPaused)
        throw fieldError(
          "conflict",
          "container",
          `${entry.task.name} is ${isPaused ? "already" : "not"} paused`,
          "See its state with `tsctl ps`",
        );
      if (isPaused) entry.pauses++;
      await runtime.pause(taskId, isPaused);
      statuses.update(entry, { paused: isPaused });
    },
    holdWriters: createHoldWriters(entries, runtime),
    /** Connects to a running container at once, and to another one when it is started. Runs before `run` are ignored. */
    attach(taskId: string, run = 0): { readonly attached: Promise<Attached>; cancel(): void } {
      const entry = entries.get(taskId);
      if (entry?.container !== "running" || entry.status.run < run) return attachments.waitForStart(taskId, run);
      return { attached: Promise.resolve({ handle: runtime.attach(taskId) }), cancel: () => {} };
    },
  };
};

export type ContainerRequests = ReturnType<typeof createContainerRequests>;
