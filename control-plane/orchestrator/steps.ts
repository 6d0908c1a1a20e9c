// What a plan can do to the tasks of a slot. Steps are plain data, and apply.ts carries them out.

import type { ReadTx } from "#control-plane/state/types.ts";
import { type Task, type TaskReason, TaskState } from "#proto/gen/types.ts";
import { nodeNameOr } from "#proto/model/object-names.ts";

export type TaskBase = Pick<Task, "spec" | "specVersion" | "attempts" | "attemptsSince" | "isCanary">;

export type NewTask = {
  /** The task whose spec it gets. Without one, it gets the service's. */
  readonly from?: TaskBase;
  /** It starts at `startAfter` (ms) at the earliest. With `ahead` the agent prepares its container before that. */
  readonly wait?: { readonly startAfter: number; readonly ahead: boolean };
} & Partial<
  Pick<Task, "createReason" | "replacesRunning" | "holdsBudget" | "downSince" | "isCanary" | "fixedNodeId" | "moveTo">
>;

/** COMPLETE: the slot gets no other task. SHUTDOWN: the task stays as history. REMOVE: it is deleted when it has ended. */
export type EndState = typeof TaskState.TASK_COMPLETE | typeof TaskState.TASK_SHUTDOWN | typeof TaskState.TASK_REMOVE;

export type TaskChange =
  | { readonly kind: "stop"; readonly task: Task; readonly reason: TaskReason; readonly state: EndState }
  | { readonly kind: "abandon"; readonly task: Task; readonly reason: TaskReason }
  | { readonly kind: "amend"; readonly task: Task; readonly fields: Partial<Task> }
  | { readonly kind: "delete"; readonly task: Task };

export type Step = TaskChange | { readonly kind: "create"; readonly task: NewTask };

/** The steps for the slot with this number. They are committed together. */
export type SlotPlan = readonly [slot: number, steps: readonly Step[]];

export const NO_STEPS: readonly Step[] = [];

/** A reason whose text begins with the name of a node. */
export const nodeReason = (tx: Pick<ReadTx, "get">, nodeId: string, code: string, predicate: string): TaskReason => ({
  code,
  text: `${nodeNameOr(tx.get("node", nodeId), nodeId)} ${predicate}`,
});

export const create = (createReason: TaskReason | undefined, task: NewTask): Step => ({
  kind: "create",
  task: { ...task, createReason },
});

export const stop = (task: Task, reason: TaskReason, state: EndState = TaskState.TASK_SHUTDOWN): TaskChange => ({
  kind: "stop",
  task,
  reason,
  state,
});

/** Stops a task whose node can't be told. If it has started, reasons/reclaim.ts may keep it when the node returns. */
export const abandon = (task: Task, reason: TaskReason): TaskChange => ({ kind: "abandon", task, reason });

export const amend = (task: Task, fields: Partial<Task>): TaskChange => ({ kind: "amend", task, fields });
