// The leader component for backups, restores and moves (docs/design/backups.md). After each change that concerns them, it
// updates their records, and derives the jobs from these. So a new leader continues where the last one has ended.

import { sameData } from "#base/same-data.ts";
import type { ReadTx, StateEvent, Tx, WriteContext } from "#control-plane/state/types.ts";
import type { RunnerOptions } from "#control-plane/volumes/job.ts";
import { forgetWaits, restoreJobs } from "#control-plane/volumes/restore/jobs.ts";
import { updateRestores } from "#control-plane/volumes/restore/phases.ts";
import { removeLostNodes } from "#control-plane/volumes/restore/recovery.ts";
import { updateSeries } from "#control-plane/volumes/series.ts";
import type { Node } from "#proto/gen/types.ts";
import { dataOfService } from "#proto/model/data.ts";
import { recordActivities } from "./activity.ts";
import { checkJobs } from "./backup/check-job.ts";
import { createCleanup } from "./backup/cleanup-job.ts";
import { notingDamage } from "./backup/damage.ts";
import { saveJobs } from "./backup/save-jobs.ts";
import type { Waited } from "./backup/turn.ts";
import { followUnsavedChanges } from "./backup/unsaved-changes.ts";
import { forgetOldMoves, moveJobs } from "./move/jobs.ts";
import { RunningJobs } from "./running-jobs.ts";

/** Changes within this time share one pass. */
const GATHER_MS = 100;
/** Also without a change, because the clock may be set. */
const LONGEST_WAIT_MS = 60_000;
const RETRY_MS = 2_000;

const essence = (node: Node | undefined): unknown => [
  node?.description?.hostname,
  node?.spec,
  node?.status?.state,
  node?.status?.silence?.hostAnswers,
];

const matters = (state: ReadTx, { table, action, object, previous }: StateEvent): boolean => {
  if (table === "node") return action === "remove" || !sameData(essence(object), essence(previous));
  if (table === "volume") return true;
  if (table === "move") return object.phase !== previous?.phase;
  if (table !== "service") return table === "cluster" || table === "backup" || table === "restore";
  const isChanged = !sameData(object.spec, previous?.spec) || !sameData(object.data, previous?.data);
  if (!object.pendingDelete && !isChanged) return false;
  return state.count("restore") > 0 || [object, previous].some((each) => each && dataOfService(each).length > 0);
};

const isUsed = (state: ReadTx): boolean =>
  state.cluster()?.spec?.backup !== undefined ||
  state.count("move") + state.count("backup") + state.count("restore") + state.servicesWithBackups().length > 0;

/** Must run alone. Returns when time alone makes it necessary again (ms). */
const updateRecords = (tx: Tx, ctx: WriteContext, running: RunningJobs): number => {
  const jobs = running.jobs();
  const saving = new Set(jobs.flatMap(({ subject }) => (subject?.table === "backup" ? subject.id : [])));
  const nextAt = removeLostNodes(tx, ctx);
  forgetOldMoves(tx, ctx.now);
  updateRestores(tx, ctx.now);
  forgetWaits(tx, new Set(jobs.map(({ key }) => key)));
  updateSeries(tx, ctx.now, (id) => saving.has(id));
  recordActivities(tx, ctx.now, running.activities());
  return nextAt;
};

const runUntil = (options: RunnerOptions, stopped: AbortSignal): void => {
  const { replicated, clock, logger } = options;
  const { state } = replicated;
  const cleanupJobs = createCleanup();
  const waited: Waited = new Map();
  const changes = followUnsavedChanges(state, () => clock.monotonic());
  let timer = { at: Number.POSITIVE_INFINITY, cancel: (): void => {} };
  let isPassing = false;

  const passAfter = (wantedMs: number): void => {
    const ms = Math.min(wantedMs, LONGEST_WAIT_MS);
    const at = clock.monotonic() + ms;
    if (stopped.aborted || at >= timer.at) return;
    timer.cancel();
    timer = { at, cancel: clock.after(ms, () => void pass()) };
  };

  const running = new RunningJobs(options, stopped, passAfter);

  const startJobs = (): void => {
    const now = clock.now();
    const jobs = [
      ...moveJobs(state),
      ...restoreJobs(state).map(notingDamage),
      ...saveJobs(state, now, waited, changes).sort((a, b) => a.at - b.at),
      ...cleanupJobs(state, now),
      ...checkJobs(state),
    ];
    running.follow(jobs);
  };

  const pass = async (): Promise<void> => {
    timer.at = Number.POSITIVE_INFINITY;
    if (isPassing) return passAfter(GATHER_MS);
    if (!isUsed(state) && running.jobs().length === 0) return;
    isPassing = true;
    try {
      await replicated.write((tx, ctx) => passAfter(updateRecords(tx, ctx, running) - ctx.now), { alone: true });
      if (!stopped.aborted) startJobs();
      passAfter(LONGEST_WAIT_MS);
    } catch (error) {
      if (!stopped.aborted) logger.warn("failed to plan the jobs for volumes, retrying", { error });
      passAfter(RETRY_MS);
    } finally {
      isPassing = false;
    }
  };

  const unwatch = state.watch(({ events }) => {
    for (const event of events) changes.note(event);
    if (events.some(({ table }) => table === "move" || table === "backup")) running.abortOutdated();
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
export const followVolumes = (options: RunnerOptions): { start(): void; stop(): void } => {
  let leading = new AbortController();
  return {
    start() {
      leading = new AbortController();
      runUntil(options, leading.signal);
    },
    stop: () => leading.abort(),
  };
};
