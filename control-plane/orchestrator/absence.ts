// Whether a replica is missing from its service, and for how long it is worth waiting for. budget.ts counts the answers.

import { type Service, type Task, TaskState } from "#proto/gen/types.ts";
import { isInProgress, isJob, shownStatusOf } from "#proto/model/service.ts";
import {
  changedAt,
  createdAt,
  hasRun,
  isAssigned,
  isPlannedReplacement,
  isStoppedForBackup,
  observed,
} from "#proto/model/task.ts";
import { type ClassifiedSlot, findsNoNode } from "./classify.ts";
import type { View } from "./pass.ts";
import { updateConfigOf } from "./rollout/status.ts";
import { isCanarySlot, isFinal } from "./slot.ts";

/** A replica is broken when it has not served for this time, plus the start period of its health check. */
export const BROKEN_AFTER_MS = 5 * 60_000;

/** A task that may crash again is on probation for the monitor time, but no longer than this. */
const LONGEST_PROBATION_MS = 30_000;

/**
 * - probation: it serves again, but too briefly to rely on it
 * - replaced: a planned change has stopped it, and its replacement is on its way
 * - stranded: a planned change has stopped it, and no node can take its replacement
 * - down: it does not serve for any other reason
 */
type AbsenceKind = "probation" | "replaced" | "stranded" | "down";

export type Absence = {
  readonly slot: ClassifiedSlot;
  readonly kind: AbsenceKind;
  /** When the replica counts as broken (ms). */
  readonly brokenAt: number;
  /** When the probation ends (ms). */
  readonly provenAt?: number;
  /** The planned change has not let its replacement start yet, so no time shows that the replica itself is at fault. */
  readonly isHeldBack?: boolean;
};

type Moment = Pick<View, "tx" | "service" | "ctx">;

export const provenAt = (service: Service, task: Task): number =>
  task.runningSince! + Math.min(updateConfigOf(service).monitorMs, LONGEST_PROBATION_MS);

const patienceFor = ({ spec, status }: Task): number =>
  BROKEN_AFTER_MS + (spec?.container?.health?.startPeriodMs || status?.health?.startPeriodMs || 0);

/** The task for which a planned change has stopped the replica, until it runs. */
export const plannedReplacement = ({ starting }: ClassifiedSlot): Task | undefined =>
  starting.find(isPlannedReplacement);

/** Since when no node takes the slot's replica (ms). Undefined if one does, or if it has never had one and so was never lost. */
export const unplacedSince = ({ live, tasks }: ClassifiedSlot): number | undefined => {
  const [task] = live;
  if (task === undefined || !live.every(findsNoNode)) return undefined;
  const hadNode = task.holdsBudget || task.createReason?.code === "node_lost" || tasks.some(isAssigned);
  return task.downSince ?? (hadNode ? createdAt(task) : undefined);
};

/** Since when the task should serve and does not (ms). */
const dueSince = ({ tx, ctx }: Moment, task: Task): number => {
  // A task that has found a node at last gets the whole time to start.
  const isFirstStart = isAssigned(task) && !hasRun(task) && task.createReason?.code !== "restart";
  if (task.downSince !== undefined && !isFirstStart) return task.downSince;
  if (task.meta === undefined) return ctx.now;
  if (!isAssigned(task)) return createdAt(task);
  const silence = tx.get("node", task.nodeId)?.status?.silence;
  if (silence !== undefined) return silence.since;
  const startedAt = task.status?.startedAt;
  if (!startedAt || hasRun(task)) return changedAt(task);
  // Reports of failed health checks must not restart the time. The clock of the node may be wrong.
  return Math.min(Math.max(startedAt, createdAt(task)), changedAt(task));
};

/** A task is on probation if its slot has just failed, or if it has the version that an update is trying. */
const probationOf = ({ service, ctx }: Moment, slot: ClassifiedSlot): Absence | undefined => {
  const status = shownStatusOf(service);
  const updatedSince = status !== undefined && isInProgress(status.state) ? status.startedAt : Infinity;
  const isSuspect = (task: Task): boolean =>
    task.downSince !== undefined || (createdAt(task) >= updatedSince && slot.current.includes(task));
  if (!slot.serving.every(isSuspect)) return undefined;
  const task = slot.serving[0]!;
  const at = provenAt(service, task);
  if (at <= ctx.now) return undefined;
  return { slot, kind: "probation", provenAt: at, brokenAt: (task.downSince ?? at) + patienceFor(task) };
};

const plannedAbsence = (moment: Moment, slot: ClassifiedSlot, task: Task): Absence => {
  // Updates and work on volumes have made sure of a node. Other replacements may need what the old task still has.
  const isStranded = findsNoNode(task) && !task.replacesRunning && slot.leaving.length === 0;
  const isAtRest = isStoppedForBackup(task.status) && observed(task) === TaskState.TASK_ACCEPTED;
  return {
    slot,
    kind: isStranded ? "stranded" : "replaced",
    brokenAt: dueSince(moment, task) + patienceFor(task),
    isHeldBack: !isAssigned(task) || task.desiredState < TaskState.TASK_RUNNING || isAtRest,
  };
};

const unplannedAbsence = (moment: Moment, slot: ClassifiedSlot): Absence | undefined => {
  const task = slot.live[0] ?? slot.dead[0] ?? slot.lost[0];
  if (task === undefined) {
    const hasSucceeded = slot.tasks.some((each) => isFinal(each) && observed(each) === TaskState.TASK_COMPLETE);
    return slot.finished && !hasSucceeded ? { slot, kind: "down", brokenAt: 0 } : undefined;
  }
  if (findsNoNode(task) && unplacedSince(slot) === undefined) return undefined;
  return { slot, kind: "down", brokenAt: dueSince(moment, task) + patienceFor(task) };
};

/** Undefined if the slot serves, or is not expected to. */
export const absenceOf = (moment: Moment, slot: ClassifiedSlot): Absence | undefined => {
  if (isCanarySlot(slot)) return undefined;
  if (slot.serving.length > 0) return probationOf(moment, slot);
  const replacement = plannedReplacement(slot);
  if (replacement !== undefined) return plannedAbsence(moment, slot, replacement);
  // The tasks of a job start and end all the time.
  return isJob(moment.service.spec) ? undefined : unplannedAbsence(moment, slot);
};
