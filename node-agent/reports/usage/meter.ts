// Serves `tsctl stats` and `tsctl node stats`: measures the resource usage of this node or of its containers. While no
// client asks, it only takes the samples of the history.
import { availableParallelism } from "node:os";
import { setImmediate as nextTurn } from "node:timers/promises";
import type { Logger } from "#base/log.ts";
import { untilNextMultiple } from "#base/next-multiple.ts";
import type { Queue } from "#base/queue.ts";
import { sleepWith } from "#base/sleep.ts";
import type { Component } from "#base/supervisor.ts";
import { runningThread } from "#net/kernel/running-thread.ts";
import { type CounterSource, readCounters } from "#node-agent/containers/usage/container.ts";
import { type Counters, usageSince } from "#node-agent/containers/usage/counters.ts";
import { createHistory, type Measured } from "#node-agent/reports/usage/history.ts";
import { readHost } from "#node-agent/reports/usage/host.ts";
import { writtenBytes } from "#node-agent/reports/usage/written-bytes.ts";
import type { RunnerTask, TaskRunner } from "#node-agent/tasks/reconcile/task-runner.ts";
import { StatsResponse } from "#proto/gen/control.ts";
import type { AgentFrame, AgentStatsRequest } from "#proto/gen/dispatcher.ts";
import { SAMPLE_INTERVAL_MS } from "#proto/model/usage-history.ts";

const INTERVAL_MS = 1_000;
/** The agent measures less often if this much data waits for the manager. */
const MAX_WAITING_BYTES = 64 << 10;
/** A container that can't be read usually fails in every sample, and so do its neighbours. */
const WARN_EVERY_MS = 600_000;

export type Meter = {
  /**
   * Sends the usage of the first second. With `watch`, sends it every second until `signal` is aborted. With `files`, sends only
   * the sizes of the containers' files, at once, and with `history` only that.
   */
  serve(request: AgentStatsRequest, out: Queue<AgentFrame>, signal: AbortSignal): Promise<void>;
  /** Takes the samples of the history. */
  readonly keepHistory: Component;
  /** The counters of all containers by task id. Those of ended ones stay as long as the node remembers their tasks. */
  containers(): Promise<ReadonlyMap<string, Counters>>;
  /** The same for the running containers of a service. */
  ofService(serviceId: string): Promise<ReadonlyMap<string, Counters>>;
};

export type MeterOptions = CounterSource & {
  readonly tasks: Pick<TaskRunner, "statuses" | "get">;
  readonly tasksDir: string;
  readonly logger: Logger;
};

/** Counters by task id. Those of the host have the id "". */
type Reading = { readonly at: number; readonly counters: ReadonlyMap<string, Counters> };

type Failure = { readonly task: string; readonly error: unknown };

const ALL_CONTAINERS: AgentStatsRequest = { serviceIds: [], taskIds: [], hosts: false, watch: false };

export const createMeter = ({ tasks, tasksDir, runtime, clock, logger }: MeterOptions): Meter => {
  const selected = ({ serviceIds, taskIds }: AgentStatsRequest): RunnerTask[] => {
    const isAll = serviceIds.length === 0 && taskIds.length === 0;
    return tasks.statuses().flatMap(({ taskId }) => {
      const found = tasks.get(taskId);
      if (found === undefined || found.pid === 0) return [];
      return isAll || taskIds.includes(taskId) || serviceIds.includes(found.task.serviceId) ? [found] : [];
    });
  };

  /** Returns undefined if the container has ended. The runner learns that later, when its output is complete. */
  const readContainer = async ({ task, pid }: RunnerTask, withDetails = false): Promise<Counters | undefined> => {
    const thread = runningThread(pid);
    if (thread === undefined) return undefined;
    try {
      return await readCounters({ runtime, clock }, task.id, { thread }, withDetails);
    } catch (error) {
      if (tasks.get(task.id)?.pid !== pid || runningThread(pid) !== thread) return undefined;
      throw error;
    }
  };

  const read = async (request: AgentStatsRequest): Promise<Reading> => {
    const at = clock.monotonic();
    if (request.hosts) return { at, counters: new Map([["", { ...readHost(), at }]]) };
    const counters = new Map<string, Counters>();
    for (const task of selected(request)) {
      const read = await readContainer(task, request.taskIds.includes(task.task.id));
      if (read !== undefined) counters.set(task.task.id, read);
      // Reading hundreds of containers takes a while, and the agent has other work.
      await nextTurn();
    }
    return { at, counters };
  };

  const compare = (before: Reading, now: Reading): StatsResponse => {
    const cpus = availableParallelism();
    const usages = [...now.counters].map(([taskId, counters]) => ({
      taskId,
      usage: usageSince(before.counters.get(taskId) ?? { at: before.at }, counters, cpus),
    }));
    const host = usages.find(({ taskId }) => taskId === "")?.usage;
    return StatsResponse.fromPartial(host === undefined ? { containers: usages } : { host });
  };

  const sleep = sleepWith(clock);
  const history = createHistory();

  let warnedAt = Number.NEGATIVE_INFINITY;

  /** Logs the first failure of a sample, with the number of all. */
  const warnOf = (failures: readonly Failure[]): void => {
    if (failures.length === 0 || clock.monotonic() - warnedAt < WARN_EVERY_MS) return;
    warnedAt = clock.monotonic();
    logger.warn("failed to read the usage of containers", { containers: failures.length, ...failures[0] });
  };

  const sample = async (): Promise<void> => {
    const failures: Failure[] = [];
    const measured: Measured[] = [{ taskId: "", serviceId: "", counters: { ...readHost(), at: clock.monotonic() } }];
    for (const running of selected(ALL_CONTAINERS)) {
      const { id: taskId, serviceId } = running.task;
      // Standalone containers have no history.
      if (serviceId === "") continue;
      try {
        const counters = await readContainer(running);
        if (counters !== undefined) measured.push({ taskId, serviceId, counters });
      } catch (error) {
        failures.push({ task: taskId, error });
      }
      await nextTurn();
    }
    history.add(measured);
    warnOf(failures);
  };

  return {
    ofService: async (serviceId) => (await read({ ...ALL_CONTAINERS, serviceIds: [serviceId] })).counters,
    async containers() {
      const ended = tasks.statuses().flatMap(({ taskId }) => {
        const used = tasks.get(taskId)?.used;
        return used === undefined ? [] : [[taskId, used] as const];
      });
      return new Map([...ended, ...(await read(ALL_CONTAINERS)).counters]);
    },
    async keepHistory(signal) {
      while (!signal.aborted) {
        await sample();
        await sleep(untilNextMultiple(clock.now(), SAMPLE_INTERVAL_MS), signal);
      }
    },
    async serve(request, out, signal) {
      if (request.history)
        return out.push({ frame: { $case: "stats", value: StatsResponse.fromPartial({ histories: history.all() }) } });
      if (request.files) {
        const containers = Object.entries(await writtenBytes(tasksDir)).map(([taskId, filesBytes]) => ({
          taskId,
          filesBytes,
        }));
        return out.push({ frame: { $case: "stats", value: StatsResponse.fromPartial({ containers }) } });
      }
      let before = await read(request);
      do {
        await sleep(INTERVAL_MS, signal);
        if (signal.aborted) return;
        const now = await read(request);
        out.push({ frame: { $case: "stats", value: compare(before, now) } });
        before = now;
        await out.waitForRoom(MAX_WAITING_BYTES);
      } while (request.watch);
    },
  };
};
