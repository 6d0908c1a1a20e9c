// Plans which tasks `tsctl cluster rebalance` moves. There are two measures of balance: how many tasks each node has,
// and how evenly each service is spread over the values of its placement preferences and over the nodes. A move must
// improve one of them and not worsen the other. So planning ends, and a second plan after the moves finds nothing.
//
// The fullest node gives its tasks away first, and the emptiest node gets them. This needs the fewest moves.

import { isExclusive } from "#control-plane/orchestrator/needs-patience.ts";
import { runsOnce } from "#control-plane/orchestrator/slot.ts";
import { type Candidate, candidateOf, failingNodes, reserve } from "#control-plane/scheduler/candidate.ts";
import { countingFilters, type Filter, fixedFilters, isActive, type Wanted } from "#control-plane/scheduler/filters.ts";
import { followedVolumes } from "#control-plane/scheduler/followed-data.ts";
import { nodeGroupOf } from "#control-plane/scheduler/same-node.ts";
import { reasons, requirementsOf } from "#control-plane/scheduler/schedule.ts";
import { isOnMesh } from "#control-plane/state/keys.ts";
import { hasVolume } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Node, Service, Task } from "#proto/gen/types.ts";
import { volumesOn } from "#proto/model/data.ts";
import { isDrained, isLost, isReady } from "#proto/model/node.ts";
import { objectName } from "#proto/model/object-names.ts";
import { hasUnfinishedRollout, isGlobal, isJob } from "#proto/model/service.ts";
import { createdAt, isLive, isRebalanced, isRecovering, isRunning } from "#proto/model/task.ts";
import { hostPorts } from "#specs/network/ports.ts";
import { insistsOnStartFirst } from "#specs/update-policy.ts";
import { add, countMove, IMBALANCE, type Spread, spreadChange, spreadOf } from "./evenness.ts";
import { hasSlotIdentity } from "./slot-identity.ts";

export type Move = { readonly task: Task; readonly from: Node; readonly to: Node };

/** Why a node keeps `tasks` tasks of a service, although it has more tasks than others. */
export type Stay = {
  /** Undefined for standalone containers. */
  readonly service: Service | undefined;
  readonly node: Node;
  readonly tasks: number;
  readonly reason: string;
};

export type Plan = { readonly moves: readonly Move[]; readonly stays: readonly Stay[] };

/** A service with tasks that can move. */
type Group = Spread & {
  readonly service: Service;
  readonly wanted: Wanted;
  /**
   * Live tasks by node, including those that leave it. The tasks move in any order, so what one of them releases is not
   * available to others.
   */
  readonly taken: Map<string, number>;
  readonly failing: ReadonlySet<string>;
  /** Tasks that can move, by their planned node. */
  readonly movable: Map<string, Task[]>;
  /** The results of the fixed filters, by node. */
  readonly refusals: Map<string, Filter | undefined>;
};

type Planned = { readonly group: Group; readonly to: Candidate };

/** The nodes that are not lost, by id. */
const candidatesOf = (tx: ReadTx): Map<string, Candidate> => {
  const nodes = new Map<string, Candidate>();
  for (const node of tx.all("node")) {
    const inMesh = (...port: Parameters<ReadTx["serviceByPort"]>): boolean => tx.serviceByPort(...port) !== undefined;
    if (!isLost(node)) nodes.set(node.id, candidateOf(node, tx.tasksOfNode(node.id), inMesh));
  }
  return nodes;
};

