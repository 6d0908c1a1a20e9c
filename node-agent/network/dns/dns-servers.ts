// The DNS servers of this node's containers, one in each network namespace. A server that fails is restarted until its
// task is removed. Its failures are not reported as errors of the node, because the container itself may use the port.

import { join } from "node:path";
import { TswarmError } from "#base/errors.ts";
import { realClock } from "#base/node/system.ts";
import type { Random } from "#base/random.ts";
import { createSupervisor, type Supervised, untilAborted } from "#base/supervisor.ts";
import { Forwarder } from "#net/dns/forwarder.ts";
import { hostResolvers } from "#net/dns/host-resolvers.ts";
import { type Outlet, outletIn } from "#net/dns/outlet.ts";
import { DNS_OUTCOMES, type DnsOutcome, DnsServer, type Outside } from "#net/dns/server.ts";
import { UPSTREAM_TIMEOUT_MS } from "#net/dns/upstream.ts";
import { DNS_PORT, DNS_SOCKET_PORT } from "#net/model/dns.ts";
import { DnsSockets } from "#node-agent/network/dns/dns-sockets.ts";
import { HANDOVER_MS, type Sockets } from "#node-agent/network/dns/handover.ts";
import type { Keeper } from "#node-agent/network/dns/keeper.ts";
import {
  createTaskNames,
  type NamePolicyView,
  type TaskNames,
  type TaskNamesOptions,
} from "#node-agent/network/dns/task-names.ts";
import { Zones, type ZoneView } from "#node-agent/network/dns/zones.ts";
import { createFailedLookups, type FailedLookup } from "#node-agent/network/flows/failed-lookups.ts";
import { createResolvedNames, type ResolvedNames } from "#node-agent/network/flows/resolved-names.ts";
import type { Task } from "#proto/gen/types.ts";
import { isVpnClient } from "#proto/model/vpn.ts";
import { workloadIdOf } from "#specs/policy/workload.ts";

/** The file that describes the sockets between two agents. */
export const dnsHandoverPath = (runDir: string): string => join(runDir, "dns-sockets.json");

export type DnsProblem = { readonly taskId: string; readonly text: string };

export type DnsServers = {
  /**
   * Starts the DNS server of a container, unless it has one already or no networks. Resolves when the server is ready.
   * Rejects if the first attempt fails, but continues trying until `stop`.
   */
  serve(task: Task): Promise<void>;
  /** Like `serve`, for a container that runs already. Errors are only logged. */
  adopt(task: Task): void;
  /**
   * Like `adopt`, for those tasks whose server does not have to wait until the kernel is configured. That takes seconds on a
   * node with many containers.
   */
  resume(tasks: Iterable<Task>): void;
  stop(taskId: string): Promise<void>;
  /** Answers the queries that were read, and leaves new ones in the sockets. */
  drain(): Promise<void>;
  /** Uses this view for all further answers. */
  update(view: ZoneView & NamePolicyView): void;
  stopAll(): Promise<void>;
  /** The forwarder of the host, and those of tasks with their own resolvers. */
  readonly forwarders: () => readonly { readonly forwarder: Forwarder; readonly task?: Task }[];
  /** The open sockets. Those for UDP have the id of their task as their name. */
  readonly sockets: () => Sockets;
  /** The tasks whose DNS server could not be started. */
  readonly problems: () => readonly DnsProblem[];
  /** The number of queries of all containers since the start, by outcome. */
  readonly queries: () => Readonly<Record<DnsOutcome, number>>;
  /** Returns the lookups that have failed since the last call. */
  readonly failedLookups: () => readonly FailedLookup[];
};

export type DnsServersOptions = TaskNamesOptions & {
  readonly netnsPath: (taskId: string) => string;
  /** Resolves external names for containers without their own resolvers (`--dns`). */
  readonly forwarder: Forwarder;
  readonly random: Random;
  readonly view: ZoneView & NamePolicyView;
  /** The `sockets` of an earlier agent, with the queries that have arrived since. Unused ones are closed. */
  readonly inherited?: Sockets;
  /** Whether the namespaces have the DNS filter. Without it, the servers occupy port 53. */
  readonly hasDnsFilters?: boolean;
  /** Gets copies of all open sockets. */
  readonly keeper?: Keeper;
  /** Gets the names that each task has resolved, by its id, as long as the task is served. */
  readonly resolvedNames?: Map<string, ResolvedNames>;
};

type Served = {
  task: Task;
  readonly own: Forwarder | undefined;
  readonly resolved: ResolvedNames;
  readonly names: TaskNames;
  /** Settled after the first attempt to start the server. */
  readonly started: PromiseWithResolvers<void>;
  /** Undefined while the server is not running. */
  server: DnsServer | undefined;
  /** Why the last attempt to start the server failed. Otherwise empty. */
  problem: string;
  supervised: Supervised | undefined;
};

/**
 * Returns the forwarder for the task's own resolvers (`--dns`), which replace those of the host. Its queries are sent
 * from the container's namespace, because only the container may be able to reach them.
 */
const ownForwarder = (task: Task, outlet: Outlet): Forwarder | undefined => {
  const dns = task.spec?.container?.dns ?? [];
  if (dns.length === 0) return undefined;
  return new Forwarder({
    upstreams: dns.map((address) => ({ address, port: DNS_PORT })),
    clock: realClock,
    timeoutMs: UPSTREAM_TIMEOUT_MS,
    outlet,
  });
};

export const hostForwarder = (): Forwarder =>
  new Forwarder({ upstreams: hostResolvers("/etc/resolv.conf"), clock: realClock, timeoutMs: UPSTREAM_TIMEOUT_MS });

