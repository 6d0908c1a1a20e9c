// Keeps tasks with their data. The files of a volume are on the node where a task first used it, so later tasks must
// run there too.

import { dataNameFor } from "#control-plane/state/data-names.ts";
import { volumeOn } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { Node, Service, type Task, type TaskReason, TaskState, type VolumeOwner } from "#proto/gen/types.ts";
import {
  type DataMount,
  dataOf,
  volumesOfService,
  volumesOn,
  writtenByService,
  writtenVolumes,
} from "#proto/model/data.ts";
import { isGone, isLost } from "#proto/model/node.ts";
import { nodeName, objectName } from "#proto/model/object-names.ts";
import { isGlobal } from "#proto/model/service.ts";
import {
  byAge,
  createdAt,
  hasEnded,
  isAssigned,
  isLive,
  isReplica,
  isStandalone,
  isWorking,
  observed,
} from "#proto/model/task.ts";
import { MAX_OWNERS } from "#proto/model/volume-records.ts";
import { matchesPlacement } from "#specs/constraint.ts";
import { sharedVolumes } from "#specs/same-node.ts";
import { expandText, newBudget } from "#specs/templates.ts";
import { awaitedBy } from "./awaited-copies.ts";
import { followedData, followedVolumes } from "./followed-data.ts";
import { formerNodeOf, lacksServer, mayBeOwnPath, ownVolumeFor, type ServedMount, servedMounts } from "./host-paths.ts";
import { movesOf, staleNodeOf } from "./moving-volumes.ts";
import { restoresOf, staleNodesOf } from "./saved-volumes.ts";

/** For a task that has learned the volumes of its image on the wrong node. */
export const MISPLACED: TaskReason = { code: "data", text: "the data of its replica is not on its node" };

type Candidate = { readonly node: Node };

/** The data of a task, wherever it will run. Names that depend on the node are left out. */
export const dataFor = (tx: ReadTx, task: Task): DataMount[] => {
  const service = tx.get("service", task.serviceId) ?? Service.fromPartial({});
  const budget = newBudget();
  const context = { service, node: Node.fromPartial({}), task };
  const expand = (text: string): string => expandText(text, context, undefined, budget);
  return dataOf({ ...task, expanded: undefined })
    .filter(({ source }) => !source.includes(".Node."))
    .map((mount) => ({ ...mount, source: expand(mount.source), hostPath: expand(mount.hostPath) }));
};

/** The names of the local volumes that a task needs, wherever it will run. */
export const volumesFor = (tx: ReadTx, task: Task): Set<string> =>
  new Set(dataFor(tx, task).map(({ source }) => source));

/** The id of the node on which a slot has used the volume last, or awaits it. @param tasks those of the slot, at least one */
export const nodeOfCopy = (tx: ReadTx, tasks: readonly Task[], volume: string): string | undefined => {
  const awaited = awaitedBy(tx, tasks[0]!).find((copy) => copy.volume === volume);
  const [last] = tasks.filter((task) => isAssigned(task) && volumesOn(task).includes(volume)).sort(byAge);
  return (awaited ?? last)?.nodeId;
};

/**
 * Several replicas have volumes of the same name on several nodes, unless a label says that they share one. All other tasks mean
 * the one volume that exists.
 */
export const hasOneCopy = (service: Service | undefined): boolean =>
  !isGlobal(service?.spec) && ((service?.spec?.replicas ?? 1) <= 1 || sharedVolumes(service?.spec?.task).length > 0);

/** Further replicas may share the copy without being recorded. */
const isFull = (owners: readonly VolumeOwner[]): boolean => owners.length >= MAX_OWNERS;

/**
 * Whether a copy with these owners belongs only to other replicas of the task's service. Agents record all replicas that share
 * a copy by its label as slot 1.
 */
export const isOtherReplica = (owners: readonly VolumeOwner[], task: Task): boolean => {
  const slots = owners.filter(({ service }) => service === task.serviceName).map(({ slot }) => slot);
  const isShared = sharedVolumes(task.spec).length > 0 && slots.includes(1);
  return isReplica(task) && slots.length > 0 && !slots.includes(task.slot) && !isShared && !isFull(owners);
};

