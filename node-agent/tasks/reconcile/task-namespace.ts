// The steps in the preparation of a task that only those with a user namespace have.
import { fieldError } from "#base/errors.ts";
import type { UserNamespace } from "#node-agent/containers/userns/namespace.ts";
import { type Entry, isWanted, pidOf } from "#node-agent/tasks/reconcile/entry.ts";
import type { NamespaceOwners } from "#node-agent/tasks/reconcile/namespace-owners.ts";
import type { TaskContext } from "#node-agent/tasks/reconcile/task-context.ts";
import type { Task } from "#proto/gen/types.ts";
import { joinedContainers } from "#proto/model/shared-namespaces.ts";

/** Waits until nobody uses the root filesystem, which must be mounted anew. False if the task should no longer run by then. */
export const waitForCopies = async (entry: Entry): Promise<boolean> => {
  while (entry.isCopying) {
    if (!isWanted(entry) || entry.changes.hasEnded()) return false;
    entry.changes.clear();
    await entry.changes.wait();
  }
  return true;
};

/** Opens the user namespace of the containers that the task joins, or else a new one. */
export const userNamespaceFor = async (
  {
    userNamespaces,
    networking,
    owners,
  }: Pick<TaskContext, "userNamespaces" | "networking"> & { readonly owners: NamespaceOwners },
  task: Task,
  cleanup: DisposableStack,
): Promise<UserNamespace> => {
  if (userNamespaces === undefined)
    throw fieldError("unsupported", "userns", "this agent has no user namespaces", "Use --userns host");
  // An interrupted preparation may have left a network namespace, which belongs to another user namespace.
  await networking.detach(task.id, false);
  const joined = joinedContainers(task).map((ref) => owners.running(ref));
  const [owner] = joined;
  if (owner === undefined) return userNamespaces.create(task.id, cleanup);
  if (new Set(joined.map((other) => userNamespaces.firstIdOf(other.task.id))).size > 1)
    throw fieldError("conflict", "userns", "the joined containers have different user namespaces", "Join only one");
  return userNamespaces.join(task, { id: owner.task.id, pid: pidOf(owner) }, cleanup);
};
