// Pings containers of other nodes now and then, from the containers of this node, because a firewall between the nodes or
// a broken switch can't be seen in the kernel. `tsctl net doctor` shows what does not answer.

import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { createTopic } from "#base/topic.ts";
import type { Measured } from "#net/probe/outcome.ts";
import { beginPings, notePing } from "#net/probe/used-ports.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import {
  afterPing,
  type PathProblem,
  type PathState,
  type PathTarget,
  problemsOf,
  sendersIn,
  silentOf,
  sourcesOf,
  targetsOf,
} from "#node-agent/network/reconciler/path-states.ts";
import type { Task } from "#proto/gen/types.ts";

const INTERVAL_MS = 2_000;
const TIMEOUT_MS = 1_000;
/** A path is a network on a node. Each is tried every 10 s, and less often if there are more than 100. */
const ROUNDS = 5;
const MAX_PATHS = 20;
/** Containers that are tried again in each round, when one of the same path does not answer. */
const MAX_SUSPECTS = 3;
/**
 * New containers neither send nor get pings for this long, because a slow node may not have applied their endpoints yet. There,
 * a ping or its answer would make a container ask for the new MAC in vain. The kernel asks three times and gives up a second
 * later. Connections that begin in this second fail with EHOSTUNREACH, even if the endpoint has been applied meanwhile.
 */
const SETTLE_MS = 10_000;

export type PathProbes = {
  readonly problems: () => readonly PathProblem[];
  /** The containers that are out of reach. */
  readonly silent: () => readonly PathTarget[];
  /** Tries the containers again that did not answer. */
  recheck(): Promise<void>;
  /** Adds a listener for the end of each round of pings. */
  onRound(listener: () => void): void;
  /** The number of pings since the start. */
  readonly counts: () => { readonly answered: number; readonly unanswered: number };
  stop(): void;
};

export type PathProbesOptions = {
  readonly view: () => View;
  /** The address of this node. Empty if it is not in a cluster. */
  readonly nodeAddress: () => string;
  /** The tasks of this node that have a network namespace. */
  readonly tasks: () => Iterable<Task>;
  readonly ping: (taskId: string, address: string, timeoutMs: number) => Promise<Measured>;
  /** Called with the address of a node when one of its containers, at `address`, has answered a task of this node. */
  readonly onAnswer?: (node: string, taskId: string, address: string) => void;
  readonly clock: Clock;
  readonly logger: Logger;
};

/** All containers that can be tried. It is computed again only after a change. */
type Known = {
  readonly endpoints: View["endpoints"];
  readonly workloads: View["workloads"];
  readonly address: string;
  readonly tasks: readonly Task[];
  readonly sendersTo: (target: PathTarget) => readonly Task[];
  readonly targets: readonly PathTarget[];
  /** Grouped by network and node. */
  readonly paths: readonly (readonly PathTarget[])[];
  /** By the key of each target. */
  readonly pathOf: ReadonlyMap<string, readonly PathTarget[]>;
  /** The monotonic time from which a container takes part, by task or by the key of a target. */
  readonly settledAt: ReadonlyMap<Task | string, number>;
};

const keyOf = ({ networkId, address }: PathTarget): string => `${networkId} ${address}`;

const knownOf = (
  view: View,
  address: string,
  tasks: readonly Task[],
  settledAtOf: (container: Task | string) => number,
): Known => {
  const sources = sourcesOf(tasks);
  const sendersTo = sendersIn(view, sources);
  const targets = targetsOf(view, sources, address).filter((target) => sendersTo(target).length > 0);
  const paths = [...Map.groupBy(targets, ({ networkId, node }) => `${networkId} ${node}`).values()];
  const pathOf = new Map(paths.flatMap((path) => path.map((target) => [keyOf(target), path] as const)));
  const settledAt: Known["settledAt"] = new Map([...tasks, ...pathOf.keys()].map((key) => [key, settledAtOf(key)]));
  return {
    endpoints: view.endpoints,
    workloads: view.workloads,
    address,
    tasks,
    sendersTo,
    targets,
    paths,
    pathOf,
    settledAt,
  };
};

const isCurrent = (known: Known, { endpoints, workloads }: View, address: string, tasks: readonly Task[]): boolean =>
  known.endpoints === endpoints &&
  known.workloads === workloads &&
  known.address === address &&
  known.tasks.length === tasks.length &&
  known.tasks.every((task, i) => task === tasks[i]);

