// Watches on which of its published ports a task listens. `steps/listeners.ts` decides for which ones it waits.

import { sameData } from "#base/same-data.ts";
import { sleepWith } from "#base/sleep.ts";
import { type Entry, withOwnStatus } from "#node-agent/tasks/reconcile/entry.ts";
import { publishedPorts } from "#node-agent/tasks/reconcile/readiness.ts";
import type { StatusContext } from "#node-agent/tasks/reconcile/statuses.ts";
import { ANY_PORT_MS, awaitedPorts, pollDelayMs } from "#node-agent/tasks/steps/listeners.ts";
import { TaskState } from "#proto/gen/types.ts";
import { knownListeners } from "#proto/model/task.ts";
import { errorFields, taskError } from "#proto/model/task-error.ts";

const knownPorts = (entry: Entry): readonly string[] => knownListeners(withOwnStatus(entry))?.ports ?? [];

export const createListeners = ({ clock, logger, sockets, statuses, view }: StatusContext) => {
  const sleep = sleepWith(clock);
  const watched = new Map<Entry, AbortController>();

  const stop = (entry: Entry): void => {
    watched.get(entry)?.abort();
    watched.delete(entry);
  };

  const endWait = (entry: Entry): void => {
    entry.awaitsListener = false;
    entry.changes.notify();
  };

  const follow = async (entry: Entry, former: readonly string[], signal: AbortSignal): Promise<void> => {
    const since = clock.monotonic();
    while (!signal.aborted) {
      const published = publishedPorts(entry.task, view());
      if (published.length === 0) return endWait(entry);
      const open = await sockets.listening(entry.status.pid, published);
      if (signal.aborted) return;
      const ageMs = clock.monotonic() - since;
      const awaited = entry.awaitsListener ? awaitedPorts({ published, former, open }, ageMs) : [];
      const isLate = ageMs >= ANY_PORT_MS;
      if (awaited.length === 0) {
        const isNews = (open.length > 0 || isLate) && !sameData(knownPorts(entry), open);
        if (isNews) statuses.update(entry, { listening: { ports: open } });
        if (entry.awaitsListener) endWait(entry);
        if (isLate || open.length === published.length) return;
      } else if (isLate && entry.status.error === "")
        statuses.update(entry, errorFields(taskError("not_listening", { ports: awaited.join(", ") })));
      await sleep(pollDelayMs(ageMs, awaited.length > 0), signal);
    }
  };

  return {
    /** Call it after the health checks have begun: a task that has one does not wait for its ports. */
    start(entry: Entry): void {
      const { task, status } = entry;
      const former = knownPorts(entry);
      const isStarting = status.state < TaskState.TASK_RUNNING;
      entry.awaitsListener = isStarting && status.health === undefined && former.length > 0;
      if (!isStarting && former.length > 0) return;
      const control = new AbortController();
      watched.set(entry, control);
      follow(entry, former, control.signal).catch((error) => {
        logger.error("failed to find the ports on which a task listens", { task: task.id, error });
        endWait(entry);
      });
    },
    stop,
    close(): void {
      for (const entry of watched.keys()) stop(entry);
    },
  };
};