const newServed = (task: Task, own: Forwarder | undefined, names: TaskNames): Served => ({
  task,
  own,
  names,
  resolved: createResolvedNames(),
  started: Promise.withResolvers(),
  server: undefined,
  problem: "",
  supervised: undefined,
});

const outsideOf = ({ task, own, names }: Served, ofHost: Forwarder): Outside => ({
  forwarder: own ?? ofHost,
  // A VPN client needs all names, and connects to the outside without the cluster.
  ...(!isVpnClient(task) && { gate: names.gate }),
  always: own !== undefined || isVpnClient(task),
  singleLabels: ndotsOf(task.spec?.container?.dnsOptions ?? []) === 0,
});

/** With `allow_to`, answers open the task's filters for their addresses. */
const needsKernel = (task: Task, { tasks, workloads }: NamePolicyView): boolean =>
  !tasks.has(task.id) || workloads.get(workloadIdOf(task))?.policy?.allowTo !== undefined;

export const createDnsServers = (given: DnsServersOptions): DnsServers => {
  const { netnsPath, forwarder, random, logger, inherited = new Map<string, number>() } = given;
  let latest = given.view;
  const supervisor = createSupervisor({ clock: realClock, logger, onChange: () => {} });
  const served = new Map<string, Served>();
  const zones = new Zones(latest);
  const queries = Object.fromEntries(DNS_OUTCOMES.map((outcome) => [outcome, 0])) as Record<DnsOutcome, number>;
  const failedLookups = createFailedLookups(() => realClock.monotonic());
  const onAnswer = (outcome: DnsOutcome): void => void queries[outcome]++;
  const sockets = new DnsSockets(inherited, given.keeper, given.hasDnsFilters ? DNS_SOCKET_PORT : DNS_PORT);
  /** The stand-in serves these tasks until they are adopted. */
  const waiting = new Set<string>();
  const cancelClosing = realClock.after(HANDOVER_MS, () => void sockets.closeUnusedExcept(waiting));

  const start = ({ task, resolved }: Served, outside: Outside): Promise<DnsServer> => {
    const hasBacklog = sockets.hasUnused(task.id);
    const onUnresolved = (name: string, port: number): void => failedLookups.add(task.id, name, port);
    const options = { zone: zones.of(task), outside, random, hasBacklog, onAnswer, onUnresolved };
    const opened = sockets.open(task.id, netnsPath(task.id), isVpnClient(task) ? DNS_PORT : undefined);
    return DnsServer.start({ ...options, ...opened, onForwarded: resolved.add });
  };

  const run = async (entry: Served, outside: Outside, signal: AbortSignal): Promise<void> => {
    try {
      const server = await start(entry, outside);
      // The zones may have changed while the server was starting.
      server.update(zones.of(entry.task));
      entry.server = server;
      entry.problem = "";
      entry.started.resolve();
      await untilAborted(signal);
      await sockets.release(entry.task.id);
      await server.close();
    } catch (error) {
      entry.problem = TswarmError.from(error).message;
      entry.started.reject(error);
      throw error;
    }
  };

  const stop = async (taskId: string): Promise<void> => {
    const entry = served.get(taskId);
    served.delete(taskId);
    given.resolvedNames?.delete(taskId);
    await Promise.all([sockets.closeUnused(taskId), entry?.supervised?.stop()]);
    entry?.own?.close();
  };

  const serve = async (task: Task): Promise<void> => {
    if (task.attachments.length === 0) return;
    const known = served.get(task.id);
    if (known) return known.started.promise;
    const names = createTaskNames(task, latest, given);
    const own = ownForwarder(task, outletIn(netnsPath(task.id), names.trust));
    const entry = newServed(task, own, names);
    served.set(task.id, entry);
    given.resolvedNames?.set(task.id, entry.resolved);
    entry.supervised = supervisor.keep(`names of ${task.id}`, (signal) =>
      run(entry, outsideOf(entry, forwarder), signal),
    );
    return entry.started.promise;
  };

  const adopt = (task: Task): void => void serve(task).catch(() => {});

  return {
    serve,
    adopt,
    stop,
    forwarders: () => [
      { forwarder },
      ...served.values().flatMap(({ own, task }) => (own ? [{ forwarder: own, task }] : [])),
    ],
    sockets: () => sockets.all(),
    queries: () => queries,
    failedLookups: failedLookups.take,
    problems: () =>
      [...served.values()].flatMap(({ task, problem }) => (problem === "" ? [] : { taskId: task.id, text: problem })),
    resume(tasks) {
      for (const task of tasks) {
        if (!sockets.hasUnused(task.id) || task.attachments.length === 0) continue;
        if (needsKernel(task, latest)) waiting.add(task.id);
        else adopt(task);
      }
    },
    async drain() {
      await Promise.all(served.values().map(({ server }) => server?.drain()));
    },
    update(view) {
      latest = view;
      const renewed = zones.update(view);
      for (const entry of served.values()) {
        entry.names.update(view);
        const task = view.tasks.get(entry.task.id) ?? entry.task;
        if (!renewed && task === entry.task) continue;
        entry.task = task;
        entry.server?.update(zones.of(task));
      }
    },
    async stopAll() {
      cancelClosing();
      await Promise.all([sockets.closeUnusedExcept([]), ...[...served.keys()].map(stop)]);
    },
  };
};

/** Returns the last ndots option, as libc does, or 0. */
const ndotsOf = (options: readonly string[]): number =>
  Number(options.findLast((o) => /^ndots:\d+$/.test(o))?.slice("ndots:".length) ?? 0);