export const planRebalance = (tx: ReadTx, now: number): Plan => {
  const nodes = candidatesOf(tx);
  const targets = [...nodes.values()].filter(({ node }) => isOpen(node));
  // The tasks of drained nodes move anyway.
  const sources = [...nodes.values()].filter(({ node }) => !isDrained(node));
  const groups = [...tx.all("service")]
    .filter((service) => !hasUnfinishedRollout(service))
    .flatMap((service) => groupOf(tx, service, now) ?? []);
  const present = new Map([...nodes.keys()].map((id) => [id, new Set<Group>()]));
  for (const group of groups) for (const id of group.movable.keys()) present.get(id)?.add(group);
  const planned = new Map<Task, Candidate>();
  for (let last = -1; last !== 0;) {
    last = 0;
    const open = new Set(sources);
    while (open.size > 0) {
      const from = [...open].reduce((most, node) => (node.tasks > most.tasks ? node : most));
      const next = nextMove(present.get(from.node.id)!, from, targets);
      if (next === undefined) {
        open.delete(from);
        continue;
      }
      const { group, to } = next;
      planned.set(apply(next, from), to);
      present.get(to.node.id)!.add(group);
      if (group.movable.get(from.node.id)!.length === 0) present.get(from.node.id)!.delete(group);
      last++;
    }
  }
  const moves = [...planned].flatMap(([task, { node: to }]) => {
    const from = nodes.get(task.nodeId)!.node;
    return from === to ? [] : { task, from, to };
  });
  return { moves, stays: sources.flatMap((source) => staysOn(tx, source, targets, groups)) };
};

/** Plans to move all tasks off a node that can move, each to the node on which its service is spread best. */
export const planEvacuation = (tx: ReadTx, nodeId: string, now: number): Move[] => {
  const nodes = candidatesOf(tx);
  const from = nodes.get(nodeId);
  if (from === undefined) return [];
  const targets = [...nodes.values()].filter((to) => to !== from && isOpen(to.node));
  const moves: Move[] = [];
  for (const serviceId of new Set(tx.tasksOfNode(nodeId).map((task) => task.serviceId))) {
    const service = tx.get("service", serviceId);
    const group = service && groupOf(tx, service, now);
    if (group === undefined) continue;
    const change = ({ node }: Candidate): number => spreadChange(group, from.node, node);
    while (group.movable.get(nodeId)?.length) {
      const [to] = targets
        .filter((to) => accepts(group, to))
        .sort((a, b) => change(a) - change(b) || a.tasks - b.tasks);
      if (to === undefined) break;
      moves.push({ task: apply({ group, to }, from), from: from.node, to: to.node });
    }
  }
  return moves;
};

/**
 * Plans to move tasks that were created while these nodes were absent to them, if their service gets more even by it. Only a
 * service with the order start-first also moves to relieve a full node, because others may not bear a second task beside their only one.
 */
export const planRespread = (tx: ReadTx, returned: readonly Node[], now: number): Move[] => {
  const since = Math.min(...returned.map(({ status }) => status!.absentSince!));
  const mayMove = (task: Task): boolean =>
    createdAt(task) >= since &&
    isLive(task) &&
    !isRebalanced(task) &&
    !runsOnce(task.spec) &&
    !isExclusive(tx, task) &&
    volumesBeside(tx, task).length === 0;
  const serviceIds = new Set([...tx.all("task")].filter(mayMove).map(({ serviceId }) => serviceId));
  if (serviceIds.size === 0) return [];
  const nodes = candidatesOf(tx);
  const targets = returned.filter(isOpen).map(({ id }) => nodes.get(id)!);
  const planned = new Map<Task, Node>();
  const moveOne = (group: Group, to: Candidate): boolean => {
    const { absentSince, since: returnedAt } = to.node.status!;
    const hasMissedNode = (task: Task): boolean => createdAt(task) >= absentSince! && createdAt(task) <= returnedAt;
    const sources = [...group.movable].flatMap(([id, tasks]) => (tasks.some(hasMissedNode) && nodes.get(id)) || []);
    const change = ({ node }: Candidate): number => spreadChange(group, node, to.node);
    const [from] = sources.filter((each) => each !== to).sort((a, b) => change(a) - change(b) || b.tasks - a.tasks);
    if (from === undefined || !accepts(group, to)) return false;
    const relieves = insistsOnStartFirst(group.service) && from.tasks - to.tasks >= IMBALANCE;
    if (change(from) >= (relieves ? 1 : 0)) return false;
    planned.set(apply({ group, to }, from, hasMissedNode), to.node);
    return true;
  };
  for (const id of serviceIds) {
    const service = tx.get("service", id);
    if (service === undefined || hasUnfinishedRollout(service)) continue;
    const mayOverlap = (task: Task): boolean => insistsOnStartFirst(service) || !hasSlotIdentity(tx, task);
    const group = groupOf(tx, service, now, (task) => mayMove(task) && mayOverlap(task));
    // The nodes take turns, the emptiest first.
    let open = targets.toSorted((a, b) => a.tasks - b.tasks);
    while (group !== undefined && open.length > 0) open = open.filter((to) => moveOne(group, to));
  }
  const moves = [...planned].map(([task, to]) => ({ task, from: nodes.get(task.nodeId)!.node, to }));
  return moves.filter(({ from, to }) => from !== to);
};