export const hasVolumes = (task: Task): boolean => dataOf(task).length > 0;

export const followsData = (tx: ReadTx, { serviceId, spec }: Task): boolean =>
  followedData(tx, serviceId, spec).length > 0;

/** Such tasks are placed one by one. */
export const needsData = (tx: ReadTx, task: Task): boolean => hasVolumes(task) || followsData(tx, task);

/** The names of a task's own volumes, and of those that it follows. */
export const neededVolumes = (tx: ReadTx, task: Task): string[] => [
  ...volumesFor(tx, task),
  ...followedVolumes(tx, task.serviceId, task.spec),
];

/** The task may have created its volumes, whether or not its node has reported them. */
const mayHaveCreated = (task: Task, node: Node): boolean => {
  if (hasEnded(task) && node.hasVolumeRecords) return false;
  if (hasEnded(task)) return Boolean(task.status?.startedAt) && createdAt(task) >= (node.meta?.updatedAt ?? 0);
  return observed(task) > TaskState.TASK_ASSIGNED || !isGone(node);
};

/**
 * The ids of the nodes that have each of these volumes, or may have it because of one of the tasks: services of a new stack
 * are placed at the same time, and a report may be late. Volumes that exist nowhere are left out.
 */
export const holdersOf = (
  tx: ReadTx,
  names: ReadonlySet<string>,
  nodes: readonly Candidate[],
  tasks: readonly Task[],
): Map<string, Set<string>> => {
  const holders = new Map<string, Set<string>>();
  const add = (id: string, volumes: readonly string[]): void => {
    for (const name of volumes)
      if (names.has(name)) holders.set(name, (holders.get(name) ?? new Set<string>()).add(id));
  };
  for (const { node } of nodes) for (const name of names) if (volumeOn(tx, node, name)) add(node.id, [name]);
  for (const task of tasks) {
    const node = tx.get("node", task.nodeId);
    if (node === undefined || !mayHaveCreated(task, node)) continue;
    // A task starts after its node's report. If that lacks a bind mount, its source is a socket or a device.
    const isOpen = ({ kind }: DataMount): boolean => kind !== "bind" || observed(task) < TaskState.TASK_STARTING;
    add(
      node.id,
      dataOf(task).flatMap((mount) => (isOpen(mount) ? mount.source : [])),
    );
  }
  const drop = (name: string, id: string): void => {
    holders.get(name)?.delete(id);
    if (holders.get(name)?.size === 0) holders.delete(name);
  };
  for (const move of movesOf(tx, names)) for (const name of move.volumes) drop(name, staleNodeOf(tx, move));
  for (const restore of restoresOf(tx, names)) for (const id of staleNodesOf(restore)) drop(restore.volume, id);
  return holders;
};

/**
 * The tasks of these services, except on nodes that the task's constraints exclude. There, volumes only have the same name,
 * unless they must be shared.
 */
const tasksNear = (tx: ReadTx, task: Task, services: readonly Service[]): Task[] =>
  services
    .flatMap(({ id }) => tx.tasksOfService(id))
    .filter(({ nodeId }) => {
      const node = tx.get("node", nodeId);
      return (
        node !== undefined && (sharedVolumes(task.spec).length > 0 || matchesPlacement(node, task.spec?.placement))
      );
    });

/**
 * Replicas of a removed service are stopped at about the same time, and all have current files. A lost node is replaced after
 * more time than this.
 */
export const SAME_USE_MS = 10_000;

/**
 * The nodes with the newest files: those on which other services use them now (`shared`), else those on which they were used
 * last. Other nodes have had the volume before, such as one that was lost and has joined again.
 */
