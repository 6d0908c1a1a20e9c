// The disruption budget: the only answer to "may this replica stop now?". A planned change may stop a serving replica while
// fewer others are missing than the parallelism of the service's updates. Nothing is reserved or stored: a replica that one
// change has stopped is missing for all others until it serves again (docs/design/orchestrator.md).

import { sameData } from "#base/same-data.ts";
import { hasVolumes } from "#control-plane/scheduler/volumes.ts";
import { type BudgetWait, type Service, type Task, UpdateState } from "#proto/gen/types.ts";
import { objectName } from "#proto/model/object-names.ts";
import { type Absence, absenceOf } from "./absence.ts";
import { type ClassifiedSlot, classifyAll, serves } from "./classify.ts";
import { NONE_OMITTED, type View } from "./pass.ts";
import { batchSize, updateConfigOf, updateStateOf } from "./rollout/status.ts";
import { byNumber, isCanarySlot } from "./slot.ts";

/** How a kind of change treats missing replicas. */
export type Terms = {
  /**
   * - all: it can wait forever
   * - unbroken: it must end, so it goes on without replicas that stay broken
   * - planned: it is urgent, and only waits for replicas that another planned change has stopped, until they are broken
   * - replaced: its task will end anyway, so it only waits for those of them that are coming back
   * - none: its deadline has passed
   */
  readonly waitsFor: "all" | "unbroken" | "planned" | "replaced" | "none";
  /** Nobody has asked for the change, so it never stops the last serving replica. */
  readonly sparesLast?: boolean;
  /** A node may stay drained for weeks. A replica without data that has no other node then counts as broken. */
  readonly outlastsDrains?: boolean;
  /** Replaces the number of replicas that may be missing. */
  readonly limit?: number;
  readonly ignores?: (absence: Absence) => boolean;
};

export type Refusal = {
  readonly wait: BudgetWait;
  /** The replicas that the change waits for. */
  readonly slots: readonly ClassifiedSlot[];
  /** Only the repair of a broken replica would change the answer. */
  readonly isLasting: boolean;
  /** When time alone may change the answer (ms), or Infinity. */
  readonly retryAt: number;
};

export type Budget = {
  /**
   * Undefined if these replicas may stop now. Several that must stop together may exceed the limit if no other is missing.
   * @param change the code of the reason
   */
  refusal(slots: readonly ClassifiedSlot[], change: string, terms: Terms): Refusal | undefined;
  /** Must be called after each change of a slot. */
  recount(before: ClassifiedSlot): void;
};

type Scope = Pick<View, "tx" | "ctx" | "service" | "slots" | "omitted">;

const MOST_NAMED = 3;

/** Each step of a starting task shifts the end of a wait a little, which is not worth a write. */
const TOLERANCE_MS = 10_000;

/** How many replicas may be missing. A fast rollback does not let other changes be fast too. */
export const limitOf = (service: Service): number => {
  const usual = batchSize(service.spec?.update);
  const isRollingBack = updateStateOf(service) === UpdateState.UPDATE_ROLLBACK_STARTED;
  return isRollingBack ? Math.min(usual, batchSize(updateConfigOf(service))) : usual;
};

/** Until when a change waits for this replica (ms). */
const awaitedUntil = (absence: Absence, { waitsFor, ignores, outlastsDrains }: Terms): number => {
  const { kind, brokenAt, provenAt = Infinity, isHeldBack } = absence;
  if (waitsFor === "none" || ignores?.(absence)) return 0;
  if (waitsFor === "planned") return kind === "replaced" || kind === "stranded" ? brokenAt : 0;
  if (waitsFor === "replaced") return kind === "replaced" ? brokenAt : 0;
  // A replica with data may be the member of a quorum.
  if (outlastsDrains && kind === "stranded" && !absence.slot.live.some(hasVolumes)) return brokenAt;
  return waitsFor === "all" || isHeldBack ? provenAt : Math.min(brokenAt, provenAt);
};

/** @param until when the change goes on without these replicas (ms) */
export const waitFor = (
  { service, ctx }: Pick<Scope, "service" | "ctx">,
  change: string,
  slots: readonly ClassifiedSlot[],
  until = Infinity,
): BudgetWait => {
  const named = slots.toSorted(byNumber).slice(0, MOST_NAMED);
  return {
    change,
    service: objectName(service),
    replicas: named.map(({ tasks }) => tasks[0]!.name),
    since: ctx.now,
    until: until === Infinity ? 0 : until,
  };
};

