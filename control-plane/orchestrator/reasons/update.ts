// Replaces outdated tasks. ../rollout/update.ts decides whether the update goes on, and with which slots.

import { createRoom } from "#control-plane/scheduler/replacement.ts";
import { type Task, type TaskReason, UpdateState } from "#proto/gen/types.ts";
import { isJob } from "#proto/model/service.ts";
import { isRecovering, isRunning, isWorking } from "#proto/model/task.ts";
import type { Terms } from "../budget.ts";
import type { ClassifiedSlot } from "../classify.ts";
import type { View } from "../pass.ts";
import { type Batch, imageWaitOf, isPendingReplacement } from "../rollout/batch.ts";
import { adoptsAfterMigrations } from "../rollout/dependencies.ts";
import { batchSize, updateConfigOf, updateReasonOf, updateStateOf } from "../rollout/status.ts";
import { adoptedSpec, hasToAdopt, isFinal, isOccupied, isOutdated } from "../slot.ts";
import { amend, type TaskBase, type TaskChange } from "../steps.ts";
import { updatesBeside } from "./order.ts";
import type { Wish } from "./wish.ts";

/**
 * An update has its own rules for the failures and the monitor time of new tasks. It only waits for a probation while another
 * change does, which would otherwise never get its turn.
 */
const termsOf = ({ service }: View, batch: Batch, evicted: ReadonlySet<ClassifiedSlot>): Terms => {
  const isAlone = evicted.values().every(isOutdated);
  return {
    waitsFor: "unbroken",
    outlastsDrains: true,
    limit: batchSize(updateConfigOf(service)),
    ignores: ({ kind, slot }) => (kind === "probation" ? isAlone : kind === "down" && batch.failed.has(slot.number)),
  };
};

type Rollout = {
  readonly batch: Batch;
  /** The slots that other changes want to stop. */
  readonly evicted: ReadonlySet<ClassifiedSlot>;
  readonly reason: TaskReason;
  /** Without it, new tasks get the service's spec. */
  readonly baseOf?: (slot: ClassifiedSlot) => TaskBase;
};

/** Replaces the outdated tasks of a batch, and of the slots that earlier batches have begun. */
export function* replaceOutdated(view: View, { batch, evicted, reason, baseOf }: Rollout): Iterable<Wish> {
  const common = { kind: "wish", reason, terms: termsOf(view, batch, evicted), hasOwnPace: true } as const;
  const room = createRoom(view.tx);
  const outdatedIn = (slot: ClassifiedSlot): Task[] =>
    slot.live.filter((task) => !slot.current.includes(task) && !slot.held.includes(task));

  // A slot that has its new task already is completed even if the update is paused.
  for (const slot of view.slots().values()) {
    if (slot.live.length < 2 || !isOccupied(slot) || isOutdated(slot)) continue;
    const tasks = outdatedIn(slot);
    if (tasks.length > 0) yield { ...common, slot, tasks, startsFirst: updatesBeside(view, room, slot, tasks[0]!) };
  }

  for (const slot of batch.slots) {
    if (imageWaitOf(view, slot) !== undefined) continue;
    const live = outdatedIn(slot);
    const working = live.find(isWorking);
    const startsFirst = working !== undefined && updatesBeside(view, room, slot, working);
    const replacesRunning =
      !startsFirst && live.some((task) => isRunning(task) || isRecovering(task) || isPendingReplacement(task));
    const successor = { from: baseOf?.(slot), replacesRunning, fixedNodeId: slot.tasks[0]!.fixedNodeId };
    yield { ...common, slot, tasks: [...live, ...slot.tasks.filter(isFinal)], startsFirst, successor };
  }
  if (batch.waiting !== undefined) yield { ...common, ...batch.waiting, tasks: outdatedIn(batch.waiting.slot) };
}

/** @param evicted the slots that other changes want to stop */
export function* update(view: View, batch: Batch, evicted: ReadonlySet<ClassifiedSlot>): Iterable<Wish | TaskChange> {
  const { service } = view;
  const reason = updateReasonOf(service);
  // Updated jobs run again (see scale.ts).
  if (isJob(service.spec)) return;
  const isHeld = service.waitsFor !== "" || updateStateOf(service) === UpdateState.UPDATE_PAUSED;
  for (const slot of view.slots().values().filter(isOccupied))
    for (const task of slot.current)
      if (hasToAdopt(view, task) && !(isHeld && adoptsAfterMigrations(view, task)))
        yield amend(task, { spec: adoptedSpec(service, task), specVersion: service.specVersion });
  yield* replaceOutdated(view, { batch, evicted, reason });
}