const withNewestFiles = <C extends Candidate>(
  tx: ReadTx,
  holders: readonly C[],
  task: Task,
  names: ReadonlySet<string>,
  shared: ReadonlySet<string>,
  sameUseMs: number,
): readonly C[] => {
  const possible = holders.filter(({ node }) => matchesPlacement(node, task.spec?.placement));
  if (possible.length === 0) return holders;
  const inUse = possible.filter(({ node }) => shared.has(node.id));
  if (inUse.length > 0) return inUse;
  const lastUse = ({ node }: Candidate): number =>
    Math.max(0, ...[...names].map((name) => volumeOn(tx, node, name)?.usedAt ?? 0));
  const dated = possible.map((holder) => ({ holder, at: lastUse(holder) }));
  const newest = Math.max(...dated.map(({ at }) => at));
  // A volume without a time of use may have the newest files.
  return dated.flatMap(({ holder, at }) => (at === 0 || at >= newest - sameUseMs ? holder : []));
};

/** The nodes on which these tasks run with one of the volumes. */
const nodesUsing = (tasks: readonly Task[], names: ReadonlySet<string>): Set<string> => {
  const uses = (task: Task): boolean => isLive(task) && volumesOn(task).some((name) => names.has(name));
  return new Set(tasks.filter(uses).map(({ nodeId }) => nodeId));
};

/**
 * Whose data a node has, as seen by a replica:
 *   own        it was the first of its service to write to one of the volumes
 *   shared     it has joined another replica there
 *   foreign    only other replicas of its service have written there
 *   same slot  none of its service, but its slot of another one, such as one that was removed and created with another name
 *   free       anything else, such as volumes without owners, or of slots above the `wanted` replicas
 */
type Claim = "own" | "shared" | "foreign" | "same slot" | "free";

const claimOf = (tx: ReadTx, { node }: Candidate, task: Task, names: ReadonlySet<string>, wanted: number): Claim => {
  if (!isReplica(task)) return "free";
  const hasSlot = (owner: VolumeOwner | undefined): boolean => owner?.slot === task.slot;
  const owners = [...names].flatMap((name) => volumeOn(tx, node, name)?.owners ?? []);
  const name = dataNameFor(tx, task.serviceName);
  const ofService = owners.filter(({ service }) => service === task.serviceName || dataNameFor(tx, service) === name);
  if (ofService.length === 0) return owners.some(hasSlot) ? "same slot" : "free";
  if ([...names].some((each) => hasSlot(ofService.find(({ volume }) => volume === each)))) return "own";
  if (ofService.some(hasSlot)) return "shared";
  return ofService.every(({ slot }) => slot > wanted) ? "free" : "foreign";
};

/** Whether the task's slot has run with one of the volumes. The tasks of a removed node may have been deleted. */
const hasHadData = (task: Task, replicas: readonly Task[], names: ReadonlySet<string>): boolean =>
  task.createReason?.code === "node_lost" ||
  replicas.some(
    (other) => other.slot === task.slot && isAssigned(other) && volumesOn(other).some((name) => names.has(name)),
  );

/** Those of a volume's nodes on which these tasks write it, or have written it last. Others have old copies. All if there are none. */
const writtenCopies = (name: string, holders: Set<string>, tasks: readonly Task[]): Set<string> => {
  const writers = tasks.filter((task) => holders.has(task.nodeId) && writtenVolumes(task).includes(name));
  const latest = writers.some(isLive) ? writers.filter(isLive) : writers.sort(byAge).slice(0, 1);
  return latest.length === 0 ? holders : new Set(latest.map(({ nodeId }) => nodeId));
};

/**
 * The nodes on which the task meets the others that share its volumes, or on which these have written them. Further copies
 * belong to services without the label, such as a global one that reads them.
 */
const sharedCopies = <C extends Candidate>(
  tx: ReadTx,
  holders: readonly C[],
  task: Task,
  sharers: readonly Service[],
): readonly C[] => {
  const names = new Set(sharedVolumes(task.spec));
  const partners = sharers.filter(
    ({ spec }) => !isGlobal(spec) && sharedVolumes(spec?.task).some((name) => names.has(name)),
  );
  const services = [task.serviceName, ...partners.map(objectName)];
  const usedBy = (ids: readonly string[]): C[] => {
    const used = nodesUsing(
      ids.flatMap((id) => tx.tasksOfService(id)),
      names,
    );
    return holders.filter(({ node }) => used.has(node.id));
  };
  const isWritten = ({ node }: C): boolean =>
    names.values().some((name) => volumeOn(tx, node, name)?.owners.some(({ service }) => services.includes(service)));
  const choices = [
    usedBy(isStandalone(task) ? [] : [task.serviceId]),
    usedBy(partners.map(({ id }) => id)),
    holders.filter(isWritten),
  ];
  return choices.find((choice) => choice.length > 0) ?? holders;
};

