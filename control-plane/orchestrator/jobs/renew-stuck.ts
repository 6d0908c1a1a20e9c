// A run of a scheduled job keeps its spec. But a task that can't start with it would hold up all later runs, so it takes the new one.

import { type Task, type TaskReason, TaskState } from "#proto/gen/types.ts";
import { byAge, observed } from "#proto/model/task.ts";
import { type ClassifiedSlot, findsNoNode } from "../classify.ts";
import type { View } from "../pass.ts";
import { create, type SlotPlan, stop } from "../steps.ts";

const CHANGED: TaskReason = { code: "update", text: "the job was changed while its task could not start" };

/** A task that was told to run may have begun its work, whatever its last status is. */
const isStuck = ({ ended }: ClassifiedSlot, task: Task): boolean => {
  if (findsNoNode(task)) return true;
  const [last] = ended.filter(({ specVersion }) => specVersion === task.specVersion).sort(byAge);
  return task.desiredState < TaskState.TASK_RUNNING && last !== undefined && observed(last) === TaskState.TASK_REJECTED;
};

export function* renewStuck({ service, slots }: View): Iterable<SlotPlan> {
  if (service.runs === undefined || service.waitsFor !== "") return;
  for (const slot of slots().values()) {
    const [task] = slot.starting;
    if (task === undefined || task.specVersion === service.specVersion || !isStuck(slot, task)) continue;
    yield [slot.number, [stop(task, CHANGED), create(CHANGED, { fixedNodeId: task.fixedNodeId })]];
  }
}
