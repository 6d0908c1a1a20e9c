// Turns what the kernel and the DNS servers have seen into flows.

import type { Clock } from "#base/clock.ts";
import type { FlowCounter } from "#net/flows/counter.ts";
import { withoutProbes } from "#net/flows/counts.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import { readAttempts } from "#node-agent/network/flows/attempts.ts";
import { flowOf, flowOfLookup, type ResolvedName } from "#node-agent/network/flows/attribution.ts";
import type { Denials } from "#node-agent/network/flows/denials/denials.ts";
import type { FailedLookup } from "#node-agent/network/flows/failed-lookups.ts";
import { createFailureTimes } from "#node-agent/network/flows/failure-times.ts";
import { createHostLimit } from "#node-agent/network/flows/many-hosts.ts";
import { combineManyPorts } from "#node-agent/network/flows/many-ports.ts";
import { OUTSIDE, ownersOf } from "#node-agent/network/flows/owners.ts";
import {
  countOfAttempt,
  createRecentFailures,
  failedCounts,
  isInsistent,
} from "#node-agent/network/flows/recent-failures.ts";
import type { Flow } from "#proto/gen/control.ts";
import type { Task } from "#proto/gen/types.ts";
import { createFlowSums, flowKey } from "#proto/model/flow-sums.ts";
import { hasEnded } from "#proto/model/task.ts";

export type FlowReaderOptions = {
  /** Returns the lookups that have failed since the last call. */
  readonly failedLookups: () => readonly FailedLookup[];
  /** Without it, servers outside have only addresses. */
  readonly resolvedName?: ResolvedName;
  /** Without it, attempts are only seen while somebody looks. */
  readonly namespaceOf?: (task: Task) => { readonly path: string } | string;
  readonly denials?: Pick<Denials, "read" | "take" | "earlier" | "explains">;
  readonly view: () => View;
  /** The address of this node. */
  readonly nodeAddress: () => string;
  readonly transitRange?: string | undefined;
  readonly clock: Pick<Clock, "now" | "monotonic" | "after">;
};

export type FlowReader = {
  /** What is new. Within a second, these are only unanswered attempts. */
  read(counter: FlowCounter, isNewSecond: boolean): Flow[];
  takeLookups(): Flow[];
  /** Looks for attempts in the tables of the containers, unless that was begun within this time. */
  scan(maxAgeMs: number): Promise<void>;
  recent(): Flow[];
};

export const createFlowReader = (options: FlowReaderOptions): FlowReader => {
  const { failedLookups, resolvedName, namespaceOf, view, nodeAddress, transitRange, clock, denials } = options;
  const monotonic = (): number => clock.monotonic();
  const noteFailure = createFailureTimes(monotonic);
  const limitHosts = createHostLimit(monotonic);
  const recent = createRecentFailures(monotonic);
  /** Infinite while a scan runs. */
  let scannedAt = -Infinity;

  const summed = (flows: readonly Flow[]): Flow[] => {
    const sums = createFlowSums();
    flows.forEach(sums.add);
    return combineManyPorts(sums.all()).map((flow) =>
      flow.refused + flow.unanswered === 0 ? flow : { ...flow, failingMs: noteFailure(flowKey(flow)) },
    );
  };

  const withoutDenied = (flow: Flow | undefined): Flow[] => {
    if (flow === undefined) return [];
    if (!denials?.explains(flow)) return [flow];
    return flow.connections > 0 ? [{ ...flow, refused: 0, unanswered: 0 }] : [];
  };

  const takeLookups = (): Flow[] =>
    failedLookups().flatMap((lookup) => {
      const task = view().tasks.get(lookup.taskId);
      if (task === undefined) return [];
      const flow = flowOfLookup(lookup, task);
      recent.add(flow, monotonic() - lookup.at);
      return flow;
    });

  const scanTask = async (task: Task, ownerOf: ReturnType<typeof ownersOf>): Promise<void> => {
    const netns = hasEnded(task) ? undefined : namespaceOf?.(task);
    if (typeof netns !== "object") return;
    const found = (await readAttempts(netns.path)).flatMap((attempt) => {
      const count = countOfAttempt(attempt);
      const flow =
        ownerOf(count.local)?.localTask === task.id &&
        flowOf(count, (address) => ownerOf(address) ?? OUTSIDE, resolvedName);
      return flow ? { ...attempt, flow, isVacant: ownerOf(count.remote) === undefined } : [];
    });
    for (const same of Map.groupBy(found, ({ flow }) => flowKey(flow)).values()) {
      const { flow, isVacant, isStalled } = same[0]!;
      if (isVacant && !isInsistent(same)) continue;
      const ages = same.map(({ ageMs }) => ageMs);
      // Programs try once whether a server outside exists, such as the metadata service of a cloud.
      if (flow.to?.kind === "outside" && same.length === 1 && !isStalled) continue;
      recent.add({ ...flow, failingMs: Math.max(...ages) }, Math.min(...ages));
    }
  };

  return {
    takeLookups,
    recent: () => recent.all().filter((flow) => !denials?.explains(flow)),
    read(counter, isNewSecond) {
      const all = [...counter.takeUnanswered(), ...(isNewSecond ? counter.take() : [])];
      if (all.length === 0 && !isNewSecond) return [];
      denials?.read();
      const ownerOf = ownersOf(view(), nodeAddress(), transitRange);
      const counts = withoutProbes(all, (address) => ownerOf(address)?.end.kind === "service");
      const failed = failedCounts(counts).flatMap((count) => withoutDenied(flowOf(count, ownerOf, resolvedName)));
      // The answer of a distant server often arrives in the next second.
      for (const flow of summed(failed.filter(({ to, refused }) => refused > 0 || to?.kind !== "outside")))
        recent.add(flow, 0);
      const flows = limitHosts([
        ...counts.flatMap((count) => withoutDenied(flowOf(count, ownerOf, resolvedName))),
        ...(denials?.take() ?? []),
      ]);
      return summed([...flows, ...(isNewSecond ? takeLookups() : [])]);
    },
    async scan(maxAgeMs) {
      const now = monotonic();
      if (now - scannedAt < maxAgeMs) return;
      scannedAt = Infinity;
      try {
        const ownerOf = ownersOf(view(), nodeAddress(), transitRange);
        for (const task of [...view().tasks.values()]) await scanTask(task, ownerOf);
      } finally {
        scannedAt = now;
      }
    },
  };
};
