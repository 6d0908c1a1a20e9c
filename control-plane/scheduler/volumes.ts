// Keeps tasks with their data. The files of a volume are on the node where a task first used it, so later tasks must
// run there too.

import type { ReadTx } from "#control-plane/state/types.ts";
import { Node, Service, type Task, type VolumeOwner } from "#proto/gen/types.ts";
import { isLost } from "#proto/model/node.ts";
import { byAge, isLive, isLocalVolume, isReplica, isStandalone } from "#proto/model/task.ts";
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
    .filter(isLocalVolume)
    .map(({ source }) => source)
    .filter((source) => !source.includes(".Node."))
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

/** The nodes on which other replicas run with one of these volumes. They may not have reported it yet. */
const nodesOfOtherSlots = (task: Task, replicas: readonly Task[], names: ReadonlySet<string>): Set<string> => {
  const uses = ({ expanded, spec }: Task): boolean =>
    (expanded ?? spec?.container)?.mounts.some(({ source }) => names.has(source)) ?? false;
  const others = replicas.filter((other) => other.slot !== task.slot && isLive(other) && uses(other));
  return new Set(others.map(({ nodeId }) => nodeId));
};

/**
 * Whose data a node has, as seen by a replica:
 *   own        it was the first of its service to write to one of the volumes
 *   shared     it has joined another replica there
 *   foreign    only other replicas of its service have written there
 *   same slot  none of its service, but its slot of another one, such as the same service under a former name
 *   free       anything else, such as the volumes of earlier versions, or of slots above the `wanted` replicas
 */
type Claim = "own" | "shared" | "foreign" | "same slot" | "free";

const claimOf = ({ node }: Candidate, task: Task, names: ReadonlySet<string>, wanted: number): Claim => {
  if (!isReplica(task)) return "free";
  const hasSlot = (owner: VolumeOwner | undefined): boolean => owner?.slot === task.slot;
  const owners = (node.description?.volumeOwners ?? []).filter(({ volume }) => names.has(volume));
  const ofService = owners.filter(({ service }) => service === task.serviceName);
  if (ofService.length === 0) return owners.some(hasSlot) ? "same slot" : "free";
  if ([...names].some((name) => hasSlot(ofService.find(({ volume }) => volume === name)))) return "own";
  if (ofService.some(hasSlot)) return "shared";
  return ofService.every(({ slot }) => slot > wanted) ? "free" : "foreign";
};

export type DataPlacement = { readonly nodes: readonly Candidate[]; readonly names: readonly string[] };

/**
 * The nodes that the task's volumes allow. A replica returns to the node of its last task, or to the volumes that it owns.
 * Otherwise it gets the newest data of no other replica, or else new volumes. Undefined if the task may run anywhere, which
 * includes that it has to share the volume of another replica.
 * @param fits whether a node can take the task now
 */
export const nodesWithData = (
  tx: ReadTx,
  task: Task,
  nodes: readonly Candidate[],
  fits: (node: Candidate) => boolean = () => false,
): DataPlacement | undefined => {
  const names = volumesOf(tx, task);
  if (names.size === 0) return undefined;
  const only = (allowed: readonly Candidate[]): DataPlacement | undefined =>
    allowed.length === 0 ? undefined : { nodes: allowed, names: [...names] };
  const shared = nodesOfSharers(tx, task, names);
  const hasData = ({ node }: Candidate): boolean =>
    shared.has(node.id) || node.description?.volumes.some((name) => names.has(name)) === true;
  const holders = nodes.filter(hasData);
  const replicas = isStandalone(task) ? [] : tx.tasksOfService(task.serviceId);
  const [last] = replicas
    .filter(({ id, slot, nodeId }) => id !== task.id && slot === task.slot && holders.some((h) => h.node.id === nodeId))
    .sort(byAge);
  if (last !== undefined) return only(holders.filter(({ node }) => node.id === last.nodeId));

  const taken = nodesOfOtherSlots(task, replicas, names);
  if (holders.length + taken.size === 0) return undefined;
  const isUnused = ({ node }: Candidate): boolean => !taken.has(node.id);
  const wanted = tx.get("service", task.serviceId)?.spec?.replicas ?? Number.POSITIVE_INFINITY;
  const byClaim = Map.groupBy(holders, (holder) => claimOf(holder, task, names, wanted));
  const having = (claim: Claim): Candidate[] => byClaim.get(claim) ?? [];
  const choices = [
    having("own"),
    having("shared").filter((holder) => isLost(holder.node) || fits(holder)),
    [...having("same slot"), ...having("free")].filter(isUnused),
  ].filter((choice) => choice.length > 0);
  const isPossible = ({ node }: Candidate): boolean => matchesPlacement(node, task.spec?.placement);
  const chosen = choices.find((choice) => choice.some(isPossible)) ?? choices[0];
  if (chosen === undefined) return only(nodes.filter((node) => !hasData(node) && isUnused(node) && fits(node)));
  const newest = withNewestFiles(chosen, task, names, shared);
  return only(newest.filter((holder) => having("same slot").includes(holder))) ?? only(newest);
};
