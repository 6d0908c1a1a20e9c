// Answers whether a node could run the replacement of a task, before that task is stopped. It asks what the scheduler asks, so
// updates, drains, rebalancing and plans agree with the placement that follows.

import { createAddressRoom } from "#control-plane/allocator/address-room.ts";
import { isOnMesh } from "#control-plane/state/keys.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Node, Service, Task, TaskSpec } from "#proto/gen/types.ts";
import { isDrained, isGone, isLost } from "#proto/model/node.ts";
import { objectName } from "#proto/model/object-names.ts";
import { isInProgress } from "#proto/model/service.ts";
import { isLeaving, isLive } from "#proto/model/task.ts";
import { matchesPlacement, platformsText } from "#specs/constraint.ts";
import { hostPorts } from "#specs/network/ports.ts";
import { withLiveSettings } from "#specs/policy/live-settings.ts";
import { type Candidate, candidateOf, countLive, reserve } from "./candidate.ts";
import { missingCapability } from "./capabilities.ts";
import { countingFilters, fixedFilters, isActive, lacksNetwork, type Wanted } from "./filters.ts";
import { competes } from "./kept-room.ts";
import { rivalsOf } from "./rivals.ts";
import { nodeGroupOf } from "./same-node.ts";
import { type Allowed, refusalText, requirementsOf, withData, withGroup } from "./schedule.ts";
import { MOVE_VOLUME, needsData } from "./volumes.ts";

/**
 * From the mildest to the worst:
 *   passing  ends by itself: a node reconnects, recovers or is paused, or a task there is about to be stopped
 *   room     other tasks have the resources, ports or addresses
 *   lasting  the settings of the service or of the nodes must change
 */
const KINDS = ["passing", "room", "lasting"] as const;
type Kind = (typeof KINDS)[number];

export type Obstacle = { readonly kind: Kind; reason(): string };

type How = {
  /** The old task runs beside the new one. */
  readonly keepsOld?: boolean;
  /** The old task does not pass its addresses on. Default: `keepsOld`. */
  readonly keepsAddresses?: boolean;
  /** The replacement has the spec of the old task, and not that of the service. */
  readonly keepsSpec?: boolean;
  /** The id of the only node that may get it. */
  readonly to?: string;
};

export type Room = {
  /** Finds a node and addresses for the replacement of `old`, which later calls take into account. Otherwise returns the obstacle. */
  take(service: Service, old: Task, how?: How): Obstacle | undefined;
  /** The same without a node, for an update of a slot that is down. */
  takeAddresses(service: Service, old: Task): Obstacle | undefined;
};

/** Whether this filter of the scheduler will accept the node without anybody's help. `home`: the node of the old task. */
const passes = (filter: string, node: Node, { networks }: Wanted, home: string): boolean => {
  if (filter === "available")
    return node.id === home ? !isDrained(node) && !isGone(node) : isActive(node) && !isLost(node);
  return filter === "healthy" || (filter === "encryption" && !networks.some((network) => lacksNetwork(node, network)));
};

/** A short reason, if it does not depend on single nodes. */
const commonReason = (all: readonly Node[], wanted: Wanted): string | undefined => {
  const { spec, networks, missingImages } = wanted;
  const { constraints = [], platforms = [] } = spec.placement ?? {};
  const conditions = platforms.length === 0 ? constraints : [...constraints, `platform ${platformsText(platforms)}`];
  const nodes = all.filter((node) => !isLost(node) && isActive(node) && matchesPlacement(node, spec.placement));
  if (nodes.length === 0)
    return conditions.length === 0 ? undefined : `no active node satisfies ${conditions.join(", ")}`;
  const impossible = networks.filter((network) => nodes.every((node) => lacksNetwork(node, network)));
  if (impossible.length > 0) return `no suitable node supports network ${impossible.map(objectName).join(", ")}`;
  if (nodes.every((node) => missingCapability(node, wanted) !== ""))
    return `the suitable nodes ${missingCapability(nodes[0]!, wanted)}`;
  const lacksImages = !nodes.some(({ id }) => missingImages.every(({ holders }) => holders.has(id)));
  return lacksImages ? `no suitable node has the image ${missingImages.map(({ name }) => name).join(", ")}` : undefined;
};

