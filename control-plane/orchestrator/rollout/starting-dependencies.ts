// A task that does not wait for the health of another service expects to reach it, as in Compose. So while such a task starts, a
// dependency without a healthy task begins to accept connections by name (`acceptsWhileStarting`), until it has one.

import type { Pass } from "#control-plane/orchestrator/pass.ts";
import type { Tx } from "#control-plane/state/types.ts";
import { isLive, isRunning, isStarted } from "#proto/model/task.ts";

const beginAccepting = (tx: Tx, name: string): void => {
  const service = tx.serviceByName(name);
  if (service === undefined || service.acceptsWhileStarting) return;
  const tasks = tx.tasksOfService(service.id);
  if (tasks.some(isRunning) || !tasks.some(isLive)) return;
  tx.put("service", { ...service, acceptsWhileStarting: true });
};

/** Must follow the plans that create tasks, so that a node learns of a task and of its dependency's backends together. */
export const updateAcceptsWhileStarting = ({ tx, tasks, service: { id } }: Pass): void => {
  // The run may have written the service.
  const service = tx.get("service", id)!;
  if (service.acceptsWhileStarting && tasks().some(isRunning))
    tx.put("service", { ...service, acceptsWhileStarting: undefined });
  const dependencies = service.spec?.dependsOn.filter(({ started }) => started) ?? [];
  if (dependencies.length === 0 || !tasks().some((task) => isLive(task) && !isStarted(task))) return;
  for (const dependency of dependencies) beginAccepting(tx, dependency.service);
};
