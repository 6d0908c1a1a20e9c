// Holds back the first tasks of a service, and each new run after its tasks have ended, until the services that it depends on start,
// run or complete. An update of live tasks that are restarted waits only for jobs, which may prepare what the new version needs, such as the schema
// of a database. Running tasks are never stopped because of a dependency that fails later.

import { sameData } from "#base/same-data.ts";
import { wantedSlots } from "#control-plane/orchestrator/modes.ts";
import type { TaskPass } from "#control-plane/orchestrator/pass.ts";
import {
  asRotated,
  hasToAdopt,
  isCurrent,
  isOutdated,
  runsOnce,
  type ServiceInState,
  type Slot,
  slotsOf,
} from "#control-plane/orchestrator/slot.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type Dependency, type Service, type Task, type TaskSpec, TaskState, UpdateState } from "#proto/gen/types.ts";
import { hasCanary } from "#proto/model/canary.ts";
import { isPaused, isRollback, shownStatusOf } from "#proto/model/service.ts";
import { isLive, isRunning } from "#proto/model/task.ts";
import { abandonedText, followChanges } from "./awaited-changes.ts";
import { hasCompleted, hasSucceeded, isForcedAgain, isKnownMigration, isMigration, NO_WAITS } from "./migrations.ts";
import { needsRestart } from "./rotation.ts";
import { updateStateOf } from "./status.ts";

/** As in Compose, it does not matter whether the container is healthy, or has ended since. */
const hasStarted = (slot: Slot): boolean => slot.current.some(({ status }) => (status?.startedAt ?? 0) > 0);
/** After an update, the slot gets another task. */
export const hasFailed = (slot: Slot): boolean => slot.finished && !isOutdated(slot) && !hasSucceeded(slot);
const hasFailedOnce = (slot: Slot): boolean => hasFailed(slot) || slot.current.some(({ attempts }) => attempts > 0);

/** A rollback returns to a version that has had its migrations. */
const isReturning = (tx: ReadTx, service: Service): boolean =>
  service.updateStatus?.restoresRelease === true ||
  (isRollback(updateStateOf(service)) && service.awaited === undefined && tx.tasksOfService(service.id).length > 0);

const isRestartPending = (tx: ReadTx, service: Service, task: Task): boolean =>
  task.desiredState < TaskState.TASK_RUNNING && task.attempts > 0 && isCurrent({ tx, service }, task);

/** Whether one of the tasks is a further attempt of a migration. That is a run too, whereas servers restart without waiting. */
export const hasPendingRetry = (tx: ReadTx, service: Service, tasks: readonly Task[]): boolean =>
  tasks.some((task) => isRestartPending(tx, service, task)) && isKnownMigration(tx, service);

type Obstacle = { readonly text: string; readonly isFinal: boolean };

/** Why the tasks can't start yet, such as "db to run". Undefined if there is no need to wait. */
const obstacleOf = (tx: ReadTx, dependent: Service, dependency: Dependency): Obstacle | undefined => {
  const { service: name, completed, started, optional } = dependency;
  if (completed && isReturning(tx, dependent)) return undefined;
  const failure = (text: string): Obstacle | undefined => (optional ? undefined : { text, isFinal: true });
  const abandoned = abandonedText(dependent, dependency);
  if (abandoned !== undefined) return failure(abandoned);
  const service = tx.serviceByName(name);
  if (service === undefined || service.pendingDelete) return failure(`${name}, which does not exist`);
  const slots = [...slotsOf({ tx, service }, tx.tasksOfService(service.id)).values()];
  // An outdated task is about to be stopped, unless its update does not proceed.
  const paused = isPaused(shownStatusOf(service)?.state ?? UpdateState.UPDATE_STATE_UNSPECIFIED);
  const isStalled = service.waitsFor !== "" || paused;
  // A migration may need the new version of its database, and would not run again for it.
  const needsUpdate = isStalled && isMigration(tx, dependent) && !isForcedAgain(dependent);
  const keepsOutdated = (isStalled && !needsUpdate) || hasCanary(service);
  // A database with the former password would refuse the new tasks.
  const secrets = dependent.spec?.task?.container?.secrets ?? [];
  const hasOtherSecret = ({ spec }: Task): boolean =>
    spec?.container?.secrets.some((own) => secrets.some(({ id, name }) => name === own.name && id !== own.id)) ?? false;
  const runs = (slot: Slot): boolean =>
    slot.current.some((task) => isRunning(task) && !(hasOtherSecret(task) && needsRestart({ tx, service }, task))) ||
    (keepsOutdated && slot.live.some((task) => isRunning(task) && !hasOtherSecret(task)));
  const ready = slots.filter(
    (slot) => hasSucceeded(slot) || (started && hasStarted(slot)) || (!completed && runs(slot)),
  );
  if (ready.length >= wantedSlots(tx, service, slots)) return undefined;
  if (slots.some(hasFailed)) return failure(`${name}, which has failed`);
  if (paused && slots.some(({ live }) => live.some(hasOtherSecret)))
    return failure(`${name}, whose update to a new secret is paused`);
  if (paused && needsUpdate) return failure(`${name}, whose update is paused`);
  if (service.blocked) return failure(`${name}, which can't start`);
  return { text: `${name} to ${completed ? "complete" : "run"}`, isFinal: false };
};

