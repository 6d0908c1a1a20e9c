// Keeps all containers from writing to volumes for a moment. The managers don't learn of it, so connections only wait.

import type { Runtime } from "#node-agent/containers/runtime/runtime.ts";
import type { Entry } from "#node-agent/tasks/reconcile/entry.ts";
import { TaskState } from "#proto/gen/types.ts";
import { writesTo } from "#proto/model/nested-paths.ts";

/** Returns false if a container may have run during `work`. */
type HoldWriters = (volumes: readonly string[], limitMs: number, work: () => Promise<void>) => Promise<boolean>;

/** Its process may begin before the agent has recorded that. */
const isStarting = ({ status, container }: Entry): boolean =>
  status.state === TaskState.TASK_STARTING && container === "created";

export const createHoldWriters =
  (entries: ReadonlyMap<string, Entry>, runtime: Pick<Runtime, "hold">): HoldWriters =>
  async (volumes, limitMs, work) => {
    const writers = (): Entry[] =>
      [...entries.values()].filter(({ task }) => volumes.some((name) => writesTo(task, name)));
    const running = (): Entry[] => writers().filter(({ container }) => container === "running");
    const summary = (): string =>
      JSON.stringify(running().map(({ task, status, pauses }) => [task.id, status.pid, status.paused, pauses]));
    using releases = new DisposableStack();
    const held = running().filter(({ status }) => !status.paused);
    for (const entry of held) {
      entry.pauses++;
      entry.isHeld = true;
      releases.defer(() => {
        entry.isHeld = false;
      });
    }
    const before = summary();
    const holds = [];
    for (const entry of held) {
      const hold = await runtime.hold(entry.task.id, limitMs);
      // A user may pause the container meanwhile.
      releases.defer(() => hold.release(entry.status.paused));
      holds.push(hold);
    }
    await work();
    return summary() === before && !writers().some(isStarting) && holds.every((hold) => hold.isIntact());
  };
