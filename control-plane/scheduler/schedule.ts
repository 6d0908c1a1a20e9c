// The scheduler assigns a node to each PENDING task. If no node is suitable, the task stays PENDING with the reason in
// its status. The caller tries it again after changes of nodes and tasks.

import type { CodedText } from "#base/coded-text.ts";
import { homeOf } from "#control-plane/state/keys.ts";
import { hasVolume } from "#control-plane/state/node-volumes.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import type { FileReference, Network, Node, PortConfig, Task, TaskSpec } from "#proto/gen/types.ts";
import { TaskState, TaskStatus } from "#proto/gen/types.ts";
import { isBindVolume, volumesOn } from "#proto/model/data.ts";
import { writesTo } from "#proto/model/nested-paths.ts";
import { nodeName } from "#proto/model/object-names.ts";
import { avoidedBy, isStandalone, isWanted, observed } from "#proto/model/task.ts";
import { errorFields, taskError } from "#proto/model/task-error.ts";
import { withLiveSettings } from "#specs/policy/live-settings.ts";
import { expandTemplates, templateObjects } from "#specs/templates.ts";
import { nodesWithSameBridge } from "./bridge-names.ts";
import { type Candidate, countForService, countLive, hash, reserve } from "./candidate.ts";
import { Candidates } from "./candidates.ts";
import { fencesIn } from "./fences.ts";
import {
  allFilters,
  available,
  countingFilters,
  type Filter,
  fixedFilters,
  missingImages,
  type Wanted,
} from "./filters.ts";
import { keepRoom } from "./kept-room.ts";
import { obstacleOf } from "./obstacle.ts";
import { removedSecretOf, withPresentSecrets } from "./present-secrets.ts";
import { waitForReturns } from "./returning-nodes.ts";
import { rivalsOf, spareRivals } from "./rivals.ts";
import { type NodeGroup, nodeGroupOf, nodesOfGroup } from "./same-node.ts";
import { spread } from "./spread.ts";
import { getsUserNamespace } from "./user-namespaces.ts";
import { nodesForSharing } from "./volume-sharing.ts";
import { followsData, neededVolumes, needsData, nodesWithData } from "./volumes.ts";

export type Scope = {
  readonly tasks: Iterable<string>;
  /** The nodes that may get the tasks. Default: all. */
  readonly only?: readonly Node[];
  /** Asked after each task. Ends the run if it returns true. */
  readonly isOver?: () => boolean;
  /** Called if tasks are left without a node until this time (ms), see returning-nodes.ts. */
  readonly retryAt?: (at: number) => void;
};

/**
 * Assigns nodes to those of `tasks` (ids) that are PENDING and should run. Others are ignored.
 * @param known cached view of the nodes from earlier runs
 * @return the ids of the tasks that were left because of `isOver`
 */
export const schedule = (
  tx: Tx,
  ctx: WriteContext,
  { tasks, only, isOver, retryAt }: Scope,
  known = new Candidates(),
): string[] => {
  const waiting: Task[] = [];
  for (const id of tasks) {
    const task = tx.get("task", id);
    if (task !== undefined && isWanted(task) && observed(task) === TaskState.TASK_PENDING) waiting.push(task);
  }
  if (waiting.length === 0) return [];
  // What an update has freed belongs to the replacement, and not to other tasks that wait.
  const hasRivals = (task: Task): boolean => rivalsOf(tx, task).length > 0;
  // A primary matters more than the replicas that avoid it. A global service could leave its rivals no node at all.
  const yields = (task: Task): number =>
    task.fixedNodeId !== "" && hasRivals(task) ? 2 : Number(avoidedBy(task.spec).length > 0);
  const followers = new Set(waiting.filter((task) => followsData(tx, task)));
  waiting.sort(
    (a, b) =>
      Number(b.replacesRunning) - Number(a.replacesRunning) ||
      yields(a) - yields(b) ||
      Number(followers.has(a)) - Number(followers.has(b)),
  );
  const nodes = known.in(tx, only);
  const services = new Set(waiting.map(({ serviceId }) => serviceId));
  const tied = new Map([...services].map((id) => [id, nodeGroupOf(tx, id)]));
  const isAlone = (task: Task): boolean =>
    isStandalone(task) || task.fixedNodeId !== "" || task.moveTo !== "" || needsData(tx, task) || hasRivals(task);
  const groups = Map.groupBy(waiting, (task) =>
    isAlone(task) || tied.get(task.serviceId)
      ? `task/${task.id}`
      : `${task.serviceId}/${task.specVersion}/${task.userNamespace}/${JSON.stringify(task.ports)}`,
  );
  const left = new Set(waiting.map(({ id }) => id));
  const waitOf = waitForReturns(tx, nodes, ctx.now);
  const keptFrom = keepRoom(tx);
  for (const group of groups.values()) {
    const first = group[0]!;
    countForService(known.byId, tx, first, ctx.now);
    const own = withFences(tx, first, withGroup(tx, allowedNodes(tx, first, nodes), tied.get(first.serviceId)));
    const spared = hasRivals(first) ? withRivals(tx, first, nodes, own) : own;
    const allowed = withKeptRoom(keptFrom(group), withSharers(tx, first, spared));
    const wait = waitOf(group, () => (first.spec ? allowed.nodes.filter(fitsTask(tx, first)) : []));
    if (wait.tasks.size > 0) retryAt?.(wait.until);
    for (const { id } of wait.tasks) left.delete(id);
    const due = group.filter((task) => !wait.tasks.has(task));
    for (const id of placeGroup(tx, ctx, allowed, due, (taskId, nodeId) => known.placed(taskId, nodeId))) {
      left.delete(id);
      if (isOver?.()) return [...left];
    }
  }
  return [];
};