/** `next`, or `before` if it says the same. `since` stays while the change waits for the same replicas. */
export const continuedWait = (before: BudgetWait | undefined, next: BudgetWait): BudgetWait => {
  if (before?.change !== next.change || !sameData(before.replicas, next.replicas)) return next;
  if (before.forSuccessors !== next.forSuccessors) return next;
  return Math.abs(before.until - next.until) <= TOLERANCE_MS ? before : { ...next, since: before.since };
};

/** The absences by the number of their slot, and how many replicas serve. */
type Count = { readonly absences: Map<number, Absence>; serving: number };

const isServingReplica = (slot: ClassifiedSlot): boolean => serves(slot) && !isCanarySlot(slot);

const addTo = (count: Count, scope: Scope, slot: ClassifiedSlot): void => {
  const absence = absenceOf(scope, slot);
  if (absence !== undefined) count.absences.set(slot.number, absence);
  if (isServingReplica(slot)) count.serving++;
};

const countReplicas = (scope: Scope): Count => {
  const { tx, service, omitted } = scope;
  const count: Count = { absences: new Map(), serving: omitted.size - omitted.starting.size };
  const starting = [...omitted.starting].map((id) => tx.get("task", id)!);
  for (const slot of scope.slots().values()) addTo(count, scope, slot);
  for (const slot of classifyAll(tx, service, starting).values()) addTo(count, scope, slot);
  return count;
};

const refusalOf = (
  scope: Scope,
  count: Count,
  stopping: readonly ClassifiedSlot[],
  change: string,
  terms: Terms,
): Refusal | undefined => {
  const { now } = scope.ctx;
  const tolerated = Math.max(0, (terms.limit ?? limitOf(scope.service)) - stopping.length);
  if (count.absences.size <= tolerated && !terms.sparesLast) return undefined;
  const isOther = ({ slot }: Absence): boolean => !stopping.some(({ number }) => number === slot.number);
  const others = [...count.absences.values()].filter(isOther);
  const awaited = others.filter((absence) => awaitedUntil(absence, terms) > now);
  const reliable = count.serving - stopping.length - others.filter(({ kind }) => kind === "probation").length;
  const isLast = terms.sparesLast === true && reliable === 0;
  if (awaited.length <= tolerated && !isLast) return undefined;

  const slots = awaited.map(({ slot }) => slot);
  const ends = awaited.map((absence) => awaitedUntil(absence, terms)).sort((a, b) => a - b || 0);
  const goesOnAt = terms.waitsFor === "all" ? Infinity : ends.at(-1 - tolerated);
  const hopeful = awaited.filter(({ brokenAt, kind }) => brokenAt > now || kind === "probation");
  const times = [...ends, ...hopeful.map(({ brokenAt }) => brokenAt)].filter((at) => at > now);
  return {
    wait: waitFor(scope, change, slots, goesOnAt),
    slots,
    isLasting: hopeful.length === 0 || awaited.length - hopeful.length > tolerated,
    retryAt: times.reduce((first, at) => Math.min(first, at), Infinity),
  };
};

/** The budget of one service during one transaction. It counts the replicas only if somebody asks. */
export const createBudget = (scope: Scope): Budget => {
  let count: Count | undefined;
  /** All replicas of a drained node get the same answer. */
  let last: { readonly change: string; readonly terms: Terms; readonly refusal: Refusal | undefined } | undefined;
  return {
    refusal(slots, change, terms) {
      const stopping = slots.filter(isServingReplica);
      if (stopping.length === 0) return undefined;
      count ??= countReplicas(scope);
      const isLikeOthers = stopping.length === 1 && !count.absences.has(stopping[0]!.number);
      if (!isLikeOthers) return refusalOf(scope, count, stopping, change, terms);
      if (last?.terms !== terms || last.change !== change)
        last = { change, terms, refusal: refusalOf(scope, count, stopping, change, terms) };
      return last.refusal;
    },
    recount(before) {
      if (count === undefined) return;
      last = undefined;
      count.absences.delete(before.number);
      if (isServingReplica(before)) count.serving--;
      const slot = scope.slots().get(before.number);
      if (slot !== undefined) addTo(count, scope, slot);
    },
  };
};

/** Asks the budget outside of a pass. Undefined if these tasks of the service may stop now. */
export const askBudget = (
  scope: Pick<Scope, "tx" | "ctx" | "service">,
  tasks: readonly Task[],
  change: string,
  terms: Terms,
): Refusal | undefined => {
  const { tx, service } = scope;
  const slots = classifyAll(tx, service, tx.tasksOfService(service.id));
  const stopping = new Set(tasks.flatMap(({ slot }) => slots.get(slot) ?? []));
  return createBudget({ ...scope, slots: () => slots, omitted: NONE_OMITTED }).refusal([...stopping], change, terms);
};