/** Whether another replica serves, so that this one may begin anew in the volumes of its image. */
export const othersServe = (tx: ReadTx, task: Task): boolean =>
  tx
    .tasksOfService(task.serviceId)
    .some((other) => other.slot !== task.slot && isWorking(other) && !isLost(tx.get("node", other.nodeId)));

/** Takes the nodes out of `holders` that don't tie the task. */
const dropUntied = (
  tx: ReadTx,
  task: Task,
  mounts: readonly (DataMount | ServedMount)[],
  holders: Map<string, Set<string>>,
): void => {
  for (const mount of mounts) {
    const ids = holders.get(mount.source);
    for (const id of ids ?? []) {
      const node = tx.get("node", id)!;
      const isLeftBehind = mount.kind === "image" && isLost(node) && othersServe(tx, task);
      const isOutdated = "since" in mount && lacksServer(tx, node, mount);
      if (isLeftBehind || isOutdated || !mayBeOwnPath(tx, node, task, mount)) ids!.delete(id);
    }
    if (ids?.size === 0) holders.delete(mount.source);
  }
};

export type DataPlacement<C> = {
  /** Empty if no node has all volumes that the task needs. */
  readonly nodes: readonly C[];
  /** Where the data is, for users. */
  readonly text: string;
};

/** What users do if a volume is on the wrong node. */
export const MOVE_VOLUME = "To move a volume, use tsctl volume move";

const namesOf = (nodes: readonly Candidate[]): string => nodes.map(({ node }) => nodeName(node)).join(", ");

const ifLeft = (nodes: readonly Candidate[]): string =>
  nodes.length === 1 && nodes[0]!.node.status?.left
    ? `, which has left the cluster. Once its host has joined again, run tsctl node rm ${nodes[0]!.node.id}`
    : "";

const placementOn = <C extends Candidate>(nodes: readonly C[], volumes: readonly string[]): DataPlacement<C> => ({
  nodes,
  text: `the data of volume ${volumes.join(", ")} is on ${namesOf(nodes)}${ifLeft(nodes)}`,
});

const splitData = (
  nodes: readonly Candidate[],
  holders: ReadonlyMap<string, ReadonlySet<string>>,
): DataPlacement<never> => {
  const places = [...holders].map(
    ([name, ids]) => `${name} is on ${namesOf(nodes.filter(({ node }) => ids.has(node.id)))}`,
  );
  return { nodes: [], text: `volume ${places.sort().join(", but ")}. ${MOVE_VOLUME}` };
};

/**
 * The nodes that the task's volumes allow. A replica follows a copy that was moved or restored for it, or returns to the node of
 * its last task, or to the volumes that it owns.
 * Otherwise it gets the newest data of no other replica, or else new volumes. A volume that exists is never created on another
 * node for a single task, or for one that only reads what another service writes. Undefined if the task may run anywhere,
 * which includes that it has to share the volume of another replica.
 * @param fits whether a node can take the task now
 */