const NONE: ReadonlySet<string> = new Set();

export type Allowed<C = Candidate> = {
  readonly nodes: readonly C[];
  /** Why other nodes are excluded. */
  readonly because: readonly string[];
};

/** The nodes that the task's volumes allow. `fits` as in `nodesWithData`. */
export const withData = <C extends Pick<Candidate, "node">>(
  tx: ReadTx,
  task: Task,
  nodes: readonly C[],
  fits: (node: C) => boolean,
): Allowed<C> => {
  const data = nodesWithData(tx, task, nodes, fits);
  return data === undefined ? { nodes, because: [] } : { nodes: data.nodes, because: [data.text] };
};

const fitsTask = (tx: ReadTx, task: Task): ((node: Candidate) => boolean) => {
  const wanted = requirementsOfTask(tx, task, task.spec!);
  return (node) => accepted(allFilters, node, wanted);
};

/** The nodes that may run the tasks of a group, before any filter. */
const allowedNodes = (tx: Tx, task: Task, nodes: readonly Candidate[]): Allowed => {
  if (task.fixedNodeId !== "") return { nodes: nodes.filter(({ node }) => node.id === task.fixedNodeId), because: [] };
  const chosen = task.moveTo === "" ? undefined : nodes.find(({ node }) => node.id === task.moveTo);
  if (chosen !== undefined && task.spec && fitsTask(tx, task)(chosen)) return { nodes: [chosen], because: [] };
  return needsData(tx, task) ? withData(tx, task, nodes, fitsTask(tx, task)) : { nodes, because: [] };
};

export const withGroup = <C extends Pick<Candidate, "node">>(
  tx: ReadTx,
  allowed: Allowed<C>,
  group: NodeGroup | undefined,
): Allowed<C> => {
  if (group === undefined) return allowed;
  const nodes = nodesOfGroup(tx, group, allowed.nodes);
  if (nodes.length === allowed.nodes.length) return allowed;
  return { nodes, because: [...allowed.because, `the services of network ${group.networks} must share a node`] };
};

/** Leaves out the nodes that moves, restores and backups of the task's volumes have closed. */
const withFences = (tx: Tx, task: Task, allowed: Allowed): Allowed => {
  if (!needsData(tx, task)) return allowed;
  const names = new Set(neededVolumes(tx, task));
  const dependsOnNode = task.spec!.container!.mounts.some(({ source }) => source.includes(".Node."));
  const volumesAt = (node: Node): ReadonlySet<string> =>
    dependsOnNode ? new Set(volumesOn({ ...task, expanded: expandedOn(tx, task, node) })) : names;
  const reaches = (node: Node, name: string): boolean =>
    volumesAt(node).has(name) || (isBindVolume(name) && hasVolume(tx, node.id, name) && writesTo(task, name));
  return fencesIn(tx).reduce((before, { volumes, text, closes }): Allowed => {
    const isClosed = (node: Node): boolean => volumes.some((name) => reaches(node, name)) && closes(node, task);
    const nodes = before.nodes.filter(({ node }) => !isClosed(node));
    return nodes.length === before.nodes.length ? before : { nodes, because: [...before.because, text] };
  }, allowed);
};

