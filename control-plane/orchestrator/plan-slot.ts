// The plan of one slot: which of its tasks stay, which stop, whether it gets a new one, and why. However many reasons want a
// task gone, the slot is replaced once. plan-slot.test.ts has the cases as a table.

import type { ReadTx } from "#control-plane/state/types.ts";
import type { Task, TaskReason } from "#proto/gen/types.ts";
import { isDrained } from "#proto/model/node.ts";
import { byAge, createdAt, hasExited, isLive, isRunning, isWorking } from "#proto/model/task.ts";
import { plannedReplacement, unplacedSince } from "./absence.ts";
import { type ClassifiedSlot, serves } from "./classify.ts";
import { silenceReason } from "./reasons/silence.ts";
import type { Wish } from "./reasons/wish.ts";
import { abandon, amend, create, NO_STEPS, type Step, stop } from "./steps.ts";

const DUPLICATE: TaskReason = { code: "duplicate", text: "another task of the slot was kept" };

const against = (task: Task, wishes: readonly Wish[]): Wish[] => wishes.filter(({ tasks }) => tasks.includes(task));

/** A task whose container has exited, as in a power loss, is worth less than one that has yet to start. */
const worthOf = (slot: ClassifiedSlot, task: Task): number => {
  if (slot.serving.includes(task)) return 2;
  return hasExited(task) ? -1 : Number(isRunning(task));
};

/** Which of several tasks stays: one that serves, then one with the current spec, then the least unwanted, then the oldest. */
const bestOf = (slot: ClassifiedSlot, tasks: readonly Task[], wishes: readonly Wish[] = []): Task | undefined => {
  const currency = (task: Task): number => Number(slot.current.includes(task));
  const byMerit = (a: Task, b: Task): number =>
    worthOf(slot, b) - worthOf(slot, a) ||
    currency(b) - currency(a) ||
    against(a, wishes).length - against(b, wishes).length ||
    createdAt(a) - createdAt(b);
  return tasks.toSorted(byMerit)[0];
};

const versionOf = (slot: ClassifiedSlot, task: Pick<Task, "specVersion"> | undefined): number =>
  task === undefined || slot.current.some((current) => current === task) ? Infinity : task.specVersion;

/** All but the best of the tasks with the same spec. They are left over from a change that was taken back. */
const duplicatesAmong = (slot: ClassifiedSlot, tasks: readonly Task[]): Task[] =>
  [...Map.groupBy(tasks, (task) => versionOf(slot, task)).values()].flatMap((same) => {
    const best = bestOf(slot, same);
    return same.filter((task) => task !== best);
  });

/** The wish whose successor has the newest spec, so that no second replacement follows. A global service leaves a drained node. */
const newestOf = (tx: ReadTx, slot: ClassifiedSlot, wishes: readonly Wish[]): Wish | undefined => {
  const creating = wishes.filter(
    ({ successor }) => successor && !isDrained(tx.get("node", successor.fixedNodeId ?? "")),
  );
  const versions = creating.map(({ successor }) => versionOf(slot, successor!.from));
  return creating[versions.indexOf(Math.max(...versions))];
};

/**
 * @param granted the wishes that are carried out now
 * @param postponed the wishes that must wait. Their tasks stay, but displace no other task
 */
export const planSlot = (
  tx: ReadTx,
  slot: ClassifiedSlot,
  granted: readonly Wish[],
  postponed: readonly Wish[] = [],
): readonly Step[] => {
  if (granted.length === 0 && slot.live.length < 2) return NO_STEPS;
  const unwanted = slot.tasks.filter((task) => against(task, granted).length > 0);
  const others = slot.live.filter((task) => !unwanted.includes(task));
  const candidates = others.filter((task) => !slot.held.includes(task));
  const undisputed = candidates.filter((task) => against(task, postponed).length === 0);
  const duplicates = duplicatesAmong(slot, undisputed);
  const heirs = candidates.filter((task) => !duplicates.includes(task));

  // With start-first, one of the unwanted tasks bridges the time until another one serves.
  const isServing = (task: Task): boolean => slot.serving.includes(task);
  const mayBridge = (task: Task): boolean =>
    isLive(task) && against(task, granted).every(({ startsFirst }) => startsFirst);
  const bridge = heirs.some(isServing) ? undefined : bestOf(slot, unwanted.filter(mayBridge), granted);
  const stopped = unwanted.filter((task) => task !== bridge);
  const staying = slot.live.filter((task) => !stopped.includes(task) && !duplicates.includes(task));
  const steps: Step[] = [
    ...stopped.map((task) => stop(task, against(task, granted)[0]!.reason)),
    ...duplicates.map((task) => stop(task, DUPLICATE)),
  ];

  // A task on a silent node yields to any other that works. Of two such tasks, the older one does.
  const held = staying.filter((task) => slot.held.includes(task));
  const winner =
    staying.find((task) => isWorking(task) && !held.includes(task)) ?? held.filter(isWorking).sort(byAge)[0];
  for (const task of held)
    if (winner !== undefined && task !== winner) steps.push(abandon(task, silenceReason(tx, task)));

  const isDisrupted = serves(slot) ? !staying.some(isServing) : plannedReplacement(slot) !== undefined;
  const holdsBudget = isDisrupted || undefined;
  const creator = heirs.length === 0 ? newestOf(tx, slot, granted) : undefined;
  if (creator !== undefined)
    steps.push(create(creator.reason, { downSince: unplacedSince(slot), ...creator.successor, holdsBudget }));
  for (const heir of heirs) if (isDisrupted && !heir.holdsBudget) steps.push(amend(heir, { holdsBudget }));
  return steps;
};
