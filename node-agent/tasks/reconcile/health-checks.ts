// Runs the health checks of all containers on this node.

import { crc32 } from "node:zlib";
import { TswarmError } from "#base/errors.ts";
import { createFairLimiter } from "#base/flow-control/fair-limiter.ts";
import { createRarerReports, type RarerReports } from "#base/flow-control/rarer-reports.ts";
import type { Probe, ProbeResult } from "#node-agent/containers/runtime/runtime.ts";
import type { Entry } from "#node-agent/tasks/reconcile/entry.ts";
import { FAULT_PAUSES, type StatusContext } from "#node-agent/tasks/reconcile/statuses.ts";
import {
  afterCheck,
  type Check,
  checkOf,
  delayOf,
  firstProgress,
  hasNewFailure,
  type Progress,
} from "#node-agent/tasks/steps/health.ts";
import type { HealthLogEntry } from "#proto/gen/node.ts";
import type { CommandResult } from "#proto/gen/types.ts";
import { formatDuration } from "#specs/quantities.ts";

const MAX_CONCURRENT_CHECKS = 16;
/**
 * Checks that take longer don't count. They wait for something and need no CPU time. During an outage those of all
 * containers may hang.
 */
const BUSY_MS = 1_000;
/** The error of a task, which is written to the replicated state, contains this part of the output. */
const MAX_OUTPUT = 256;
/** As in Docker. */
const LOG_ENTRIES = 5;

type Checked = {
  readonly entry: Entry;
  readonly check: Check;
  readonly probe: Probe;
  /** Monotonic time in ms. */
  readonly startedAt: number;
  /** For failures that don't change the state. */
  readonly reports: RarerReports;
  progress: Progress;
  cancel: () => void;
};

/** Tools look for Docker's words. */
const logEntryOf = ({ code, output }: ProbeResult, start: number, end: number, check: Check): HealthLogEntry => {
  if (code !== undefined) return { start, end, exitCode: code, output };
  const late = `Health check exceeded timeout (${formatDuration(check.timeoutMs)})`;
  return { start, end, exitCode: -1, output: output === "" ? late : `${late}: ${output}` };
};

const resultOf = ({ start, exitCode, output }: HealthLogEntry): CommandResult => {
  const text = output.trim();
  return { at: start, exitCode, output: text.length > MAX_OUTPUT ? `${text.slice(0, MAX_OUTPUT)}…` : text };
};

export const createHealthChecks = (options: StatusContext) => {
  const { runtime, clock, logger, statuses, imageOf } = options;
  const limiter = createFairLimiter(MAX_CONCURRENT_CHECKS, clock, BUSY_MS);
  const running = new Map<Entry, Checked>();

  const report = ({ entry, check, progress, startedAt, reports }: Checked): void => {
    const [reported, { health }] = [entry.status.health, progress];
    const passes = health.failingSince === undefined;
    if (passes || health.state !== reported?.state) reports.cancel();
    const hasRecovered = passes && reported?.failingSince !== undefined;
    const nextCheckAt = clock.now() + delayOf(check, progress, clock.monotonic() - startedAt);
    if (hasRecovered || health.state !== reported?.state) statuses.setResults(entry, { health });
    else if (hasNewFailure(reported, health, nextCheckAt)) reports.request();
  };

  const run = async (checked: Checked): Promise<void> => {
    const { entry, check, startedAt } = checked;
    const { id, serviceId } = entry.task;
    let began = 0;
    let pauses = 0;
    let result: HealthLogEntry | undefined;
    try {
      await limiter.run(serviceId || id, async () => {
        if (running.get(entry) !== checked || entry.status.paused || entry.isHeld) return;
        began = clock.monotonic();
        pauses = entry.pauses;
        const at = clock.now();
        result = logEntryOf(await checked.probe.run(check.timeoutMs), at, clock.now(), check);
      });
    } catch (thrown) {
      // The agent could not start the program, for example for lack of file descriptors. This says nothing about the
      // container.
      const error = TswarmError.from(thrown).message;
      if (running.get(entry) === checked) logger.warn("failed to run health check, retrying", { task: id, error });
    }
    if (running.get(entry) !== checked) return;
    // A pause freezes the check too, so it may have taken too long.
    if (result !== undefined && entry.pauses === pauses) {
      checked.progress = afterCheck(check, checked.progress, resultOf(result), began - startedAt);
      const entries = [...(entry.healthLog?.entries ?? []), result].slice(-LOG_ENTRIES);
      entry.healthLog = { entries, failures: checked.progress.failures };
      report(checked);
    }
    schedule(checked);
  };

  /** @param share the part of the usual delay after which the next check begins */
  const schedule = (checked: Checked, share = 1): void => {
    const { check, progress, startedAt } = checked;
    const delay = delayOf(check, progress, clock.monotonic() - startedAt);
    checked.cancel = clock.after(delay * share, () => void run(checked));
  };

  const stop = (entry: Entry): void => {
    const checked = running.get(entry);
    running.delete(entry);
    checked?.cancel();
    checked?.reports.cancel();
    checked?.probe.close();
  };

  return {
    /** Starts to check a running container, if it or its image has a health check. */
    start(entry: Entry): void {
      const { task, status } = entry;
      const check = checkOf(task.spec?.container?.health, imageOf(task)?.config.healthCheck);
      if (check === undefined) {
        // The image with the health check may have been removed while no agent was running.
        if (status.health !== undefined) statuses.setResults(entry, { health: undefined });
        return;
      }
      const isAdopted = status.health !== undefined;
      const age = isAdopted ? Math.max(clock.now() - status.at, 0) : 0;
      const startedAt = clock.monotonic() - age;
      const probe = runtime.probe(task.id, check.args);
      const reports = createRarerReports(clock, FAULT_PAUSES, () =>
        statuses.setResults(entry, { health: checked.progress.health }),
      );
      const progress = firstProgress(status.health);
      const checked: Checked = { entry, check, probe, startedAt, reports, progress, cancel: () => {} };
      running.set(entry, checked);
      entry.healthLog &&= { ...entry.healthLog, failures: 0 };
      if (!isAdopted) statuses.setResults(entry, { health: checked.progress.health });
      // A restarted agent adopts all containers at once, and spreads their checks over the interval.
      schedule(checked, isAdopted ? crc32(task.id) / 2 ** 32 : 1);
    },
    stop,
    close(): void {
      for (const entry of [...running.keys()]) stop(entry);
    },
  };
};