const withKeptRoom = (keptIds: readonly string[], allowed: Allowed): Allowed => {
  const kept = keptIds.length === 0 ? [] : allowed.nodes.filter(({ node }) => keptIds.includes(node.id));
  if (kept.length === 0) return allowed;
  const names = kept.map(({ node }) => nodeName(node)).join(", ");
  return {
    nodes: allowed.nodes.filter((node) => !kept.includes(node)),
    because: [...allowed.because, `the room on ${names} is kept for tasks whose volume is being moved or restored`],
  };
};

const withRivals = (tx: Tx, task: Task, all: readonly Candidate[], allowed: Allowed): Allowed => {
  const { nodes, because } = spareRivals(tx, task, all, allowed.nodes, fitsTask(tx, task));
  return { nodes, because: [...allowed.because, ...because] };
};

/** A task that is free to choose goes where the services that share volumes with it can join it. */
const withSharers = (tx: Tx, task: Task, allowed: Allowed): Allowed => {
  if (!needsData(tx, task) || allowed.because.length > 0 || allowed.nodes.length < 2) return allowed;
  return { ...allowed, nodes: nodesForSharing(tx, task, allowed.nodes, fitsTask(tx, task)) };
};

/** The networks of tasks with this spec. `isPublished`: they are also on the ingress network. */
export const networksFor = (tx: ReadTx, spec: TaskSpec, isPublished: boolean): readonly Network[] => {
  const networks = spec.networks.map(({ target }) => tx.get("network", target));
  return [...networks, isPublished ? tx.ingressNetwork() : undefined].filter((network) => network !== undefined);
};

/** What a task with this spec and these host ports needs from its node. `isPublished` as in `networksFor`. */
export const requirementsOf = (
  tx: ReadTx,
  serviceName: string,
  spec: TaskSpec,
  ports: readonly PortConfig[],
  isPublished: boolean,
): Wanted => {
  const networks = networksFor(tx, spec, isPublished);
  const service = tx.serviceByName(serviceName);
  return {
    spec,
    serviceName,
    ports,
    networks,
    missingImages: missingImages(tx, spec),
    userNamespace: getsUserNamespace(tx, spec),
    namesakes: NONE,
    withSameBridge: nodesWithSameBridge(tx, networks),
    removedSecret: service && removedSecretOf(tx, spec, service.spec?.task),
  };
};

/** Containers with the same name can be created at the same time, before the scheduler has chosen a node for one of them. */
const namesakesOf = (tx: ReadTx, { id, serviceId, name }: Task): ReadonlySet<string> =>
  serviceId === ""
    ? new Set(tx.containersByName(name).flatMap((other) => (other.id === id ? [] : homeOf(other))))
    : NONE;

const requirementsOfTask = (tx: ReadTx, task: Task, own: TaskSpec): Wanted => {
  const spec = withLiveSettings(own, tx.get("service", task.serviceId));
  const ingress = tx.ingressNetwork()?.id;
  const isPublished = task.attachments.some(({ networkId }) => networkId === ingress);
  return {
    ...requirementsOf(tx, task.serviceName, spec, task.ports, isPublished),
    namesakes: namesakesOf(tx, task),
    home: homeOf(task),
    userNamespace: task.userNamespace ?? false,
  };
};

/**
 * Places tasks with the same service, spec and ports. Their requirements are therefore computed only once. Yields the id of
 * each task when it has a node, or the reason why it has none.
 */
