// Answers whether a node could run the replacement of a task, before that task is stopped. It asks what the scheduler asks, so
// updates, drains, rebalancing and plans agree with the placement that follows.

import { isOnMesh } from "#control-plane/state/keys.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type Node, NodeAvailability, type Service, type Task, type TaskSpec } from "#proto/gen/types.ts";
import { isLost, isSilent } from "#proto/model/node.ts";
import { objectName } from "#proto/model/object-names.ts";
import { isLeaving, isLive } from "#proto/model/task.ts";
import { matchesPlacement, platformsText } from "#specs/constraint.ts";
import { hostPorts } from "#specs/network/ports.ts";
import { withLiveSettings } from "#specs/policy/live-settings.ts";
import { type Candidate, candidateOf, countLive, reserve } from "./candidate.ts";
import { missingCapability } from "./capabilities.ts";
import { countingFilters, fixedFilters, hasImages, lacksNetwork, type Wanted } from "./filters.ts";
import { nodeGroupOf } from "./same-node.ts";
import { type Allowed, refusalText, requirementsOf, withData, withGroup } from "./schedule.ts";
import { hasVolumes } from "./volumes.ts";

/**
 * From the mildest to the worst:
 *   passing  ends by itself: a node reconnects, its agent recovers, or a task there is stopping
 *   room     other tasks have the resources or ports
 *   lasting  the settings of the service or of the nodes must change
 */
const KINDS = ["passing", "room", "lasting"] as const;
type Kind = (typeof KINDS)[number];

export type Obstacle = { readonly kind: Kind; reason(): string };

type How = {
  /** The old task runs beside the new one. */
  readonly keepsOld?: boolean;
  /** The replacement has the spec of the old task, and not that of the service. */
  readonly keepsSpec?: boolean;
  /** The id of the only node that may get it. */
  readonly to?: string;
};

export type Room = {
  /** Finds a node for the replacement of `old`, which later calls take into account. Returns the obstacle if there is none. */
  take(service: Service, old: Task, how?: How): Obstacle | undefined;
};

const isActive = ({ spec }: Node): boolean => (spec?.availability ?? 0) <= NodeAvailability.ACTIVE;

/** Whether this filter of the scheduler will accept the node without anybody's help. `home`: the node of the old task. */
const passes = (filter: string, node: Node, { networks }: Wanted, home: string): boolean => {
  if (filter === "available") return isActive(node) && (!isLost(node) || (isSilent(node) && node.id === home));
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
  const lacksImages = missingImages.length > 0 && !nodes.some((node) => hasImages(node, spec));
  return lacksImages ? `no suitable node has the image ${missingImages.join(", ")}` : undefined;
};

export const createRoom = (tx: ReadTx): Room => {
  /** The ids of the old tasks whose replacements have a node, and these replacements by node. */
  const released = new Set<string>();
  const planned = new Map<string, Task[]>();
  const requirements = new Map<TaskSpec, Wanted>();
  const inMesh = (...port: Parameters<ReadTx["serviceByPort"]>): boolean => tx.serviceByPort(...port) !== undefined;

  const take: Room["take"] = (service, old, { keepsOld = false, keepsSpec = false, to = old.fixedNodeId } = {}) => {
    const spec = (keepsSpec ? old.spec : service.spec?.task)!;
    const ports = hostPorts(service.spec?.ports ?? []);
    const wanted =
      requirements.get(spec) ?? requirementsOf(tx, withLiveSettings(spec, service), ports, isOnMesh(service));
    requirements.set(spec, wanted);
    const task: Task = { ...old, id: "new", spec, ports, nodeId: "", expanded: undefined, genericResources: [] };
    const isFreed = (other: Task): boolean =>
      released.has(other.id) ||
      (other.serviceId === old.serviceId && other.slot === old.slot && !(keepsOld && isLive(other)));

    const candidateFor = (node: Node): Candidate => {
      const candidate = candidateOf(node, tx.tasksOfNode(node.id), inMesh, isFreed);
      for (const other of planned.get(node.id) ?? []) {
        reserve(candidate, other);
        countLive(candidate, other);
      }
      candidate.serviceTasks = candidate.tasksByService.get(service.id) ?? 0;
      return candidate;
    };
    const kindOn = (node: Node): Kind | undefined => {
      const candidate = candidateFor(node);
      const refusing = fixedFilters.filter((filter) => !filter.accepts(candidate, wanted));
      if (refusing.some(({ name }) => !passes(name, node, wanted, old.nodeId))) return "lasting";
      if (countingFilters.every((filter) => filter.accepts(candidate, wanted)))
        return refusing.length > 0 ? "passing" : undefined;
      return tx.tasksOfNode(node.id).some((other) => isLeaving(other) && !isFreed(other)) ? "passing" : "room";
    };
    const plan = (node: Node): undefined => {
      const candidate = candidateFor(node);
      const genericResources = candidate.generic.choose(spec.reservations?.generic ?? []);
      planned.set(node.id, [...(planned.get(node.id) ?? []), { ...task, genericResources }]);
      for (const other of [old, ...tx.tasksOfNode(old.nodeId || node.id)].filter(isFreed)) released.add(other.id);
    };

    const group = to === "" ? nodeGroupOf(tx, service.id) : undefined;
    const isFree = to === "" && group === undefined && !hasVolumes(task);
    // This runs for each step of an update. Usually the first node is the answer, however many there are.
    const first = tx.get("node", to || old.nodeId);
    if (first !== undefined && (isFree || to !== "") && kindOn(first) === undefined) return plan(first);
    const all = (to === "" ? [...tx.all("node")] : first ? [first] : []).map((node) => ({ node }));
    const fits = ({ node }: { node: Node }): boolean => kindOn(node) === undefined;
    const allowed: Allowed<{ node: Node }> =
      to === "" ? withGroup(tx, withData(tx, task, all, fits), group) : { nodes: all, because: [] };
    let kind: Kind = "lasting";
    for (const { node } of allowed.nodes) {
      const found = kindOn(node);
      if (found === undefined) return plan(node);
      if (KINDS.indexOf(found) < KINDS.indexOf(kind)) kind = found;
    }
    const reason = (): string => {
      const nodes = allowed.nodes.map(({ node }) => candidateFor(node));
      const common = kind === "lasting" ? commonReason([...tx.all("node")], wanted) : undefined;
      return common ?? `no node can replace ${old.name} (${refusalText({ ...allowed, nodes }, wanted)})`;
    };
    return { kind, reason };
  };
  return { take };
};

/** Whether the node that rebalancing has chosen for the task has room for its replacement now. */
export const canMove = (tx: ReadTx, service: Service, task: Task): boolean =>
  createRoom(tx).take(service, task, { keepsOld: true, to: task.moveTo }) === undefined;