const nodesWithVolumes = <C extends Candidate>(
  tx: ReadTx,
  task: Task,
  mounts: readonly (DataMount | ServedMount)[],
  nodes: readonly C[],
  fits: (node: C) => boolean,
): DataPlacement<C> | undefined => {
  const names = new Set(mounts.map(({ source }) => source));
  if (names.size === 0) return undefined;
  const only = (allowed: readonly C[]): DataPlacement<C> | undefined =>
    allowed.length === 0 ? undefined : placementOn(allowed, [...names]);
  const service = tx.get("service", task.serviceId);
  const sharers = [...tx.all("service")].filter(
    (other) => other.id !== task.serviceId && volumesOfService(other).some((name) => names.has(name)),
  );
  const others = tasksNear(tx, task, sharers);
  const replicas = isStandalone(task) ? [] : tx.tasksOfService(task.serviceId).filter(({ id }) => id !== task.id);
  const byVolume = holdersOf(tx, names, nodes, [...replicas, ...others]);
  dropUntied(tx, task, mounts, byVolume);
  const former = awaitedBy(tx, task).length === 0 ? formerNodeOf(tx, task, mounts) : undefined;
  if (former !== undefined) return only(nodes.filter(({ node }) => node.id === former.id));
  if (byVolume.size === 0) return undefined;
  const reads = (name: string): boolean => mounts.every(({ source, readOnly }) => source !== name || readOnly);
  const awaited = awaitedBy(tx, task).filter(({ volume, nodeId }) => byVolume.get(volume)?.has(nodeId));
  for (const [name, ids] of byVolume) if (reads(name)) byVolume.set(name, writtenCopies(name, ids, others));
  for (const { volume, nodeId } of awaited) byVolume.set(volume, new Set([nodeId]));
  const hasData = ({ node }: C): boolean => byVolume.values().some((ids) => ids.has(node.id));
  const isReader = mounts.every(({ kind, source }) => kind !== "named" || reads(source));
  const isFed = (name: string): boolean =>
    isReader && reads(name) && sharers.some((other) => writtenByService(other).includes(name));
  const needed = [...byVolume.keys()].filter((name) => hasOneCopy(service) || isFed(name));
  const hasNeeded = ({ node }: C): boolean => needed.every((name) => byVolume.get(name)!.has(node.id));
  const holders = nodes.filter(hasData);
  const shared = nodesUsing(others, names);

  const ids = new Set(holders.map(({ node }) => node.id));
  const hasUsed = ({ nodeId, stopReason }: Task): boolean => ids.has(nodeId) && stopReason?.code !== MISPLACED.code;
  const [last] = replicas.filter((other) => other.slot === task.slot && hasUsed(other)).sort(byAge);
  const wanted = service?.spec?.replicas ?? Number.POSITIVE_INFINITY;
  const hasOwn = holders.some((holder) => claimOf(tx, holder, task, names, wanted) === "own");
  // A replica with data of its own takes none that another one has left.
  const claim = (holder: C): Claim => claimOf(tx, holder, task, names, hasOwn ? Number.POSITIVE_INFINITY : wanted);
  // The slot's volume may have been moved away from there, and that of another slot may have taken its place.
  const hasMovedAway = (holder: C): boolean => hasOwn && claim(holder) === "foreign";
  const home = holders.find((holder) => holder.node.id === last?.nodeId && !hasMovedAway(holder));
  if (awaited.length > 0) {
    const isOfSlot = (name: string, holder: C): boolean =>
      holder === home || claimOf(tx, holder, task, new Set([name]), wanted) === "own";
    const own = [...byVolume].flatMap(([name, nodeIds]) =>
      holders.some((holder) => nodeIds.has(holder.node.id) && isOfSlot(name, holder)) ? name : [],
    );
    const all = [...needed, ...own, ...awaited.map(({ volume }) => volume)];
    const hasAll = ({ node }: C): boolean => all.every((name) => byVolume.get(name)!.has(node.id));
    return only(holders.filter(hasAll)) ?? splitData(nodes, byVolume);
  }
  // Each of several replicas stays with the data that it had before the service got a shared volume.
  const added = wanted > 1 && last ? sharedVolumes(task.spec).filter((name) => !volumesOn(last).includes(name)) : [];
  if (home !== undefined && needed.every((name) => added.includes(name) || byVolume.get(name)!.has(home.node.id)))
    return only([home]);
  const complete = holders.filter(hasNeeded);
  if (needed.length > 0 && (complete.length === 0 || (home !== undefined && ![...names].every(reads))))
    return splitData(nodes, byVolume);
  if (sharedVolumes(task.spec).length > 0) {
    const copies = sharedCopies(tx, complete, task, sharers);
    return only(withNewestFiles(tx, copies, task, names, new Set(), 0));
  }

  const taken = nodesUsing(
    replicas.filter(({ slot }) => slot !== task.slot),
    names,
  );
  const isUnused = ({ node }: C): boolean => !taken.has(node.id);
  const byClaim = Map.groupBy(complete, claim);
  const having = (kind: Claim): C[] => byClaim.get(kind) ?? [];
  const hadData = hasHadData(task, replicas, names);
  const mayBeUnrecorded = ({ node }: C): boolean =>
    names.values().some((name) => isFull(volumeOn(tx, node, name)?.owners ?? []));
  const choices = [
    having("own"),
    having("shared").filter((holder) => hadData || isLost(holder.node) || fits(holder)),
    [...having("same slot"), ...having("free")].filter(isUnused),
    hadData ? having("foreign").filter(mayBeUnrecorded) : [],
    needed.some(isFed) ? complete : [],
    // Readers are no owners, so nothing says which copy they had on a host that has joined again.
    hadData && [...names].every(reads) ? complete.filter(fits) : [],
  ].filter((choice) => choice.length > 0);
  const isPossible = ({ node }: C): boolean => matchesPlacement(node, task.spec?.placement);
  const chosen = choices.find((choice) => choice.some(isPossible)) ?? choices[0];
  if (chosen === undefined) return only(nodes.filter((node) => !hasData(node) && isUnused(node) && fits(node)));
  // One replica has used its copies one after the other, however soon its node was removed.
  const newest = withNewestFiles(tx, chosen, task, names, shared, chosen === byClaim.get("own") ? 0 : SAME_USE_MS);
  return only(newest.filter((holder) => having("same slot").includes(holder))) ?? only(newest);
};

