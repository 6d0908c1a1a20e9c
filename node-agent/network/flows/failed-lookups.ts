// The names that containers have looked up without success, until somebody asks for them.
import { hasProbeUsed } from "#net/probe/used-ports.ts";
import { createFailureTimes } from "#node-agent/network/flows/failure-times.ts";

export type FailedLookup = {
  readonly taskId: string;
  readonly name: string;
  readonly count: number;
  /** How long ago this lookup first failed, also if nobody has asked then. */
  readonly failingMs: number;
  /** The monotonic time of the last failure. */
  readonly at: number;
};

export type FailedLookups = {
  /** Leaves out the queries of probes. */
  add(taskId: string, name: string, clientPort?: number): void;
  /** Returns what has failed since the last call. */
  take(): FailedLookup[];
};

/** Of one container. The lookups of further names are counted under the name "". */
const MAX_NAMES = 50;
export const LONGEST_QUERY_MS = 15_000;

export const createFailedLookups = (monotonic: () => number): FailedLookups => {
  const noteFailure = createFailureTimes(monotonic);
  let byTask = new Map<string, Map<string, FailedLookup>>();
  return {
    add(taskId, name, clientPort) {
      if (clientPort && hasProbeUsed("source", clientPort, LONGEST_QUERY_MS)) return;
      const counts = byTask.get(taskId) ?? new Map<string, FailedLookup>();
      byTask.set(taskId, counts);
      const key = counts.has(name) || counts.size < MAX_NAMES ? name : "";
      const count = (counts.get(key)?.count ?? 0) + 1;
      counts.set(key, { taskId, name: key, count, at: monotonic(), failingMs: noteFailure(`${taskId} ${name}`) });
    },
    take() {
      const taken = byTask;
      byTask = new Map();
      return [...taken.values()].flatMap((counts) => [...counts.values()]);
    },
  };
};