export const startPathProbes = (options: PathProbesOptions): PathProbes => {
  const { view, nodeAddress, tasks, ping, clock, logger } = options;
  const counts = { answered: 0, unanswered: 0 };
  const rounds = createTopic();
  const states = new Map<string, PathState>();
  /** The keys of the containers that did not answer the latest ping. */
  const suspects = new Set<string>();
  let known = knownOf(view(), nodeAddress(), [...tasks()], () => clock.monotonic());
  let round = 0;
  /** The next path, by its position in the list of all. */
  let next = 0;

  const read = (): Known => {
    const current = [view(), nodeAddress(), [...tasks()]] as const;
    if (isCurrent(known, ...current)) return known;
    const before: Known["settledAt"] = known.settledAt;
    known = knownOf(...current, (container) => before.get(container) ?? clock.monotonic() + SETTLE_MS);
    for (const key of states.keys())
      if (!known.pathOf.has(key)) {
        states.delete(key);
        suspects.delete(key);
      }
    return known;
  };
  const isSuspect = (target: PathTarget): boolean => suspects.has(keyOf(target));
  const isSettled = (container: Task | string): boolean => known.settledAt.get(container)! <= clock.monotonic();

  const probe = async (targets: readonly PathTarget[], sendersTo: Known["sendersTo"]) => {
    const test = async (target: PathTarget): Promise<void> => {
      const from = sendersTo(target).filter(isSettled);
      if (from.length === 0 || !isSettled(keyOf(target))) return;
      // Each time from another container: one of them may have a firewall.
      const { id } = from[round % from.length]!;
      notePing(id, target.address);
      const { outcome } = await ping(id, target.address, TIMEOUT_MS);
      // The packet has not left the container.
      if (outcome === "blocked" || outcome === "failed") return;
      const isAnswered = outcome === "answered";
      const key = keyOf(target);
      counts[isAnswered ? "answered" : "unanswered"]++;
      if (isAnswered) options.onAnswer?.(target.node, id, target.address);
      // The container may have ended meanwhile.
      if (!read().pathOf.has(key)) return;
      states.set(key, afterPing(states.get(key), isAnswered, clock.now()));
      if (isAnswered) suspects.delete(key);
      else suspects.add(key);
    };
    await Promise.all(targets.map(test));
  };

  /** Chooses one container of the next paths, and some of each path with a container that did not answer. */
  const choose = ({ paths, pathOf }: Known): PathTarget[] => {
    const count = Math.min(Math.ceil(paths.length / ROUNDS), MAX_PATHS);
    const due = Array.from({ length: count }, () => paths[next++ % paths.length]!);
    const suspected = [...new Set([...suspects].map((key) => pathOf.get(key)!))].slice(0, MAX_PATHS);
    const usual = due.filter((path) => !suspected.includes(path)).map((path) => path[round % path.length]!);
    const again = suspected.flatMap((path) =>
      path.toSorted((a, b) => Number(isSuspect(b)) - Number(isSuspect(a))).slice(0, MAX_SUSPECTS),
    );
    return [...usual, ...again];
  };

  const tick = async (): Promise<void> => {
    const current = read();
    beginPings();
    await probe(choose(current), current.sendersTo);
    round++;
    if (!isStopped) void rounds.publish();
  };

  let cancel = (): void => {};
  let isStopped = false;
  const schedule = (): void => {
    if (isStopped) return;
    cancel = clock.after(INTERVAL_MS, () => {
      tick()
        .catch((error) => logger.warn("failed to ping containers of other nodes", { error }))
        .finally(schedule);
    });
  };
  schedule();

  return {
    problems() {
      const { sendersTo, targets } = read();
      if (suspects.size === 0) return [];
      return problemsOf(targets, (target) => states.get(keyOf(target)), view(), sendersTo, clock.now());
    },
    silent() {
      if (suspects.size === 0) return [];
      const { pathOf } = read();
      const suspected = new Set([...suspects].map((key) => pathOf.get(key)!));
      return [...suspected].flatMap((path) => silentOf(path, (target) => states.get(keyOf(target)), clock.now()));
    },
    async recheck() {
      const { sendersTo, targets } = read();
      await probe(targets.filter(isSuspect), sendersTo);
    },
    onRound: rounds.subscribe,
    counts: () => ({ ...counts }),
    stop() {
      isStopped = true;
      cancel();
    },
  };
};