const isOpen = (node: Node): boolean => isReady(node) && isActive(node);

/** Why no task of the service moves. Undefined if they can. */
const whyFixed = (tx: ReadTx, service: Service): string | undefined => {
  if (isGlobal(service.spec)) return "global services have a task on each node";
  if (isJob(service.spec)) return "the tasks of jobs do not move";
  const tied = nodeGroupOf(tx, service.id);
  return tied && `the services of network ${tied.networks} must share a node`;
};

/** An update gives all tasks new nodes anyway. Only a node that shuts down can't wait for that. */
const UPDATING = "the update of the service has not been completed";

/** Its own volumes, and those on its node that it follows. */
const volumesBeside = (tx: ReadTx, task: Task): string[] => [
  ...volumesOn(task),
  ...followedVolumes(tx, task.serviceId, task.spec).filter((name) => hasVolume(tx, task.nodeId, name)),
];

/** Why this task does not move, although others of its service may. */
const whyTaskStays = (tx: ReadTx, task: Task): string | undefined => {
  if (isRecovering(task)) return "it is unhealthy";
  if (!isRunning(task)) return "it does not run yet";
  if (runsOnce(task.spec)) return "its restart condition allows no other task";
  const [volume] = volumesBeside(tx, task);
  return volume && `the data of volume ${volume} is on this node`;
};

const canMove = (tx: ReadTx, task: Task): boolean => whyTaskStays(tx, task) === undefined;

/** Appends to the list of a key. */
const append = <T>(lists: Map<string, T[]>, key: string, item: T): void => {
  const list = lists.get(key);
  if (list === undefined) lists.set(key, [item]);
  else list.push(item);
};

const groupOf = (
  tx: ReadTx,
  service: Service,
  now: number,
  mayMove = (task: Task) => canMove(tx, task),
): Group | undefined => {
  const spec = service.spec?.task;
  if (spec === undefined || service.pendingDelete || whyFixed(tx, service) !== undefined) return undefined;
  const tasks = tx.tasksOfService(service.id);
  const group: Group = {
    service,
    ...spreadOf(tx, service, tasks),
    wanted: requirementsOf(tx, objectName(service), spec, hostPorts(service.spec?.ports ?? []), isOnMesh(service)),
    taken: new Map(),
    failing: failingNodes(tasks, service.specVersion, now),
    movable: new Map(),
    refusals: new Map(),
  };
  for (const task of [...tasks].sort((a, b) => a.slot - b.slot)) {
    const node = tx.get("node", task.nodeId);
    if (!isLive(task) || node === undefined) continue;
    add(group.taken, node.id, 1);
    if (mayMove(task)) append(group.movable, node.id, task);
  }
  return group.movable.size === 0 ? undefined : group;
};

/** The first filter of the scheduler that does not accept the node for another task of the service. */
const refusalOf = (group: Group, candidate: Candidate): Filter | undefined => {
  const { wanted, refusals, taken } = group;
  const { id } = candidate.node;
  if (!refusals.has(id))
    refusals.set(
      id,
      fixedFilters.find((filter) => !filter.accepts(candidate, wanted)),
    );
  candidate.serviceTasks = taken.get(id) ?? 0;
  return refusals.get(id) ?? countingFilters.find((filter) => !filter.accepts(candidate, wanted));
};

