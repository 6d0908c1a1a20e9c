// One service in one run of the orchestrator (docs/design/orchestrator.md).

import { withoutReachedCopies } from "#control-plane/scheduler/awaited-copies.ts";
import { withoutFormerNodes } from "#control-plane/scheduler/host-paths.ts";
import { isUpgrading } from "#control-plane/state/node-versions.ts";
import { type Service, type TaskReason, TaskState } from "#proto/gen/types.ts";
import { stableRevisionOf } from "#proto/model/revision.ts";
import { isSkipped } from "#proto/model/service.ts";
import { applySteps, endTask } from "./apply.ts";
import { createBudget } from "./budget.ts";
import { type ClassifiedSlot, classify, classifyAll } from "./classify.ts";
import { createGrantor } from "./grant.ts";
import { endRun, startDueRun } from "./jobs/job-runs.ts";
import { renewStuck } from "./jobs/renew-stuck.ts";
import { endSkipped } from "./jobs/skipped.ts";
import type { Pass, TaskPass } from "./pass.ts";
import { planSlot } from "./plan-slot.ts";
import { orphanTasks, reapHistory, reapRemoved } from "./reap.ts";
import { REASONS } from "./reasons/reasons.ts";
import { reclaim } from "./reasons/reclaim.ts";
import { restart } from "./reasons/restart.ts";
import { rotation, signalRotated } from "./reasons/rotation.ts";
import { scale } from "./reasons/scale.ts";
import { update } from "./reasons/update.ts";
import type { Wish } from "./reasons/wish.ts";
import { endCanary, runCanary } from "./rollout/canary.ts";
import { awaitDependencies } from "./rollout/dependencies.ts";
import { advanceRotation } from "./rollout/rotation.ts";
import { updateAcceptsWhileStarting } from "./rollout/starting-dependencies.ts";
import { advanceUpdate } from "./rollout/update.ts";
import { slotOf } from "./slot.ts";
import { cleanUpContainers } from "./standalone-containers.ts";
import type { SlotPlan, Step, TaskChange } from "./steps.ts";
import { planDowntime, planStart } from "./upkeep.ts";

const REMOVED: TaskReason = { code: "removed", text: "the service was removed" };

/** Classifies the tasks once. Afterwards only a slot that is written is classified again. */
const passFor = (outer: TaskPass, service: Service): Pass => {
  const { tx, ctx } = outer;
  const slots = classifyAll(tx, service, outer.tasks());
  const apply = (number: number, steps: readonly Step[]): void => {
    if (steps.length === 0) return;
    const created = applySteps(tx, ctx, service, number, steps);
    const tasks = (slots.get(number)?.tasks ?? []).flatMap(({ id }) => tx.get("task", id) ?? []).concat(created);
    if (tasks.length === 0) slots.delete(number);
    else slots.set(number, classify(tx, slotOf({ tx, service }, number, tasks)));
  };
  return { ...outer, service, slots: () => slots, apply };
};

const withService = (pass: Pass, service: Service): Pass => (service === pass.service ? pass : passFor(pass, service));

const applyAll = (pass: Pass, plans: Iterable<SlotPlan>): void => {
  for (const [number, steps] of plans) {
    if (pass.isFull()) return;
    pass.apply(number, steps);
  }
};

const isWish = (said: Wish | TaskChange): said is Wish => said.kind === "wish";
const isChange = (said: Wish | TaskChange): said is TaskChange => said.kind !== "wish";

const hasLeftovers = ({ live }: ClassifiedSlot): boolean => live.length > 1 || live[0]?.budgetWait !== undefined;

