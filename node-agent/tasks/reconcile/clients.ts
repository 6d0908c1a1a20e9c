import { dnsCacheMs } from "#node-agent/tasks/reconcile/dns-caches.ts";
import { type Entry, isWanted } from "#node-agent/tasks/reconcile/entry.ts";
import { servedPorts, waitForListener } from "#node-agent/tasks/reconcile/readiness.ts";
import type { StatusContext } from "#node-agent/tasks/reconcile/statuses.ts";
import { drainedAddresses, drainLimitMs } from "#node-agent/tasks/steps/drain.ts";

/** How often the connections of a draining task are checked. */
const CHECK_MS = 100;
/** Shorter drains are not reported, because most tasks have no connections when they should stop. */
const REPORT_DRAIN_MS = 300;

export const createClients = ({ clock, logger, sockets, statuses, imageOf, view }: StatusContext) => {
  let interrupted = 0;
  return {
    /** The number of connections that were still open when a task was stopped. */
    interrupted: () => interrupted,

    /** Resolves when the started task listens on a port, should no longer run, or has taken too long. */
    waitUntilListening(entry: Entry): Promise<void> {
      const { task, netns, status } = entry;
      // With host networking, another process may be listening on the port.
      if (netns === "host") return Promise.resolve();
      const ports = servedPorts(task, imageOf(task)?.config.exposedPorts ?? [], view().published, view().routes);
      return waitForListener(sockets, status.pid, ports, async (ms) => {
        entry.changes.clear();
        await entry.changes.wait(ms);
        return !entry.changes.hasEnded() && entry.container === "running" && isWanted(entry);
      });
    },

    /** Checks once whether a task that should stop still has clients, and pauses if it has. */
    async drain(entry: Entry): Promise<void> {
      const { task } = entry;
      entry.drainingSince ??= clock.monotonic();
      const since = clock.monotonic() - entry.drainingSince;
      // A node that shuts down without managers gets no such confirmation.
      const isDrained = view().drained.has(task.id) || entry.haveManagersAnswered === false;
      if (isDrained) entry.removalMs ??= since;
      const limitMs = drainLimitMs(task, view(), entry.removalMs);
      const left = limitMs - since;
      const isUnlisted = isDrained && since - entry.removalMs! >= dnsCacheMs(task, view());
      const addresses = drainedAddresses(task, since, view());
      const mayEnd = isUnlisted || addresses !== undefined;
      const connections = mayEnd || left <= CHECK_MS ? await sockets.connections(entry.status.pid, addresses) : 0;
      if (mayEnd && connections === 0) {
        entry.unused = true;
        return;
      }
      if (since >= REPORT_DRAIN_MS && !entry.status.draining)
        statuses.update(entry, { draining: true, message: "draining", at: clock.now() });
      await entry.changes.wait(Math.max(Math.min(CHECK_MS, left), 0));
      if (clock.monotonic() - entry.drainingSince < limitMs) return;
      interrupted += connections;
      if (!isDrained)
        logger.warn("drain timed out before all nodes had removed the backend", { task: task.id, name: task.name });
    },
  };
};
