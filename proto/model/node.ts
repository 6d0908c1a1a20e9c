// Questions about nodes. The answers are Docker's words.
import { type DiskWarning, type Node, NodeAvailability, NodeRole, NodeState } from "#proto/gen/types.ts";
import { wordFor } from "./enum-word.ts";

export const NODE_ROLES = { worker: NodeRole.WORKER, manager: NodeRole.MANAGER } as const;

export const NODE_AVAILABILITIES = {
  active: NodeAvailability.ACTIVE,
  pause: NodeAvailability.PAUSE,
  drain: NodeAvailability.DRAIN,
} as const;

const NODE_STATES = {
  unknown: NodeState.NODE_STATE_UNKNOWN,
  down: NodeState.NODE_DOWN,
  ready: NodeState.NODE_READY,
  disconnected: NodeState.NODE_DISCONNECTED,
} as const;

export const nodeRole = (node: Node | undefined): keyof typeof NODE_ROLES =>
  wordFor(NODE_ROLES, node?.spec?.role) ?? "worker";

export const nodeAvailability = (node: Node | undefined): keyof typeof NODE_AVAILABILITIES =>
  wordFor(NODE_AVAILABILITIES, node?.spec?.availability) ?? "active";

export const nodeState = (node: Pick<Node, "status"> | undefined): keyof typeof NODE_STATES =>
  wordFor(NODE_STATES, node?.status?.state) ?? "unknown";

export const stateOf = (node: Pick<Node, "status"> | undefined): NodeState =>
  node?.status?.state ?? NodeState.NODE_STATE_UNKNOWN;

export const isReady = (node: Pick<Node, "status"> | undefined): boolean =>
  node?.status?.state === NodeState.NODE_READY;

export const isManager = (node: Node | undefined): boolean => node?.spec?.role === NodeRole.MANAGER;

/** The errors for which a ready node is degraded, and gets no new tasks. What other nodes have reported is out of date. */
export const componentErrors = (node: Node | undefined): readonly string[] =>
  isReady(node) ? (node?.description?.componentErrors ?? []) : [];

/** The memory that the tasks of a node can reserve. */
export const reservableMemory = ({ description }: Node): number =>
  Math.min(description?.resources?.memoryBytes ?? 0, description?.containerMemoryBytes ?? Number.POSITIVE_INFINITY);

/** Such as "93% of the space for /var/lib/tswarm is in use". Names what runs out first. Empty without a warning. */
export const diskWarningText = (warning: DiskWarning | undefined): string => {
  if (warning === undefined) return "";
  const { path, spacePercent, inodePercent } = warning;
  if (inodePercent > spacePercent) return `${inodePercent}% of the inodes for ${path} are in use`;
  return `${spacePercent}% of the space for ${path} is in use`;
};

/**
 * The node was removed or is down, so nobody supervises what runs there. A node that is unknown or disconnected is not lost.
 */
export const isLost = (node: Node | undefined): boolean =>
  node === undefined || node.status?.state === NodeState.NODE_DOWN;

/** The node is down, but its containers may still serve. */
export const isSilent = (node: Pick<Node, "status"> | undefined): boolean => node?.status?.silence !== undefined;

/** The node is lost with its containers, so no packets are sent to it. */
export const isGone = (node: Node | undefined): boolean => isLost(node) && !isSilent(node);

/** The task of this node counts as ended, although its agent has not said so. */
export const isTakenForDead = (node: Node | undefined, taskId: string): boolean => {
  const silence = node?.status?.silence;
  return silence === undefined ? isLost(node) : !silence.widespread && silence.silentTasks.includes(taskId);
};

/** Nothing shows that this task of a silent node still runs. After a restore, any host may answer at a former address. */
export const isUnanswered = (node: Node | undefined, taskId: string): boolean => {
  if (node?.missingSince !== undefined) return true;
  const silence = node?.status?.silence;
  return silence !== undefined && (!silence.hostAnswers || silence.silentTasks.includes(taskId));
};

/** The node is ready again after an absence, and the tasks that were placed meanwhile are not spread again yet. */
export const hasReturned = (node: Node): boolean => isReady(node) && node.status!.absentSince !== undefined;

/** Other nodes can't reach its host, but it has not missed its heartbeats yet. */
export const isDisconnected = (node: Node | undefined): boolean => node?.status?.state === NodeState.NODE_DISCONNECTED;

export const isDrained = (node: Node | undefined): boolean => node?.spec?.availability === NodeAvailability.DRAIN;
