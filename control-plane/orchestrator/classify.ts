// Sorts the tasks of a slot by what they mean for it. All decisions read these classes, so that they agree about a task.

import type { ReadTx } from "#control-plane/state/types.ts";
import { type Service, type Task, TaskState } from "#proto/gen/types.ts";
import { isSilent, isUnanswered } from "#proto/model/node.ts";
import { hasEnded, isAssigned, isRecovering, isWanted, isWorking, observed } from "#proto/model/task.ts";
import { isExclusive, isGivenUp } from "./needs-patience.ts";
import { type Slot, slotsOf } from "./slot.ts";

/** Each task of the slot is in exactly one class. */
type Classes = {
  /** It runs, and is healthy. */
  working: readonly Task[];
  /** It waits for a node, its start or its first health check. Or it has just failed, and its agent has yet to end it. */
  starting: readonly Task[];
  /** It runs, and is given time to recover. */
  unhealthy: readonly Task[];
  /** Its agent is silent. It keeps the slot until another task works. */
  held: readonly Task[];
  /** Its agent is silent, and it must not run twice. So it can be neither stopped nor replaced. */
  stuck: readonly Task[];
  /** It has ended by itself, and the restart policy has not been applied yet. */
  dead: readonly Task[];
  /** It should run, but counts as gone with its node. */
  lost: readonly Task[];
  /** It should stop, and may still run. No other task of the slot starts meanwhile. */
  leaving: readonly Task[];
  /** It should stop, but its node can't be told. It may return with that node. */
  abandoned: readonly Task[];
  ended: readonly Task[];
};

export type ClassifiedSlot = Slot &
  Readonly<Classes> & {
    /** The tasks that answer requests: the working ones, and those that still do on a silent node. */
    readonly serving: readonly Task[];
  };

const NONE: readonly Task[] = [];

const classOf = (tx: ReadTx, task: Task): keyof Classes => {
  if (hasEnded(task)) {
    if (!isWanted(task) || !isAssigned(task)) return "ended";
    return observed(task) === TaskState.TASK_ORPHANED ? "lost" : "dead";
  }
  if (!isWanted(task)) return isGivenUp(tx, task) ? "abandoned" : "leaving";
  if (!isAssigned(task)) return "starting";
  if (isGivenUp(tx, task)) return "lost";
  if (isSilent(tx.get("node", task.nodeId))) return isExclusive(tx, task) ? "stuck" : "held";
  if (isWorking(task)) return "working";
  return isRecovering(task) ? "unhealthy" : "starting";
};

export const classify = (tx: ReadTx, { number, tasks, live, current, finished }: Slot): ClassifiedSlot => {
  const slot = {
    number,
    tasks,
    live,
    current,
    finished,
    working: NONE,
    starting: NONE,
    unhealthy: NONE,
    held: NONE,
    stuck: NONE,
    dead: NONE,
    lost: NONE,
    leaving: NONE,
    abandoned: NONE,
    ended: NONE,
    serving: NONE,
  };
  for (const task of tasks) {
    const name = classOf(tx, task);
    slot[name] = tasks.length === 1 ? tasks : [...slot[name], task];
  }
  slot.serving = slot.working;
  if (slot.held.length + slot.stuck.length > 0) {
    const answers = (task: Task): boolean => isWorking(task) && !isUnanswered(tx.get("node", task.nodeId), task.id);
    slot.serving = [...slot.working, ...slot.held, ...slot.stuck].filter(answers);
  }
  return slot;
};

/** The slots of these tasks of a service, by their number. */
export const classifyAll = (tx: ReadTx, service: Service, tasks: readonly Task[]): Map<number, ClassifiedSlot> => {
  const slots = new Map<number, ClassifiedSlot>();
  for (const slot of slotsOf({ tx, service }, tasks).values()) slots.set(slot.number, classify(tx, slot));
  return slots;
};

export const serves = (slot: ClassifiedSlot): boolean => slot.serving.length > 0;

/** The allocator or the scheduler has tried to place the task, and has failed. */
export const findsNoNode = (task: Task): boolean => !isAssigned(task) && Boolean(task.status?.error);
