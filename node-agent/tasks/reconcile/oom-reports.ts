// Reports the processes of running containers that the kernel has killed for lack of memory.

import { createRarerReports, type RarerReports } from "#base/flow-control/rarer-reports.ts";
import type { Entry } from "#node-agent/tasks/reconcile/entry.ts";
import { FAULT_PAUSES, type StatusContext } from "#node-agent/tasks/reconcile/statuses.ts";

export const createOomReports = ({ clock, statuses }: StatusContext) => {
  const running = new Map<Entry, RarerReports>();
  const stop = (entry: Entry): void => {
    running.get(entry)?.cancel();
    running.delete(entry);
  };
  return {
    /** Returns the listener for `Runtime.wait`. */
    start(entry: Entry): (count: number) => void {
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
    /** Call it when the container has ended. The report of its end has the last count. */
    stop,
    close(): void {
      for (const entry of [...running.keys()]) stop(entry);
    },
  };
};