/** The ids of the old tasks whose replacements have a node, and these replacements by node. */
type Plan = { readonly released: Set<string>; readonly planned: Map<string, readonly Task[]> };

/** The service of a live task that an update is about to replace. */
const updaterOf = (tx: ReadTx, task: Task): Service | undefined => {
  const service = isLive(task) ? tx.get("service", task.serviceId) : undefined;
  const isUpdated = service?.updateStatus !== undefined && isInProgress(service.updateStatus.state);
  return isUpdated && task.specVersion !== service.specVersion ? service : undefined;
};

/** @param trial what another room assumes, in order to try an exchange */
export const createRoom = (tx: ReadTx, trial?: Plan): Room => {
  const { released, planned } = trial ?? { released: new Set<string>(), planned: new Map<string, readonly Task[]>() };
  const requirements = new Map<TaskSpec, Wanted>();
  /** By id, for nodes other than that of the old task. */
  const candidates = new Map<string, Candidate>();
  const inMesh = (...port: Parameters<ReadTx["serviceByPort"]>): boolean => tx.serviceByPort(...port) !== undefined;
  const addressesFor = createAddressRoom(tx);
  let hasEarlier = trial !== undefined;

  /** Updates have stopped tasks already whose replacements have no node yet. */
  const planEarlier = (): void => {
    hasEarlier = true;
    for (const task of [...tx.unplacedTasks()]) {
      const service = task.replacesRunning && isLive(task) ? tx.get("service", task.serviceId) : undefined;
      if (service !== undefined) take(service, task, { keepsSpec: true });
    }
  };

  const take: Room["take"] = (service, old, how = {}) => {
    const { keepsOld = false, keepsAddresses = keepsOld, keepsSpec = false, to = old.fixedNodeId } = how;
    const spec = (keepsSpec ? old.spec : service.spec?.task)!;
    const ports = hostPorts(service.spec?.ports ?? []);
    const serviceName = objectName(service);
    const isExclusive = (): boolean =>
      Boolean(spec.placement?.maxReplicasPerNode) || rivalsOf(tx, { serviceName, spec }).length > 0;
    if (!hasEarlier && (competes(spec, ports) || isExclusive())) planEarlier();
    const wanted =
      requirements.get(spec) ??
      requirementsOf(tx, serviceName, withLiveSettings(spec, service), ports, isOnMesh(service));
    requirements.set(spec, wanted);
    const task: Task = { ...old, id: "new", spec, ports, nodeId: "", expanded: undefined, genericResources: [] };
    const isOfSlot = (other: Task): boolean => other.serviceId === old.serviceId && other.slot === old.slot;
    const isFreed = (other: Task): boolean =>
      released.has(other.id) || (isOfSlot(other) && !(keepsOld && isLive(other)));

    const newCandidate = (node: Node, freed: (task: Task) => boolean): Candidate => {
      const candidate = candidateOf(node, tx.tasksOfNode(node.id), inMesh, freed);
      for (const other of planned.get(node.id) ?? []) {
        reserve(candidate, other);
        countLive(candidate, other);
      }
      return candidate;
    };
    const candidateFor = (node: Node, freed = isFreed): Candidate => {
      const isCommon = freed === isFreed && old.nodeId !== "" && node.id !== old.nodeId;
      if (isCommon && !candidates.has(node.id))
        candidates.set(
          node.id,
          newCandidate(node, ({ id }) => released.has(id)),
        );
      const candidate = isCommon ? candidates.get(node.id)! : newCandidate(node, freed);
      candidate.serviceTasks = candidate.tasksByService.get(service.id) ?? 0;
      return candidate;
    };
    const hasRoom = (candidate: Candidate): boolean =>
      countingFilters.every((filter) => filter.accepts(candidate, wanted));
    const addTo = (plan: Plan, node: Node): undefined => {
      const genericResources = candidateFor(node).generic.choose(spec.reservations?.generic ?? []);
      plan.planned.set(node.id, [...(plan.planned.get(node.id) ?? []), { ...task, genericResources }]);
      for (const other of tx.tasksOfNode(old.nodeId || node.id).filter(isFreed)) plan.released.add(other.id);
      for (const id of [node.id, old.nodeId]) candidates.delete(id);
    };
    /** Updates that wait for each other go on if all their replacements fit afterwards, as when they exchange ports. */
    const canExchange = (node: Node, others: readonly Task[]): boolean => {
      if (trial !== undefined || keepsOld) return false;
      if (!hasRoom(candidateFor(node, (other) => isFreed(other) || others.includes(other)))) return false;
      const plan = { released: new Set([...released, ...others.map(({ id }) => id)]), planned: new Map(planned) };
      addTo(plan, node);
      const room = createRoom(tx, plan);
      return others.every((other) => room.take(updaterOf(tx, other)!, other) === undefined);
    };
    const kindOn = (node: Node): Kind | undefined => {
      const candidate = candidateFor(node);
      const refusing = fixedFilters.filter((filter) => !filter.accepts(candidate, wanted));
      if (refusing.some(({ name }) => !passes(name, node, wanted, old.nodeId))) return "lasting";
      if (hasRoom(candidate)) return refusing.length > 0 ? "passing" : undefined;
      const others = tx.tasksOfNode(node.id).filter((other) => !isFreed(other));
      if (others.some(isLeaving)) return "passing";
      const outdated = others.filter((other) => other.serviceId !== service.id && updaterOf(tx, other) !== undefined);
      // An update has a message while it waits itself.
      if (outdated.some((other) => updaterOf(tx, other)!.updateStatus!.message === "")) return "passing";
      return refusing.length === 0 && outdated.length > 0 && canExchange(node, outdated) ? undefined : "room";
    };

    const { shortage, promise } = addressesFor(old, keepsSpec ? undefined : spec, keepsAddresses);
    const settleOn = (node: Node): Obstacle | undefined => {
      if (shortage !== undefined) return shortage;
      promise();
      return addTo({ released, planned }, node);
    };

    const group = to === "" ? nodeGroupOf(tx, service.id) : undefined;
    const isFree = to === "" && group === undefined && !needsData(tx, task);
    // This runs for each step of an update. Usually the first node is the answer, however many there are.
    const first = tx.get("node", to || old.nodeId);
    if (first !== undefined && (isFree || to !== "") && kindOn(first) === undefined) return settleOn(first);
    const all = (to === "" ? [...tx.all("node")] : first ? [first] : []).map((node) => ({ node }));
    const fits = ({ node }: { node: Node }): boolean => kindOn(node) === undefined;
    const allowed: Allowed<{ node: Node }> =
      to === "" ? withGroup(tx, withData(tx, task, all, fits), group) : { nodes: all, because: [] };
    let kind: Kind = "lasting";
    for (const { node } of allowed.nodes) {
      const found = kindOn(node);
      if (found === undefined) return settleOn(node);
      if (KINDS.indexOf(found) < KINDS.indexOf(kind)) kind = found;
    }
    const reason = (): string => {
      const common = kind === "lasting" ? commonReason([...tx.all("node")], wanted) : undefined;
      const nodes = allowed.nodes.map(({ node }) => candidateFor(node));
      const needsMove = kind === "lasting" && needsData(tx, task) && allowed.because.length > 0 && nodes.length > 0;
      return (
        common ??
        `no node can replace ${old.name} (${refusalText({ ...allowed, nodes }, wanted)})${needsMove ? `. ${MOVE_VOLUME}` : ""}`
      );
    };
    return { kind, reason };
  };
  const takeAddresses: Room["takeAddresses"] = ({ spec }, old) => {
    const { shortage, promise } = addressesFor(old, spec!.task, false);
    if (shortage === undefined) promise();
    return shortage;
  };
  return { take, takeAddresses };
};

/** Whether the node that rebalancing has chosen for the task has room for its replacement now. */
export const canMove = (tx: ReadTx, service: Service, task: Task, startsFirst: boolean): boolean => {
  const how = { keepsOld: true, keepsAddresses: startsFirst, keepsSpec: true, to: task.moveTo };
  return createRoom(tx).take(service, task, how) === undefined;
};
