// The leader loop. Changes of the state put the affected services and nodes into a work queue. A pass runs
// orchestrator, allocator and scheduler over one transaction, and proposes their writes as one command. Changes that
// arrive during a proposal are processed together by the next pass. 200 new tasks therefore get their addresses and
// nodes in a single log entry; larger numbers take several passes.

import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import { createHistogram, type HistogramCounts } from "#base/histogram.ts";
import type { Logger } from "#base/log.ts";
import { allocate } from "#control-plane/allocator/allocate.ts";
import type { Prefetch } from "#control-plane/nodes/dispatcher/prefetch.ts";
import { deleteRetiredNetworks } from "#control-plane/operations/networks/networks.ts";
import { deleteRetiredFiles } from "#control-plane/operations/secrets/files.ts";
import { orchestrate } from "#control-plane/orchestrator/orchestrate.ts";
import { schedule } from "#control-plane/scheduler/schedule.ts";
import type { ApplyResult, State, StateBatch, WriteContext } from "#control-plane/state/types.ts";
import { bundlesOf } from "#control-plane/store/bundles.ts";
import { MOST_CHANGES, splitChanges } from "#control-plane/store/split-changes.ts";
import type { Change, Command } from "#proto/gen/store.ts";
import { createImageGate } from "./image-gate.ts";
import { watchStaleStops } from "./stale-stops.ts";
import { type Work, WorkQueue } from "./work-queue.ts";

export type LeaderLoopOptions = {
  readonly replicated: {
    readonly state: State;
    context(): WriteContext;
    notAlone(): Promise<void>;
    /** Resolves when the command was applied on this manager. Rejects if leadership or the quorum was lost. */
    propose(command: Command): Promise<{ readonly result: ApplyResult }>;
  };
  /** Without it, tasks are replaced whether or not the nodes have the new images. */
  readonly prefetch?: Pick<Prefetch, "fetch">;
  readonly clock: Clock;
  readonly logger: Logger;
};

/** `start` must be called when this manager becomes the leader, `stop` when it is no longer the leader. */
export type LeaderLoop = {
  start(): void;
  stop(): void;
  /** The duration of all passes since the start of the process, in seconds. */
  passTimes(): HistogramCounts;
};

/** After a failed proposal the loop waits this long, and then decides again from the current state. */
const RETRY_MS = 500;

/**
 * The wall clock may be set, or stand still while the host is suspended, and timers don't notice that. So the loop looks
 * at the clock at least this often, and processes everything again after a step of more than a second.
 */
const CLOCK_CHECK_MS = 60_000;
const CLOCK_STEP_MS = 1_000;

/**
 * The orchestrator stops after writing this many objects in a pass, which cost about 0.1 ms each until they are proposed,
 * or after looking at this many tasks, which cost about 5 µs each.
 */
const LIMITS = { writes: 250, tasks: 2_500 };

/**
 * The scheduler stops after this time. Usual tasks take a small part of it, but one with many templates, constraints or ports
 * takes a hundred times as long.
 */
const SCHEDULE_MS = 50;

/**
 * The maximum number of changes per command after consecutive conflicts. Agents write statuses all the time, and one
 * changed task is enough to refuse a whole command. Smaller commands, down to one bundle of changes, succeed more
 * often. Bundles are independent, so the next pass can repeat the refused ones.
 */
const mostChanges = (conflicts: number): number => Math.max(1, MOST_CHANGES >> (4 * Math.min(conflicts, 4)));

/** The ids of the services whose tasks the command writes. */
const servicesOf = ({ changes }: Command): string[] =>
  changes.flatMap(({ object }) =>
    object?.object?.$case === "task" && object.object.value.serviceId !== "" ? object.object.value.serviceId : [],
  );

