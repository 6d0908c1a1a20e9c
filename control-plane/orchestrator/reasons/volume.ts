// Stops tasks so that a volume is at rest for a backup, a move or a restore. The caller fences the scheduler in the same
// transaction, so this reason is not asked in the leader's passes. It has the same budget and the same plan as all others.

import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import { type Task, TaskState } from "#proto/gen/types.ts";
import { isLive, isRevocable, observed } from "#proto/model/task.ts";
import { taskError } from "#proto/model/task-error.ts";
import { plannedReplacement } from "../absence.ts";
import { applySteps, changeTask } from "../apply.ts";
import { askBudget, type Refusal, type Terms } from "../budget.ts";
import { type ClassifiedSlot, classify } from "../classify.ts";
import { planSlot } from "../plan-slot.ts";
import { runsOnce, slotOf } from "../slot.ts";
import { amend } from "../steps.ts";
import type { Wish } from "./wish.ts";

export type VolumeWork = {
  readonly code: "backup" | "volume_move" | "restore";
  readonly volume: string;
  /** The tasks are not replaced. Their node stops the containers, and starts them again without the managers. */
  readonly isInPlace?: boolean;
  /** Tasks that can only start after this work, so it must not wait for them. */
  readonly stranded?: readonly Task[];
};

export type Stopped = { readonly old: Task; readonly replacement: Task | undefined };

const KINDS: Readonly<Record<VolumeWork["code"], { readonly participle: string; readonly terms: Terms }>> = {
  // Backups run unattended, and are in no hurry.
  backup: { participle: "saved", terms: { waitsFor: "all", limit: 1 } },
  volume_move: { participle: "moved", terms: { waitsFor: "all" } },
  // The members of a cluster may only get healthy when all of them are restored.
  restore: {
    participle: "restored",
    terms: { waitsFor: "planned", ignores: ({ slot }) => plannedReplacement(slot)?.createReason?.code === "restore" },
  },
};

const termsOf = ({ code, stranded = [] }: VolumeWork): Terms => {
  const { terms } = KINDS[code];
  const ids = new Set(stranded.map(({ id }) => id));
  return ids.size === 0 ? terms : { ...terms, ignores: ({ slot }) => slot.live.some(({ id }) => ids.has(id)) };
};

const liveByService = (tasks: readonly Task[]): Map<string, Task[]> =>
  Map.groupBy(tasks.filter(isLive), ({ serviceId }) => serviceId);

/** Undefined if these tasks, of any services, may stop now. */
export const refusalToStop = (
  tx: ReadTx,
  now: number,
  tasks: readonly Task[],
  work: VolumeWork,
): Refusal | undefined => {
  const refusals = [...liveByService(tasks)].flatMap(([id, own]) => {
    const service = tx.get("service", id)!;
    return askBudget({ tx, ctx: { now }, service }, own, work.code, termsOf(work)) ?? [];
  });
  return refusals.find(({ isLasting }) => isLasting) ?? refusals[0];
};

const wishFor = (slot: ClassifiedSlot, task: Task, { code, volume }: VolumeWork): Wish => {
  const { participle, terms } = KINDS[code];
  const successor = { from: task, replacesRunning: true, fixedNodeId: task.fixedNodeId };
  const reason = { code, text: `volume ${volume} was ${participle}` };
  return { kind: "wish", slot, tasks: [task], reason, terms, successor: runsOnce(task.spec) ? undefined : successor };
};

/**
 * Writes the status with which agents withdraw a task, so that it loses its traffic and counts as missing at once. If the
 * backup has ended before the node learns of this, the node only reports the true status again.
 */
const withdraw = (tx: Tx, { now }: WriteContext, task: Task): Stopped => {
  const { text, info } = taskError("stopped_for_backup", {});
  const status = {
    ...task.status!,
    state: TaskState.TASK_STARTING,
    at: now,
    message: "stopping for a backup",
    nodeRestarted: true,
    restarts: task.status!.restarts + 1,
    restartReason: text,
    restartInfo: info,
  };
  // The node keeps the others from starting.
  if (observed(task) >= TaskState.TASK_STARTING) changeTask(tx, amend(task, { status, runningSince: undefined }));
  return { old: task, replacement: task };
};

/** Must run alone. Stops all tasks, in place or for new ones with the same spec, or writes nothing. */
export const stopForVolume = (
  tx: Tx,
  ctx: WriteContext,
  tasks: readonly Task[],
  work: VolumeWork,
): { readonly refusal: Refusal } | { readonly refusal?: undefined; readonly stopped: readonly Stopped[] } => {
  const refusal = refusalToStop(tx, ctx.now, tasks, work);
  if (refusal !== undefined) return { refusal };
  if (work.isInPlace) return { stopped: tasks.map((task) => withdraw(tx, ctx, task)) };
  // Otherwise such a task could be kept when its node returns.
  for (const task of tasks.filter(isRevocable)) changeTask(tx, amend(task, { revocable: false }));
  const stopped: Stopped[] = [];
  for (const [id, own] of liveByService(tasks)) {
    const service = tx.get("service", id)!;
    const members = Map.groupBy(tx.tasksOfService(id), ({ slot }) => slot);
    for (const [number, users] of Map.groupBy(own, ({ slot }) => slot)) {
      const slot = classify(tx, slotOf({ tx, service }, number, members.get(number)!));
      const wishes = users.map((task) => wishFor(slot, tx.get("task", task.id)!, work));
      const [replacement] = applySteps(tx, ctx, service, number, planSlot(tx, slot, wishes));
      for (const old of users) stopped.push({ old, replacement });
    }
  }
  return { stopped };
};
