// Questions about nodes. The answers are Docker's words.
import { type Node, NodeAvailability, NodeRole, NodeState } from "#proto/gen/types.ts";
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

export const isReady = (node: Pick<Node, "status"> | undefined): boolean => nodeState(node) === "ready";

/** The errors for which a ready node is degraded, and gets no new tasks. What other nodes have reported is out of date. */
export const componentErrors = (node: Node | undefined): readonly string[] =>
  isReady(node) ? (node?.description?.componentErrors ?? []) : [];