export const createLeaderLoop = ({ replicated, prefetch, clock, logger }: LeaderLoopOptions): LeaderLoop => {
  const { state } = replicated;
  let queue = new WorkQueue();
  /** When the next quarantine of an address ends (ms). */
  let allocatorWake = Number.POSITIVE_INFINITY;
  /** The services that may still lack a virtual IP or port, which an automatic rollback can find taken. */
  let incomplete = new Set<string>();
  /** The number of consecutive passes with refused commands. */
  let conflicts = 0;
  /** Grows when the loop is stopped, so that a pass in progress notices it. */
  let generation = 0;
  let unwatch: (() => void) | undefined;
  let cancelPass: (() => void) | undefined;
  let cancelTimer: (() => void) | undefined;
  let inFlight = false;
  const wallOffset = (): number => clock.now() - clock.monotonic();
  /** The offset between the wall clock and the monotonic clock in the last pass. */
  let lastOffset = wallOffset();
  const passTimes = createHistogram();

  const wake = (serviceId: string): void => {
    queue.postpone([serviceId]);
    schedulePass();
  };
  const gate = prefetch && createImageGate(prefetch, clock, wake);
  const stops = watchStaleStops(state);

  const onChange = (batch: StateBatch): void => {
    gate?.stateChanged(batch);
    stops.stateChanged(batch);
    queue.stateChanged(batch);
    schedulePass();
  };

  const schedulePass = (): void => {
    if (inFlight || cancelPass !== undefined) return;
    cancelPass = clock.after(0, () => {
      cancelPass = undefined;
      const began = clock.monotonic();
      void pass().finally(() => passTimes.add((clock.monotonic() - began) / 1_000));
    });
  };

  const pass = async (): Promise<void> => {
    const started = generation;
    inFlight = true;
    try {
      const ctx = replicated.context();
      const offset = wallOffset();
      if (Math.abs(offset - lastOffset) > CLOCK_STEP_MS) queue.reset();
      lastOffset = offset;
      const work = queue.next(state, ctx.now);
      /** Keeps the service that has caused the error from stopping all others. */
      const isolate = (error: unknown): void => {
        const serviceId = queue.failed(work, ctx.now);
        if (serviceId === undefined) logger.error("reconcile pass failed, processing services one by one", { error });
        else logger.error("failed to reconcile service, retrying later", { serviceId, error });
        // The failure was caused by a network or node. These can't be left out, so the whole pass is retried.
        const hasServices = work.dirty === "all" || work.dirty.services.size > 0;
        if (!hasServices) throw error;
        inFlight = false;
        schedulePass();
      };
      let commands: Command[];
      try {
        commands = decide(ctx, work);
      } catch (error) {
        return isolate(error);
      }
      let conflict = false;
      const decidedFor = specVersions(commands);
      stops.decided(commands);
      for (const command of commands) {
        await replicated.notAlone();
        if (started !== generation) return;
        // The other commands took a while, and meanwhile a service was updated or removed, or has lost a replica.
        if (!isCurrent(command, decidedFor) || stops.isStale(command)) {
          conflict = true;
          continue;
        }
        let result: ApplyResult;
        try {
          ({ result } = await replicated.propose(command));
        } catch (error) {
          // The log refuses a command that is too large, and would do so in every pass.
          if (started === generation && TswarmError.from(error).code === "invalid") return isolate(error);
          throw error;
        }
        if (started !== generation) return;
        if (result.ok) continue;
        logger.debug("command refused because the state has changed", {
          table: result.table,
          id: result.id,
          reason: result.reason,
        });
        conflict = true;
      }
      conflicts = conflict ? conflicts + 1 : 0;
      if (conflict) queue.repeat(work);
      inFlight = false;
      if (queue.isEmpty()) setTimer();
      else schedulePass();
    } catch (error) {
      if (started !== generation) return;
      logger.warn("leader loop failed, retrying", { error: error instanceof Error ? error.message : String(error) });
      queue.reset();
      cancelTimer?.();
      cancelTimer = clock.after(RETRY_MS, () => {
        inFlight = false;
        schedulePass();
      });
    }
  };

  /** A service that is being removed has none, because it no longer keeps its networks from being removed. */
  const versionOf = (id: string): number | undefined => {
    const service = state.get("service", id);
    return service?.pendingDelete ? undefined : service?.specVersion;
  };

  /** The spec versions of the services to which the tasks in these commands belong. */
  const specVersions = (commands: readonly Command[]): Map<string, number | undefined> =>
    new Map(commands.flatMap(servicesOf).map((id) => [id, versionOf(id)]));

  const isCurrent = (command: Command, versions: ReadonlyMap<string, number | undefined>): boolean =>
    servicesOf(command).every((id) => versionOf(id) === versions.get(id));

  /** Runs the controllers over one transaction. Only `propose` makes their writes effective. */
  const decide = (ctx: WriteContext, { dirty, tasks, capacityChanged }: Work): Command[] => {
    const discard = (): Command[] => {
      queue.repeat({ dirty, tasks, capacityChanged });
      return [];
    };
    const { candidates } = queue;
    const wasLoading = candidates.isLoading;
    if (wasLoading && !candidates.load(state)) return discard();
    const tx = state.begin();
    deleteRetiredNetworks(tx);
    deleteRetiredFiles(tx);
    const done = orchestrate(tx, ctx, dirty, LIMITS, gate?.waits, queue.idleSlots);
    const { services, wakes, postponed, created } = done;
    queue.awaitRoom(done.awaitingRoom);
    queue.setTimers(services, wakes);
    queue.postpone(postponed);
    const waiting = [...tasks, ...created];
    if (waiting.length > 0 && !wasLoading && !candidates.load(state)) return discard();
    const scope = { tasks: waiting, services: capacityChanged ? undefined : new Set([...services, ...incomplete]) };
    const allocated = allocate(tx, ctx, scope, queue.lastAddresses);
    allocatorWake = allocated.wakeAt ?? Number.POSITIVE_INFINITY;
    incomplete = new Set(allocated.incomplete);
    const until = clock.monotonic() + SCHEDULE_MS;
    const isOver = (): boolean => clock.monotonic() > until;
    const retryAt = (at: number): void => queue.retryTasksAt(at);
    queue.postponeTasks(schedule(tx, ctx, { tasks: waiting, isOver, retryAt }, candidates));
    if (gate?.admits(tx, created) === false) return discard();
    const bundles = (changes: readonly Change[]) => bundlesOf(changes, state);
    return splitChanges(tx.changes(), mostChanges(conflicts), bundles).map((changes) => ({
      id: ctx.newId(),
      time: ctx.now,
      changes,
    }));
  };

  const setTimer = (): void => {
    cancelTimer?.();
    cancelTimer = undefined;
    const at = Math.min(allocatorWake, queue.nextTimer());
    if (at === Number.POSITIVE_INFINITY) return;
    const leftMs = Math.max(at - clock.now(), 0);
    cancelTimer = clock.after(Math.min(leftMs, CLOCK_CHECK_MS), schedulePass);
  };

  return {
    passTimes: passTimes.counts,
    start: () => {
      if (unwatch !== undefined) return;
      queue = new WorkQueue();
      inFlight = false;
      unwatch = state.watch(onChange);
      schedulePass();
    },
    stop: () => {
      generation++;
      gate?.stop();
      unwatch?.();
      unwatch = undefined;
      cancelPass?.();
      cancelPass = undefined;
      cancelTimer?.();
      cancelTimer = undefined;
    },
  };
};