/** Narrows the nodes of a task's own data to those with the volumes that it follows. A volume that none of them has is skipped. */
const besideFollowed = <C extends Candidate>(
  tx: ReadTx,
  task: Task,
  nodes: readonly C[],
  own: DataPlacement<C> | undefined,
): DataPlacement<C> | undefined => {
  const mounts = followedData(tx, task.serviceId, task.spec);
  if (mounts.length === 0) return own;
  const writers = tasksNear(tx, task, [...new Set(mounts.map(({ service }) => service))]);
  const holders = holdersOf(tx, new Set(mounts.map(({ source }) => source)), nodes, writers);
  dropUntied(tx, task, mounts, holders);
  const places = [
    ...awaitedBy(tx, task).flatMap(({ volume, nodeId }) =>
      holders.get(volume)?.has(nodeId) ? { name: volume, ids: new Set([nodeId]) } : [],
    ),
    ...[...holders.keys()].sort().map((name) => ({ name, ids: writtenCopies(name, holders.get(name)!, writers) })),
  ];
  return places.reduce((before, { name, ids }) => {
    const left = (before?.nodes ?? nodes).filter(({ node }) => ids.has(node.id));
    return left.length === 0 || left.length === before?.nodes.length ? before : placementOn(left, [name]);
  }, own);
};

/** Like `nodesWithVolumes`, but without the nodes that lack a network filesystem of the task, where it would begin empty. */
export const nodesWithData = <C extends Candidate>(
  tx: ReadTx,
  task: Task,
  nodes: readonly C[],
  fits: (node: C) => boolean = () => false,
): DataPlacement<C> | undefined => {
  const mounts = dataFor(tx, task);
  const served = formerNodeOf(tx, task, mounts) === undefined ? servedMounts(tx, task, mounts) : [];
  const hasServers = ({ node }: C): boolean => !served.some((mount) => lacksServer(tx, node, mount));
  const all = mounts.map((mount) => served.find(({ target }) => target === mount.target) ?? mount);
  const placement = nodesWithVolumes(tx, task, all, nodes, (node) => hasServers(node) && fits(node));
  const allowed = placement?.nodes ?? nodes;
  if (allowed.every(hasServers)) return besideFollowed(tx, task, nodes, placement);
  const paths = served.map(({ hostPath, source }) => hostPath || `volume ${source}`);
  const remedy = `To use a node's own folder instead: tsctl volume create --node NODE ${ownVolumeFor(served[0]!)}`;
  const texts = [placement?.text ?? [], `${paths.join(", ")} must be on a network filesystem`, remedy];
  return besideFollowed(tx, task, nodes, { nodes: allowed.filter(hasServers), text: texts.flat().join(". ") });
};
