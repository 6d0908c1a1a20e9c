// A release or a rotation may start a database together with its clients, whose requests then fail for a while. Pure.

import { findsNoNode } from "#control-plane/orchestrator/classify.ts";
import { mayNeed } from "#control-plane/orchestrator/rollout/shared-passwords.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Service, Task } from "#proto/gen/types.ts";
import { shownStatusOf, showsRotation } from "#proto/model/service.ts";
import { isLive, isWorking } from "#proto/model/task.ts";
import { repositoryOf } from "#specs/service-image.ts";

/** Without a health check or a published port, a task counts as running before its program serves. */
const START_MS = 15_000;
const RECONNECT_MS = 2_000;
/** A neighbour that never starts must not hold up the verdict. */
const LONGEST_MS = 300_000;

const servesAt = (task: Task): number => {
  if (!isWorking(task)) return Infinity;
  const isProven = task.status!.health !== undefined || Boolean(task.status!.listening?.ports.length);
  return (task.runningSince ?? 0) + (isProven ? RECONNECT_MS : START_MS);
};

const isNeighbour = (service: Service, other: Service): boolean =>
  mayNeed(service, other) ||
  (showsRotation(service) &&
    other.rotation?.secret === service.rotation!.secret &&
    repositoryOf(other) !== repositoryOf(service));

/** When all services that one in a rollout may need have a replica that serves. One that crashes, or can't start, does not count. */
export const neighboursServeAt = (state: ReadTx, service: Service): number => {
  const { startedAt } = shownStatusOf(service)!;
  const isInTrouble = (task: Task): boolean =>
    task.attempts > 0 ||
    (findsNoNode(task) && !task.replacesRunning) ||
    (!isWorking(task) && task.meta!.createdAt < startedAt - START_MS);
  let latest = 0;
  for (const other of Iterator.from(state.all("service")).filter((each) => isNeighbour(service, each))) {
    const tasks = state.tasksOfService(other.id).filter(isLive);
    if (tasks.length === 0 || tasks.some(isInTrouble)) continue;
    latest = Math.max(
      latest,
      tasks.reduce((first, task) => Math.min(first, servesAt(task)), Infinity),
    );
  }
  return Math.min(latest, startedAt + LONGEST_MS);
};
