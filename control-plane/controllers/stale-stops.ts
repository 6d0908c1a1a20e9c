// The budget reads the other replicas of a service, but `apply` finds conflicts only in what a command writes. A backup may stop
// another replica after a pass has decided, and before its commands are proposed. Then the pass must decide again.

import type { ReadTx, StateBatch } from "#control-plane/state/types.ts";
import type { Change, Command } from "#proto/gen/store.ts";
import { isWanted, isWorking } from "#proto/model/task.ts";

export type StaleStops = {
  /** Must be called with the commands of each pass, before the state changes again. */
  decided(commands: readonly Command[]): void;
  stateChanged(batch: StateBatch): void;
  /** The command stops a working task of a service that has lost another one since the decision. */
  isStale(command: Command): boolean;
};

export const watchStaleStops = (state: Pick<ReadTx, "get">): StaleStops => {
  /** The working tasks that the pass stops, with the ids of their services. */
  const stopped = new Map<string, string>();
  const weakened = new Set<string>();
  const note = ({ id, object }: Change): void => {
    if (object?.object?.$case !== "task" || isWanted(object.object.value)) return;
    const before = state.get("task", id);
    // The task of a lost node only seems to work.
    if (before !== undefined && isWorking(before) && !object.object.value.revocable) stopped.set(id, before.serviceId);
  };
  return {
    decided(commands) {
      stopped.clear();
      weakened.clear();
      for (const { changes } of commands) changes.forEach(note);
    },
    stateChanged({ events }) {
      if (stopped.size === 0) return;
      for (const { table, object, previous } of events) {
        if (table !== "task" || previous === undefined || stopped.has(object.id)) continue;
        if (isWorking(previous) && !isWorking(object)) weakened.add(object.serviceId);
      }
    },
    isStale: ({ changes }) => changes.some(({ id }) => stopped.has(id) && weakened.has(stopped.get(id)!)),
  };
};
