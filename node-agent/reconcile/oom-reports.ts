// Reports the processes of running containers that the kernel has killed for lack of memory.

import { createRarerReports, type RarerReports } from "#base/flow-control/rarer-reports.ts";
import type { Entry } from "#node-agent/reconcile/entry.ts";
import { FAULT_PAUSES, type Statuses } from "#node-agent/reconcile/statuses.ts";
import type { TaskContext } from "#node-agent/reconcile/task-context.ts";

export type OomReports = {
  /** Returns the listener for `Runtime.wait`. */
  start(entry: Entry): (count: number) => void;
  /** Call it when the container has ended. The report of its end has the last count. */
  stop(entry: Entry): void;
  close(): void;
};

type Options = Pick<TaskContext, "clock"> & { readonly statuses: Pick<Statuses, "update"> };

export const createOomReports = ({ clock, statuses }: Options): OomReports => {
  const running = new Map<Entry, RarerReports>();
  const stop = (entry: Entry): void => {
    running.get(entry)?.cancel();
    running.delete(entry);
  };
  return {
    start(entry) {
      running.set(
        entry,
        createRarerReports(clock, FAULT_PAUSES, () => statuses.update(entry, {})),
      );
      return (count) => {
        // An earlier agent process may have reported them.
        if (count <= (entry.status.oomKills?.count ?? 0)) return;
        entry.status = { ...entry.status, oomKills: { count, lastAt: clock.now() } };
        running.get(entry)?.request();
      };
    },
    stop,
    close() {
      for (const entry of [...running.keys()]) stop(entry);
    },
  };
};
