// Keeps tasks with their data. The files of a volume are on the node where a task first used it, so later tasks must
// run there too.
import { byAge, isLive } from "#control-plane/state/task-life.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Task } from "#proto/gen/types.ts";
import { Node, Service } from "#proto/gen/types.ts";
import { matchesPlacement } from "#specs/constraint.ts";
import { expandText, newBudget } from "#specs/templates.ts";
import type { Candidate } from "./candidate.ts";

/**
 * The names of the task's volumes whose data is on a node. Volumes with driver options, such as an NFS export, can be
 * used on any node. Names that depend on the node are left out.
 */
const volumesOf = (tx: ReadTx, task: Task): Set<string> => {
  const service = tx.get("service", task.serviceId) ?? Service.fromPartial({});
  const budget = newBudget();
  const names = (task.spec?.container?.mounts ?? [])
    .flatMap(({ type, source, driverOpts }) =>
      type === "volume" && Object.keys(driverOpts).length === 0 ? source : [],
    )
    .filter((source) => source !== "" && !source.includes(".Node."))
    .map((source) => expandText(source, { service, node: Node.fromPartial({}), task }, undefined, budget));
  return new Set(names);
};

/** Checks whether the task uses volumes with names. Such tasks are placed one by one. */
export const hasVolumes = ({ spec }: Task): boolean =>
  spec?.container?.mounts.some(({ type, source }) => type === "volume" && source !== "") ?? false;

/**
 * The nodes on which tasks of other services use one of these volumes, although the nodes may not have reported it yet:
 * services of a new stack that share a volume are placed at the same time. Nodes that the task's constraints exclude
 * don't count. There, the volumes have only their name in common.
 */
const nodesOfSharers = (tx: ReadTx, task: Task, names: ReadonlySet<string>): Set<string> => {
  const shares = ({ id, spec }: Service): boolean =>
    id !== task.serviceId &&
    (spec?.task?.container?.mounts.some(({ type, source }) => type === "volume" && names.has(source)) ?? false);
  const tasks = [...tx.all("service")].filter(shares).flatMap(({ id }) => tx.tasksOfService(id).filter(isLive));
  const isPossible = (id: string): boolean => {
    const node = tx.get("node", id);
    return node !== undefined && matchesPlacement(node, task.spec?.placement);
  };
  return new Set(tasks.map(({ nodeId }) => nodeId).filter(isPossible));
};

/**
 * Replicas of a removed service are stopped at about the same time, and all have current files. A lost node is replaced after
 * more time than this.
 */
const SAME_USE_MS = 10_000;

/**
 * The nodes with the newest files: those on which other services use them now (`shared`), else those on which they were used
 * last. Other nodes have had the volume before, such as one that was lost and has joined again.
 */
const withNewestFiles = (
  holders: readonly Candidate[],
  task: Task,
  names: ReadonlySet<string>,
  shared: ReadonlySet<string>,
): readonly Candidate[] => {
  const possible = holders.filter(({ node }) => matchesPlacement(node, task.spec?.placement));
  if (possible.length === 0) return holders;
  const inUse = possible.filter(({ node }) => shared.has(node.id));
  if (inUse.length > 0) return inUse;
  const lastUse = ({ node }: Candidate): number => {
    const uses = Object.entries(node.description?.volumeUses ?? {});
    return Math.max(0, ...uses.flatMap(([name, at]) => (names.has(name) ? at : [])));
  };
  const dated = possible.map((holder) => ({ holder, at: lastUse(holder) }));
  const newest = Math.max(...dated.map(({ at }) => at));
  // Nodes with an older version don't report the time. Their files may be the newest ones.
  return dated.flatMap(({ holder, at }) => (at === 0 || at >= newest - SAME_USE_MS ? holder : []));
};

export type DataPlacement = { readonly nodes: readonly Candidate[]; readonly names: readonly string[] };

/**
 * The nodes with data of the task's volumes. A replica returns to the node of its last task. Without one it gets the newest
 * data that no other replica uses. Undefined if there is none: the task may run anywhere and begins with new
 * volumes.
 */
export const nodesWithData = (tx: ReadTx, task: Task, nodes: readonly Candidate[]): DataPlacement | undefined => {
  const names = volumesOf(tx, task);
  if (names.size === 0) return undefined;
  const shared = nodesOfSharers(tx, task, names);
  const holders = nodes.filter(
    ({ node }) => shared.has(node.id) || node.description?.volumes.some((name) => names.has(name)) === true,
  );
  if (holders.length === 0) return undefined;
  const replicas = task.serviceId === "" ? [] : tx.tasksOfService(task.serviceId);
  const [last] = replicas
    .filter(({ id, slot, nodeId }) => id !== task.id && slot === task.slot && holders.some((h) => h.node.id === nodeId))
    .sort(byAge);
  const taken = new Set(replicas.filter((other) => other.slot !== task.slot && isLive(other)).map((o) => o.nodeId));
  const free = holders.filter(({ node }) => (last === undefined ? !taken.has(node.id) : node.id === last.nodeId));
  return free.length === 0 ? undefined : { nodes: withNewestFiles(free, task, names, shared), names: [...names] };
};