function* placeGroup(
  tx: Tx,
  ctx: WriteContext,
  allowed: Allowed,
  group: readonly Task[],
  counted: (taskId: string, nodeId: string) => void,
): Generator<string> {
  const { nodes } = allowed;
  const first = group[0];
  const spec = first?.spec;
  if (first === undefined || spec === undefined) return;
  const wanted = requirementsOfTask(tx, first, spec);
  const fits = (node: Candidate): boolean => accepted(fixedFilters, node, wanted);
  const preferences = spec.placement?.spread ?? [];
  // Preferences compare groups of nodes, in which only nodes that fit may count. Otherwise only the best nodes are
  // checked.
  const order = preferences.length === 0 ? spread(nodes, []) : spread(nodes.filter(fits), preferences);
  let error: CodedText | undefined;
  for (const task of [...group].sort(byPriority)) {
    const target = order.next(
      (node) => (preferences.length > 0 || fits(node)) && accepted(countingFilters, node, wanted),
    );
    if (target === undefined) {
      // The following tasks have the same requirements, and no more space.
      error ??= noSuitableNode(allowed, wanted);
      explain(tx, ctx, task, error);
      yield task.id;
      continue;
    }
    const placed = {
      ...task,
      // The task may have waited for a long time.
      spec: withPresentSecrets(tx, task.spec),
      ports: target.ports.choose(first.ports, hash(task.id)) ?? first.ports,
      genericResources: target.generic.choose(spec.reservations?.generic ?? []),
    };
    reserve(target, placed);
    countLive(target, task);
    target.serviceTasks++;
    counted(task.id, target.node.id);
    tx.put("task", {
      ...placed,
      expanded: expandedOn(tx, task, target.node),
      templateObjects: templateObjectsFor(tx, task, target.node),
      nodeId: target.node.id,
      moveTo: task.moveTo === "" ? "" : target.node.id,
      status: { ...blankStatus, run: task.run, state: TaskState.TASK_ASSIGNED, at: ctx.now, message: "assigned" },
    });
    yield task.id;
  }
}

/** Expands the templates of the container spec, such as {{.Node.Hostname}}. Only services have templates. */
const expandedOn = (tx: Tx, task: Task, node: Node): Task["expanded"] => {
  const service = tx.get("service", task.serviceId);
  const container = task.spec?.container;
  return service && container && expandTemplates(container, { service, node, task });
};

const templateObjectsFor = (tx: Tx, task: Task, node: Node): Task["templateObjects"] => {
  const service = tx.get("service", task.runsAs ?? task.serviceId);
  const isTemplate = ({ id }: FileReference): boolean => (tx.get("file", id)?.spec?.templateDriver ?? "") !== "";
  const { secrets = [], configs = [] } = task.spec?.container ?? {};
  return service && [...secrets, ...configs].some(isTemplate) ? templateObjects(service, node) : undefined;
};

/** Tasks that replace a running task come first, so that they get the capacity which the update has freed for them. */
const byPriority = (a: Task, b: Task): number =>
  Number(b.replacesRunning) - Number(a.replacesRunning) || a.slot - b.slot || (a.id < b.id ? -1 : 1);

const blankStatus = TaskStatus.fromPartial({});

const accepted = (filters: readonly Filter[], node: Candidate, wanted: Wanted): boolean =>
  filters.every((filter) => filter.accepts(node, wanted));

/**
 * Explains why none of the nodes is suitable. A node is named for each filter that rejects it, so that users see at once
 * all that has to change. One that is not available is named for nothing else. Reasons of later filters come first.
 */
export const reasons = (nodes: readonly Candidate[], wanted: Wanted): string =>
  allFilters
    .toReversed()
    .flatMap((filter) => {
      const examined = filter === available ? nodes : nodes.filter((node) => available.accepts(node, wanted));
      const refused = examined.filter((node) => !filter.accepts(node, wanted));
      return refused.length === 0 ? [] : [filter.explain(refused, wanted)];
    })
    .join("; ");

/** Why none of the allowed nodes takes the task. */
export const refusalText = ({ nodes, because }: Allowed, wanted: Wanted): string =>
  [...because, ...(nodes.length === 0 ? [] : [reasons(nodes, wanted)])].join(": ") || "the cluster has no nodes";

const noSuitableNode = (allowed: Allowed, wanted: Wanted): CodedText => {
  const isSplit = allowed.nodes.length === 0 && allowed.because.length > 0;
  const obstacle = isSplit ? { filter: "volumes" } : obstacleOf(allowed.nodes, wanted);
  return taskError("no_suitable_node", { ...obstacle, reason: refusalText(allowed, wanted) });
};

/** Writes to the task's status why it has no node, unless the same reason is already there. */
const explain = (tx: Tx, ctx: WriteContext, task: Task, error: CodedText): void => {
  if (task.status?.error === error.text) return;
  tx.put("task", {
    ...task,
    status: {
      ...blankStatus,
      run: task.run,
      state: TaskState.TASK_PENDING,
      at: ctx.now,
      message: "waiting for a suitable node",
      ...errorFields(error),
    },
  });
};
