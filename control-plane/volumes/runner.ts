// The leader component for backups and restores (docs/design/backups.md). After each change that concerns them, it updates their
// records, and derives the jobs from these. So a new leader continues where the last one has ended.

import { TswarmError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { sleepWith } from "#base/sleep.ts";
import type { ReadTx, StateEvent } from "#control-plane/state/types.ts";
import type { Job, RunnerOptions } from "#control-plane/volumes/job.ts";
import { forgetWaits, restoreJobs } from "#control-plane/volumes/restore/jobs.ts";
import { updateRestores } from "#control-plane/volumes/restore/phases.ts";
import { removeLostNodes } from "#control-plane/volumes/restore/recovery.ts";
import { updateSeries } from "#control-plane/volumes/series.ts";
import type { Node } from "#proto/gen/types.ts";
import { checkJobs } from "./backup/check-job.ts";
import { createCleanup } from "./backup/cleanup-job.ts";
import { notingDamage } from "./backup/damage.ts";
import { saveJobs } from "./backup/save-jobs.ts";
import type { Waited } from "./backup/turn.ts";

/** Changes within this time share one pass. */
const GATHER_MS = 100;
/** Also without a change, because the clock may be set. */
const LONGEST_WAIT_MS = 60_000;
const RETRY_MS = 2_000;

const essence = (node: Node | undefined): unknown => {
  const { volumes, volumeOwners, hostname } = node?.description ?? {};
  return [volumes, volumeOwners, hostname, node?.spec, node?.status?.state, node?.status?.silence?.hostAnswers];
};

const matters = (state: ReadTx, { table, action, object, previous }: StateEvent): boolean => {
  if (table === "node") return action === "remove" || !sameData(essence(object), essence(previous));
  if (table === "volume") return true;
  if (table === "move") return object.phase !== previous?.phase;
  if (table !== "service") return table === "cluster" || table === "backup" || table === "restore";
  const hasPolicy = Boolean(object.spec?.backups.length || previous?.spec?.backups.length);
  return (hasPolicy || state.count("restore") > 0) && (object.pendingDelete || !sameData(object.spec, previous?.spec));
};

const isUsed = (state: ReadTx): boolean =>
  state.cluster()?.spec?.backup !== undefined ||
  state.count("backup") + state.count("restore") + state.servicesWithBackups().length > 0;

const collide = (a: Job, b: Job): boolean =>
  a.locks === "all" || b.locks === "all" || a.locks.some((lock) => b.locks.includes(lock));

const runUntil = (options: RunnerOptions, stopped: AbortSignal): void => {
  const { replicated, clock, logger } = options;
  const { state } = replicated;
  const running = new Map<Job, AbortController>();
  const cleanupJobs = createCleanup();
  const waited: Waited = new Map();
  let timer = { at: Number.POSITIVE_INFINITY, cancel: (): void => {} };
  let isPassing = false;

  const passAfter = (wantedMs: number): void => {
    const ms = Math.min(wantedMs, LONGEST_WAIT_MS);
    const at = clock.monotonic() + ms;
    if (stopped.aborted || at >= timer.at) return;
    timer.cancel();
    timer = { at, cancel: clock.after(ms, () => void pass()) };
  };

  const run = async (job: Job): Promise<void> => {
    const controller = new AbortController();
    const signal = AbortSignal.any([stopped, controller.signal]);
    running.set(job, controller);
    try {
      await job.run({ ...options, signal });
    } catch (thrown) {
      if (signal.aborted) return;
      const error = TswarmError.from(thrown);
      logger.warn("a backup or restore has failed", { job: job.key, error });
      await replicated
        .write((tx, { now }) => signal.aborted || job.fail(tx, now, error), { alone: true })
        .catch((failure) => {
          logger.warn("failed to record the failure of a backup or restore", { error: failure });
          return sleepWith(clock)(RETRY_MS, signal);
        });
    } finally {
      controller.abort();
      running.delete(job);
      passAfter(0);
    }
  };

  const startJobs = (): void => {
    const now = clock.now();
    const jobs = [
      ...restoreJobs(state).map(notingDamage),
      ...saveJobs(state, now, waited).sort((a, b) => a.at - b.at),
      ...cleanupJobs(state, now),
      ...checkJobs(state),
    ];
    const keys = new Set(jobs.map(({ key }) => key));
    for (const [{ key }, controller] of running) if (!keys.has(key)) controller.abort();
    const yields = jobs.some(({ isUrgent }) => isUrgent);
    for (const job of jobs) {
      const isBlocked = running.keys().some((other) => other.key === job.key || (!other.isIdle && collide(job, other)));
      if (job.at > now) passAfter(job.at - now);
      else if (!isBlocked && !(job.series && yields)) void run(job);
    }
  };

  const pass = async (): Promise<void> => {
    timer.at = Number.POSITIVE_INFINITY;
    if (isPassing) return passAfter(GATHER_MS);
    if (!isUsed(state) && running.size === 0) return;
    isPassing = true;
    try {
      await replicated.write(
        (tx, ctx) => {
          passAfter(removeLostNodes(tx, ctx) - ctx.now);
          updateRestores(tx, ctx.now);
          forgetWaits(tx, new Set(running.keys().map(({ key }) => key)));
          updateSeries(tx, ctx.now, (id) => running.keys().some(({ series }) => series === id));
        },
        { alone: true },
      );
      if (!stopped.aborted) startJobs();
      passAfter(LONGEST_WAIT_MS);
    } catch (error) {
      if (!stopped.aborted) logger.warn("failed to plan backups, retrying", { error });
      passAfter(RETRY_MS);
    } finally {
      isPassing = false;
    }
  };

  const unwatch = state.watch(({ events }) => {
    const isOfInterest = (event: StateEvent): boolean =>
      event.table !== "task" && isUsed(state) && matters(state, event);
    if (events.some((event) => event.table === "backup" || isOfInterest(event))) passAfter(GATHER_MS);
  });
  stopped.addEventListener("abort", () => {
    unwatch();
    timer.cancel();
  });
  passAfter(0);
};

/** `start` and `stop` must be called when this manager gains and loses the leadership. */
export const followBackups = (options: RunnerOptions): { start(): void; stop(): void } => {
  let leading = new AbortController();
  return {
    start() {
      leading = new AbortController();
      runUntil(options, leading.signal);
    },
    stop: () => leading.abort(),
  };
};
