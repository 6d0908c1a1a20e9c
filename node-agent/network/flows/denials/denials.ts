// Collects what network policies deny or audit on this node, all the time, for flows, metrics and events.
import type { Clock } from "#base/clock.ts";
import { isAddressOfWorkload } from "#net/model/workload-address.ts";
import type { Denial, PolicyKernel } from "#net/policy/types.ts";
import { hasProbeUsed } from "#net/probe/used-ports.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import { flowOfLookup, type ResolvedName } from "#node-agent/network/flows/attribution.ts";
import { LONGEST_QUERY_MS } from "#node-agent/network/flows/failed-lookups.ts";
import { Flow } from "#proto/gen/control.ts";
import type { Task } from "#proto/gen/types.ts";
import { EARLIER_DENIALS } from "#proto/model/denials.ts";
import { addFlow, flowKey } from "#proto/model/flow-sums.ts";
import { workloadIdOf } from "#specs/policy/workload.ts";
import { createExpiring, type Expiring } from "./expiring.ts";
import { behindPublishedPort, type EndFinder, endsIn, flowOfDenial } from "./flow-of-denial.ts";
import { createOwnProbes, type OwnProbes } from "./own-probes.ts";
import { createReporter, type ReportOptions } from "./reports.ts";

type Counters = Pick<PolicyKernel, "onDenials" | "takeDenials">;
type Outcome = "denied" | "audited";

export type Denials = {
  follow(kernel: Counters): void;
  addLookup(taskId: string, name: string, clientPort: number, isAudited: boolean): void;
  /** Reads the kernel's counts now. */
  read(): void;
  /** The flows of the last seconds that were not taken yet. */
  take(): Flow[];
  /** The sums of the flows that had a denial in the last minutes. */
  earlier(): Flow[];
  /** Whether the flow's failed attempts are denials. The client's kernel can't tell them from other failures. */
  explains(flow: Flow): boolean;
  /** By the name of each service of this node. Standalone containers have the name "". */
  totals(outcome: Outcome): Record<string, number>;
  readonly probes: OwnProbes;
};

export type DenialsOptions = ReportOptions & {
  readonly clock: Pick<Clock, "after">;
  readonly view: () => View;
  readonly nodeAddress: () => string;
  readonly transitRange?: string | undefined;
  readonly resolvedName: ResolvedName;
};

const READ_MS = 500;
const FRESH_MS = 3_000;

/** What was counted for one workload, so that its port scan displaces no flows of others. */
type Account = Record<Outcome, number> & {
  readonly service: string;
  readonly fresh: Expiring<Flow>;
  readonly earlier: Expiring<Flow>;
};

const createAccounts = (view: () => View, monotonic: () => number) => {
  const accounts = new Map<string, Account>();
  const all = (): Account[] => {
    if (accounts.size === 0) return [];
    const present = new Set(view().tasks.values().map(workloadIdOf));
    for (const id of accounts.keys()) if (!present.has(id)) accounts.delete(id);
    return [...accounts.values()];
  };
  const open = (task: Task): Account => {
    all();
    const flows = (lifeMs: number) => createExpiring<Flow>(monotonic, lifeMs, EARLIER_DENIALS.flows);
    const [fresh, earlier] = [flows(FRESH_MS), flows(EARLIER_DENIALS.ms)];
    const account = { service: task.serviceName, denied: 0, audited: 0, fresh, earlier };
    accounts.set(workloadIdOf(task), account);
    return account;
  };
  /** Their sum must not fall when one of them is removed. */
  const standalone = { denied: 0, audited: 0 };
  const add = (task: Task, flow: Flow): void => {
    const account = accounts.get(workloadIdOf(task)) ?? open(task);
    const totals = task.serviceId === "" ? standalone : account;
    totals.denied += flow.denied ?? 0;
    totals.audited += flow.audited ?? 0;
    const key = flowKey(flow);
    for (const sums of [account.fresh, account.earlier]) sums.set(key, addFlow(sums.get(key), flow));
  };
  const totals = (outcome: Outcome): Record<string, number> => ({
    ...Object.fromEntries(all().map((account) => [account.service, account[outcome]])),
    "": standalone[outcome],
  });
  return { all, add, totals };
};

export const createDenials = (options: DenialsOptions): Denials => {
  const { clock, view, nodeAddress, transitRange, resolvedName, logger } = options;
  const monotonic = (): number => clock.monotonic();
  const probes = createOwnProbes(monotonic);
  const accounts = createAccounts(view, monotonic);
  const refused = createExpiring<true>(monotonic, FRESH_MS);
  const report = createReporter(options);
  const finders = new WeakMap<View, EndFinder>();
  let counters: Counters | undefined;

  /** The socket sees a published port where the link may see the server behind it, on another network. */
  const attemptKey = (flow: Flow): string => flowKey({ ...behindPublishedPort(view(), flow), networkId: "" });

  const add = (task: Task, flow: Flow): void => {
    accounts.add(task, flow);
    report(task.id, flow);
  };

  const addDenial = (denial: Denial): void => {
    const { link, direction, client, server, isAudited } = denial;
    const task = view().tasks.get(link.container);
    if (task === undefined) return;
    if (!finders.has(view())) finders.set(view(), endsIn(view(), nodeAddress(), transitRange));
    const other = finders.get(view())!(link.network, direction === "out" ? server : client);
    const flow = flowOfDenial(denial, task, other, resolvedName);
    if (!isAudited) refused.set(attemptKey(flow), true);
    const isReportedByClient =
      isAudited && direction === "in" && other.kind === "service" && !isAddressOfWorkload(client, other.id);
    if (!probes.claim(denial, other) && !isReportedByClient) add(task, behindPublishedPort(view(), flow));
  };

  const read = (): void => {
    try {
      counters?.takeDenials().forEach(addDenial);
    } catch (error) {
      logger.warn("failed to read the denials of network policies", { error });
    }
  };

  return {
    probes,
    read,
    totals: accounts.totals,
    follow(kernel) {
      counters = kernel;
      let readAt = -Infinity;
      // The first one is read at once: a container that fails for it may soon be removed.
      kernel.onDenials(() => {
        readAt = Math.max(monotonic(), Math.min(readAt, monotonic()) + READ_MS);
        clock.after(Math.max(0, readAt - monotonic()), read);
      });
      clock.after(READ_MS, read);
    },
    addLookup(taskId, name, clientPort, isAudited) {
      const task = view().tasks.get(taskId);
      if (task === undefined) return;
      if (hasProbeUsed("source", clientPort, LONGEST_QUERY_MS)) return probes.claimLookup(taskId, name, isAudited);
      const lookup = flowOfLookup({ name, count: 0, failingMs: 0 }, task);
      add(task, Flow.fromPartial({ ...lookup, [isAudited ? "audited" : "denied"]: 1, policy: {} }));
    },
    take: () =>
      accounts.all().flatMap(({ fresh }) => {
        const flows = fresh.values();
        for (const flow of flows) fresh.delete(flowKey(flow));
        return flows;
      }),
    earlier: () => accounts.all().flatMap(({ earlier }) => earlier.values()),
    explains: (flow) => counters !== undefined && refused.get(attemptKey(flow)) === true,
  };
};
