// Jobs with a schedule. A run begins with a new spec version of the service, and `scale` then replaces the tasks of the
// last run, as after an update of a job without schedule. Everything is in `service.runs`, which changes together with the
// time of the next run, so a new leader neither repeats nor forgets one.
import type { CodedText } from "#base/coded-text.ts";
import { wantedSlots } from "#control-plane/orchestrator/modes.ts";
import type { Pass } from "#control-plane/orchestrator/pass.ts";
import { isOccupied } from "#control-plane/orchestrator/slot.ts";
import {
  JobRuns,
  type Schedule,
  ScheduleOverlap,
  type Service,
  type ServiceSpec,
  type SkippedRuns,
} from "#proto/gen/types.ts";
import { eventReason } from "#proto/model/event-info.ts";
import { isBetweenRuns } from "#proto/model/service.ts";
import { nextRun } from "#specs/schedule.ts";

/**
 * If the last decision seems to be at least this far in the future, the clock was wrong then, and the schedule continues
 * from the present time. After smaller steps, and if the clocks of the managers differ, no scheduled time is repeated.
 */
const CLOCK_CORRECTION_MS = 3_600_000;

const planned = (spec: ServiceSpec | undefined, now: number): Pick<JobRuns, "nextAt" | "decidedAt"> => ({
  nextAt: spec?.schedule === undefined ? 0 : nextRun(spec.schedule, now),
  decidedAt: now,
});

/** Begins a run now. `specVersion` must be higher than those of all tasks. */
const withRun = (runs: JobRuns, specVersion: number, now: number): JobRuns => ({
  ...runs,
  specVersion,
  startedAt: now,
  endedAt: 0,
  skipped: undefined,
  replaced: undefined,
});

/**
 * Adapts the runs of a job to a new spec.
 * @param before the service before the change. Undefined if it is new
 * @param after the service with its new spec
 */
export const rescheduled = (before: Service | undefined, after: Service, now: number): Service => {
  const { spec } = after;
  const runs = before?.runs;
  const needsTasks = after.specVersion !== before?.specVersion;
  if (spec?.schedule === undefined) {
    // Removing the schedule does not run the job. Like any job without schedule, it runs again after the next update.
    const kept =
      runs === undefined || needsTasks ? undefined : { ...runs, nextAt: 0, skipped: undefined, replaced: undefined };
    return { ...after, runs: kept };
  }
  const old = before?.spec?.schedule;
  const isSame = old?.cron === spec.schedule.cron && old.timeZone === spec.schedule.timeZone;
  // The tasks of a job that had no schedule count as a run.
  const present = runs ?? JobRuns.fromPartial({ specVersion: before === undefined ? 0 : 1 });
  const next = isSame && runs !== undefined ? runs : { ...present, ...planned(spec, now) };
  const isForced = (spec.task?.forceUpdate ?? 0) > (before?.spec?.task?.forceUpdate ?? 0);
  return { ...after, runs: isForced ? withRun(next, after.specVersion, now) : next };
};

/** All tasks of the run have succeeded, or failed and are not restarted. */
const isOver = ({ tx, service, slots }: Pass): boolean => {
  const occupied = [...slots().values()].filter(isOccupied);
  return occupied.every((slot) => slot.finished) && occupied.length >= wantedSlots(tx, service, occupied);
};

/** Further ones are not counted, because the leader must not be busy for long. */
const MOST_MISSED = 100;

/** How many scheduled times after `dueAt` have passed too. */
const missedTimes = (schedule: Schedule, dueAt: number, now: number): number => {
  let missed = 0;
  for (let at = nextRun(schedule, dueAt); at !== 0 && at <= now && missed < MOST_MISSED; at = nextRun(schedule, at))
    missed++;
  return missed;
};

/** The skipped runs after the decision about a run that is due. Undefined if this decision skips none. */
const skippedRuns = (service: Service, starts: boolean, now: number): SkippedRuns | undefined => {
  const { skipped, nextAt, startedAt } = service.runs!;
  const missed = missedTimes(service.spec!.schedule!, nextAt, now);
  const add = (count: number, since: number, { text: reason, info }: CodedText): SkippedRuns => ({
    count: (skipped?.count ?? 0) + count,
    since: skipped?.since ?? since,
    reason,
    info,
  });
  // The run that waits and the one that is due become one.
  if (service.waitsFor !== "" && !isBetweenRuns(service))
    return add(missed + 1, startedAt || nextAt, eventReason("run_waited", { waitsFor: service.waitsFor }));
  if (!starts) return add(missed + 1, nextAt, eventReason("run_active", {}));
  return missed > 0 ? add(missed, nextAt, eventReason("no_leader", {})) : undefined;
};

/**
 * Starts a run if one is due. If several scheduled times have passed, because no manager was leading, there is one run.
 * `restart` must have processed the tasks that have ended.
 * @return the service as written
 */
export const startDueRun = (pass: Pass): Service => {
  const { tx, ctx, service, wake } = pass;
  const { runs, spec } = service;
  if (runs === undefined || runs.nextAt === 0) return service;
  const isDue = runs.nextAt <= ctx.now;
  if (!isDue && runs.decidedAt - ctx.now < CLOCK_CORRECTION_MS) {
    wake(runs.nextAt);
    return service;
  }
  const next = { ...runs, ...planned(spec, ctx.now) };
  const isActive = !isBetweenRuns(service) && !isOver(pass);
  const starts = isDue && (!isActive || spec?.schedule?.overlap === ScheduleOverlap.OVERLAP_REPLACE);
  const specVersion = service.specVersion + (starts ? 1 : 0);
  const decided = starts ? withRun(next, specVersion, ctx.now) : next;
  const skipped = isDue ? skippedRuns(service, starts, ctx.now) : runs.skipped;
  // A run that still waits for another service counts as skipped.
  const replaces = starts && isActive && service.waitsFor === "";
  const { count = 0, since = ctx.now } = runs.replaced ?? {};
  const replaced = replaces ? { count: count + 1, since } : decided.replaced;
  const written = { ...service, specVersion, runs: { ...decided, skipped, replaced } };
  tx.put("service", written);
  if (next.nextAt !== 0) wake(next.nextAt);
  return written;
};

/** Records the end of a run. */
export const endRun = (pass: Pass): void => {
  const { tx, ctx, service } = pass;
  const { runs } = service;
  // A run that waits for another service still has the ended tasks of the last one.
  if (runs === undefined || service.waitsFor !== "" || isBetweenRuns(service) || !isOver(pass)) return;
  tx.put("service", { ...service, runs: { ...runs, endedAt: ctx.now } });
};