const accepts = (group: Group, candidate: Candidate): boolean =>
  !group.failing.has(candidate.node.id) && refusalOf(group, candidate) === undefined;

/**
 * The best move away from a node: to the emptiest one that takes a task of a service that gets more even by it.
 * @param present the services with movable tasks on the node
 */
const nextMove = (present: ReadonlySet<Group>, from: Candidate, targets: readonly Candidate[]): Planned | undefined => {
  if (present.size === 0) return undefined;
  // Between nodes with almost the same number of tasks, only services move that get more even. Without preferences these
  // have several tasks on the node. Most others are left out here, because this function is called for each move.
  const uneven = [...present].filter(
    ({ preferences, counts }) => preferences.length > 0 || counts.get(from.node.id)! >= IMBALANCE,
  );
  for (const to of [...targets].sort((a, b) => a.tasks - b.tasks)) {
    if (to.tasks >= from.tasks) return undefined;
    const isEmptier = from.tasks - to.tasks >= IMBALANCE;
    let best: Group | undefined;
    let limit = isEmptier ? 1 : 0;
    for (const group of isEmptier ? present : uneven) {
      const change = spreadChange(group, from.node, to.node);
      if (change >= limit || !accepts(group, to)) continue;
      best = group;
      limit = change;
    }
    if (best !== undefined) return { group: best, to };
  }
  return undefined;
};

/** Counts a move in the measures of both nodes. @return the task that moves */
const apply = ({ group, to }: Planned, from: Candidate, mayMove: (task: Task) => boolean = () => true): Task => {
  const tasks = group.movable.get(from.node.id)!;
  const task = tasks.splice(tasks.findLastIndex(mayMove), 1)[0]!;
  countMove(group, from.node, to.node);
  add(group.taken, to.node.id, 1);
  append(group.movable, to.node.id, task);
  from.tasks--;
  to.tasks++;
  reserve(to, task);
  return task;
};

/** Explains for each service on a node why its tasks stay there, if other nodes have fewer tasks. */
const staysOn = (
  tx: ReadTx,
  source: Candidate,
  targets: readonly Candidate[],
  groups: readonly Group[],
): readonly Stay[] => {
  const { node } = source;
  const emptier = targets.filter(({ tasks }) => source.tasks - tasks >= IMBALANCE);
  if (emptier.length === 0) return [];
  const counts = new Map<string, Stay>();
  const note = (service: Service | undefined, reason: string, tasks: number): void => {
    const key = `${service?.id}\n${reason}`;
    counts.set(key, { service, node, reason, tasks: tasks + (counts.get(key)?.tasks ?? 0) });
  };
  for (const task of tx.tasksOfNode(node.id)) {
    const service = tx.get("service", task.serviceId);
    if (!isLive(task)) continue;
    const reason = service === undefined ? "standalone containers do not move" : whyFixed(tx, service);
    const why = reason ?? (hasUnfinishedRollout(service!) ? UPDATING : whyTaskStays(tx, task));
    if (why !== undefined) note(service, why, 1);
  }
  for (const group of groups) {
    const tasks = group.movable.get(node.id)?.length ?? 0;
    if (tasks > 0) note(group.service, whyRefused(group, source, emptier), tasks);
  }
  return [...counts.values()];
};

const whyRefused = (group: Group, source: Candidate, emptier: readonly Candidate[]): string => {
  for (const candidate of emptier) {
    if (refusalOf(group, candidate) !== undefined) continue;
    if (group.failing.has(candidate.node.id)) return "its tasks have failed on nodes with fewer tasks";
    if (spreadChange(group, source.node, candidate.node) > 0) return "its tasks would be spread less evenly";
  }
  return reasons(emptier, group.wanted);
};
