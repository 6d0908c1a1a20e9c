// The rollback of a service runs its earlier migration again, which may fail on the newer schema. If that version has completed
// before, its work is done, and the services that have run with it need not wait for it.

import type { ReadTx } from "#control-plane/state/types.ts";
import { type Service, type Task, TaskState } from "#proto/gen/types.ts";
import { isSkipped } from "#proto/model/service.ts";
import { observed } from "#proto/model/task.ts";
import { wantedSlots } from "../modes.ts";
import { type Slot, slotsOf } from "../slot.ts";

type Completions = Pick<Service, "previousCompleted" | "completedBefore">;

const isComplete = (task: Task): boolean => observed(task) === TaskState.TASK_COMPLETE;

export const hasSucceeded = (slot: Slot): boolean => slot.current.some(isComplete);

const hasCompleted = (tx: ReadTx, service: Service): boolean => {
  if (isSkipped(service)) return true;
  const tasks = tx.tasksOfService(service.id);
  if (!tasks.some(isComplete)) return false;
  const slots = [...slotsOf({ tx, service }, tasks).values()];
  return slots.filter(hasSucceeded).length >= Math.max(1, wantedSlots(tx, service, slots));
};

export const completionsAfterRollback = ({ previousCompleted, rotated }: Service): Completions => ({
  previousCompleted: undefined,
  // Undoing a change of secrets need not return to the previous spec.
  completedBefore: rotated ? undefined : previousCompleted,
});

/** @param isRotation the update changes only versions of secrets */
export const completionsAfterUpdate = (
  tx: ReadTx,
  before: Service,
  after: Service,
  isRotation: boolean,
): Completions => {
  const isDone = hasCompleted(tx, before);
  // If it has succeeded again, a later failure has another cause, such as a wrong password.
  const isSameWork = after.specVersion === before.specVersion || (isRotation && !isDone);
  return {
    previousCompleted: after.previousSpec === before.spec ? isDone || before.completedBefore : before.previousCompleted,
    completedBefore: isSameWork ? before.completedBefore : undefined,
  };
};
