// Decides what the agent does next to reach the node's desired state. The role is part of it: a promoted node becomes a
// manager automatically, and a demoted one a worker. The decision depends only on the current state, not on the event
// that changed it. So no event is lost if several occur at once or while a step is being executed.
import { isListed, type NodeState } from "#node-agent/cluster/membership/state/node-state.ts";

export type Step =
  | "nothing"
  /** The cluster has removed this node. By now the tasks may run elsewhere, some with the same addresses. */
  | "remove tasks"
  /** Get a certificate for the role that the cluster wants. A worker has no manager and no log. */
  | "change role"
  | "start manager"
  /** Ask the other managers whether this one is still in the quorum. */
  | "check quorum"
  /** Delete the log of a manager that was removed. The next step starts a new manager. */
  | "discard manager";

export const nextStep = (state: NodeState): Step => {
  const { identity, instructions, manager, activity } = state;
  if (!identity || activity) return "nothing";
  if (state.removalReason !== "") return state.hasTasks ? "remove tasks" : "nothing";
  if (instructions && instructions.role !== identity.role) {
    // A demoted manager continues until it was removed from the quorum, because the others may need its vote for that.
    const isNeeded = instructions.role === "worker" && isListed(state);
    if (!isNeeded) return "change role";
  }
  if (identity.role === "worker") return "nothing";
  if (manager === "stopped") return "start manager";
  // A leader that has not yet applied the removal still lists this manager.
  if (instructions?.role !== "manager" || isListed(state)) return "nothing";
  if (manager === "removed") return "discard manager";
  // The cluster may have removed and promoted this node again while it was disconnected. The managers that could have
  // notified it may no longer exist, so it has to ask.
  if (manager === "member" && !state.isQuorumChecked) return "check quorum";
  return "nothing";
};

/**
 * Returns the time in ms within which the certificate must be replaced, or undefined if the regular renewal is
 * sufficient.
 * @param issuer the name of the CA that currently signs certificates
 * @param withinMs the time over which the cluster spreads the renewals of its workers
 */
export const renewalWithinMs = (state: NodeState, issuer: string, withinMs: number): number | undefined => {
  const { identity, instructions } = state;
  if (!identity) return undefined;
  // The node was demoted and promoted again before it got a new certificate. Other managers no longer accept this one.
  const isVoid = instructions?.role === identity.role && identity.issuedAt < instructions.certificatesSince;
  if (isVoid) return 0;
  if (identity.issuer === issuer) return undefined;
  return identity.role === "manager" ? 0 : withinMs;
};