export type Awaited = { readonly service: Service; readonly mustComplete: boolean };

/** The dependencies of a service that waits, and those of each dependency that waits too. */
export const awaitedBy = (tx: ReadTx, waiting: Service): Awaited[] => {
  const reached = new Map([[waiting.id, waiting]]);
  const found: Awaited[] = [];
  for (const { waitsFor, spec } of reached.values())
    for (const { service: name, completed } of waitsFor === "" ? [] : spec!.dependsOn) {
      const service = tx.serviceByName(name);
      if (service === undefined) continue;
      reached.set(service.id, service);
      found.push({ service, mustComplete: completed });
    }
  return found;
};

/** It has failed, although it may be tried again. */
export const isFailedMigration = (tx: ReadTx, { service, mustComplete }: Awaited): boolean =>
  mustComplete &&
  slotsOf({ tx, service }, tx.tasksOfService(service.id))
    .values()
    .some((slot) => !hasSucceeded(slot) && hasFailedOnce(slot));

const secretIdsOf = (spec: TaskSpec | undefined): string[] => spec?.container?.secrets.map(({ id }) => id) ?? [];

/** The task would get a secret with a signal whose value has come with a deployment. */
export const adoptsAfterMigrations = (target: ServiceInState, task: Task): boolean =>
  hasToAdopt(target, task) &&
  !sameData(secretIdsOf(asRotated(target, task).spec), secretIdsOf(target.service.spec!.task));

/** The dependencies that matter now. Jobs are often removed when they have completed, and must not hold back later updates. */
const dueDependencies = ({ tx, tasks }: TaskPass, service: Service): readonly Dependency[] => {
  const all = service.spec?.dependsOn ?? [];
  if (tasks().length === 0) return all;
  const present = all.filter(
    (each) => tx.serviceByName(each.service)?.pendingDelete === false || abandonedText(service, each) !== undefined,
  );
  if (present.length > 0 && hasPendingRetry(tx, service, tasks())) return present;
  const due =
    tasks().some(isLive) && !runsOnce(service.spec?.task) ? present.filter(({ completed }) => completed) : present;
  // A slot whose task was stopped, as by a drain, is empty for the next version.
  const isDue = (slot: Slot): boolean =>
    isOutdated(slot) ||
    slot.current.some((task) => adoptsAfterMigrations({ tx, service }, task)) ||
    (slot.current.length === 0 && !tasks().some(isLive));
  const isUpdated = due.length > 0 && [...slotsOf({ tx, service }, tasks()).values()].some(isDue);
  return isUpdated ? due : [];
};

/**
 * Writes to the service what it waits for (`waitsFor`), and returns it. As long as that is not empty, it gets no tasks of its
 * current version. The work queue returns it again when one of these services changes.
 */
export const awaitDependencies = (pass: TaskPass, before: Service): Service => {
  const { tx } = pass;
  const service = before.awaited === undefined ? before : { ...before, ...followChanges(tx, before) };
  const dependencies = dueDependencies(pass, service);
  const obstacles = dependencies.flatMap((dependency) => obstacleOf(tx, service, dependency) ?? []);
  const waitsFor = obstacles.map(({ text }) => text).join(", ");
  const blocked = obstacles.some(({ isFinal }) => isFinal);
  // A scheduled job only looks at its dependencies before a run.
  const hasPassed = waitsFor === "" && (dependencies.length > 0 || service.runs === undefined);
  // A database can be rolled back before a migration is tried again.
  const mayBeRetried = (): boolean => isKnownMigration(tx, service) && !hasCompleted(tx, service);
  const waits = service.awaited && (!hasPassed || mayBeRetried()) ? {} : NO_WAITS;
  const current = { ...service, ...waits, waitsFor, blocked };
  const recordsOf = (of: Service): unknown => [of.waitsFor, of.blocked, of.awaited, of.abandonedMigrations];
  if (sameData(recordsOf(current), recordsOf(before))) return before;
  tx.put("service", current);
  return current;
};
