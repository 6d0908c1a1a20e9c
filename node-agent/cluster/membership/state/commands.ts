// Decides which commands a node accepts in its current state, and describes the state for `tsctl info`.
import { fieldError, type TswarmError } from "#base/errors.ts";
import type { Subject } from "#base/node/pki.ts";
import { lockedError } from "#base/unlock-key.ts";
import { type Activity, type NodeState, subjectOf } from "#node-agent/cluster/membership/state/node-state.ts";
import type { InfoResponse } from "#proto/gen/node.ts";
import { NodeRole } from "#proto/gen/types.ts";

export const alreadyMember = (remedy = "Leave it first with `tsctl cluster leave`"): TswarmError =>
  fieldError("conflict", "node", "it is already part of a cluster", remedy);

const CHECKS: Readonly<Record<Activity, (state: NodeState, force: boolean) => TswarmError | undefined>> = {
  joining: (state) => (subjectOf(state) ? alreadyMember() : undefined),

  leaving(state, force) {
    const subject = subjectOf(state);
    if (!subject) return fieldError("conflict", "node", "it is not part of a cluster", "Nothing to leave");
    if (subject.role === "worker" || force) return undefined;
    return fieldError(
      "conflict",
      "node",
      "it is a manager, and the cluster may lose its quorum without it",
      "Demote it first with `tsctl node demote`, or use --force",
    );
  },

  recovering({ identity, lockedAs }) {
    if (lockedAs) return lockedError();
    if (identity?.role === "manager") return undefined;
    return fieldError("conflict", "node", "it is not a manager", "Run this on a manager, which has the cluster's log");
  },

  unlocking: ({ lockedAs }) =>
    lockedAs ? undefined : fieldError("conflict", "node", "it is not locked", "Nothing to unlock"),

  "changing role": () => undefined,
  "changing address": () => undefined,
};

/** Returns why the activity can't start now, or undefined if it can. */
export const activityError = (activity: Activity, state: NodeState, force = false): TswarmError | undefined => {
  if (state.activity === undefined) return CHECKS[activity](state, force);
  const reason = `another change of its membership is in progress (${state.activity})`;
  return fieldError("conflict", "node", reason, "Try again when it has finished");
};

export const roleOf = (subject: Subject | undefined): NodeRole => {
  if (subject === undefined) return NodeRole.NODE_ROLE_UNSPECIFIED;
  return subject.role === "manager" ? NodeRole.MANAGER : NodeRole.WORKER;
};

const problemOf = ({ lockedAs, removalReason, managerProblem }: NodeState): string => {
  if (lockedAs) return lockedError().message;
  if (removalReason === "") return managerProblem;
  return "this node was removed from the cluster. Run `tsctl cluster leave --force`, then join again.";
};

const statusOf = (state: NodeState, hasSession: boolean): string => {
  if (state.lockedAs) return "locked";
  if (!state.identity) return "inactive";
  if (problemOf(state) !== "") return "error";
  return hasSession ? "active" : "pending";
};

export type NodeInfo = Pick<
  InfoResponse,
  "nodeId" | "clusterId" | "role" | "state" | "error" | "advertiseAddr" | "managerAddrs"
>;

/**
 * Returns the membership part of `tsctl info`.
 * @param hasSession whether the node is connected to the leader
 */
export const nodeInfo = (state: NodeState, hasSession: boolean): NodeInfo => {
  const subject = subjectOf(state);
  return {
    nodeId: subject?.nodeId ?? "",
    clusterId: subject?.clusterId ?? "",
    role: roleOf(subject),
    state: statusOf(state, hasSession),
    error: problemOf(state),
    advertiseAddr: state.addresses?.advertise ?? "",
    managerAddrs: [...(state.addresses?.managers ?? [])],
  };
};