/** Collects the wishes of all reasons, and gives each slot one plan. Returns the numbers of the slots that have any. */
const makePlannedChanges = (pass: Pass): ReadonlySet<number> => {
  const others = REASONS.flatMap((reason) => [...reason(pass)]);
  const evictions = others.filter(isWish).filter(({ tasks, startsFirst }) => tasks.length > 0 && !startsFirst);
  const evicted = new Set(evictions.map(({ slot }) => slot));
  const updates = [...update(pass, advanceUpdate(pass, evicted), evicted)];
  const all = [...others, ...signalRotated(pass), ...updates, ...rotation(pass, advanceRotation(pass, evicted))];
  const bySlot = Map.groupBy(all, (said) => (isWish(said) ? said.slot.number : said.task.slot));
  for (const slot of pass.slots().values())
    if (hasLeftovers(slot) && !bySlot.has(slot.number)) bySlot.set(slot.number, []);

  const budget = createBudget(pass);
  const grant = createGrantor(pass, budget, all.filter(isWish));
  for (const [number, said] of bySlot) {
    if (pass.isFull()) break;
    const slot = pass.slots().get(number)!;
    const { granted, postponed, notes } = grant(slot, said.filter(isWish));
    const steps = planSlot(pass.tx, slot, granted, postponed);
    pass.apply(number, [...said.filter(isChange), ...notes, ...steps]);
    if (steps.length > 0) budget.recount(slot);
  }
  return new Set(bySlot.keys());
};

const keepUp = (pass: Pass): void => {
  for (const slot of pass.slots().values())
    for (const task of slot.live) {
      // Tasks that this run has already written cost no additional write.
      if (pass.isFull() && !pass.tx.isWritten("task", task.id)) continue;
      pass.apply(slot.number, planStart(pass, slot, task));
      pass.apply(slot.number, planDowntime(pass, slot, task));
    }
};

const removeTasks = ({ tx, tasks, isFull }: TaskPass): void => {
  for (const task of tasks()) {
    if (isFull()) return;
    endTask(tx, task, TaskState.TASK_REMOVE, REMOVED);
  }
};

const removeService = ({ tx }: TaskPass, id: string): void => {
  // The containers of `service run` would be left without its network policy.
  for (const task of tx.tasksOfService("")) if (task.runsAs === id) endTask(tx, task, TaskState.TASK_REMOVE, REMOVED);
  tx.delete("service", id);
};

const recordNodes = ({ tx, tasks }: TaskPass, service: Service): Service => {
  const isRecording = service.formerNodes !== undefined && !isUpgrading(tx);
  const recorded = withoutReachedCopies(isRecording ? withoutFormerNodes(service, tasks()) : service, tasks());
  if (recorded !== service) tx.put("service", recorded);
  return recorded;
};

export type Planned = { readonly pass: Pass; readonly busySlots: ReadonlySet<number> };

const planService = (first: Pass): Planned | undefined => {
  if (isSkipped(first.service)) {
    applyAll(first, endSkipped(first));
    return undefined;
  }
  // What has happened to tasks comes first, because the end of a job's run and the verdict on a version depend on it.
  applyAll(first, reclaim(first));
  applyAll(first, restart(first));
  const awaited = withService(first, awaitDependencies(first, startDueRun(first)));
  const isAtRest = first.tasks().length === 0 && !stableRevisionOf(awaited.service)?.wasRunning;
  if (awaited.service.waitsFor !== "" && isAtRest) return undefined;
  const pass = withService(awaited, runCanary(awaited));
  applyAll(pass, scale(pass));
  applyAll(pass, renewStuck(pass));
  const busySlots = pass.isFull() ? new Set<number>() : makePlannedChanges(pass);
  applyAll(pass, endCanary(pass));
  if (!pass.isFull()) endRun(pass);
  applyAll(pass, reapHistory(pass));
  keepUp(pass);
  updateAcceptsWhileStarting(pass);
  return { pass, busySlots };
};

/** Undefined if no slots were planned. Standalone containers have the service id "". */
export const orchestrateService = (id: string, outer: TaskPass): Planned | undefined => {
  const service = outer.tx.get("service", id);
  orphanTasks(outer);
  if (id === "") cleanUpContainers(outer);
  else if (service === undefined || service.pendingDelete) removeTasks(outer);
  reapRemoved(outer);
  if (service === undefined || outer.isFull()) return undefined;
  if (!service.pendingDelete) return planService(passFor(outer, recordNodes(outer, service)));
  if (outer.tasks().length === 0) removeService(outer, id);
  return undefined;
};
