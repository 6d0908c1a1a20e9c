// Leaves the cluster, and removes its tasks and files from this host.
import { type NodeParts, startMember } from "#node-agent/cluster/membership/node-parts.ts";
import { runExclusively, waitForState } from "#node-agent/cluster/membership/node-store.ts";
import { demoteSelf } from "#node-agent/cluster/membership/quorum-requests.ts";
import { isReleased } from "#node-agent/cluster/membership/state/node-state.ts";

/** Time for the other managers to remove this one from the quorum. */
const RELEASE_MS = 5_000;

/**
 * Asks the other managers to remove this one from the quorum. Otherwise every election would still count it. If they
 * can't be reached or have no quorum, this manager leaves anyway.
 */
const leaveQuorum = async ({ store, session, clock, logger }: NodeParts): Promise<void> => {
  const { identity, addresses } = store.state();
  const others = addresses?.managers.filter((address) => address !== addresses.advertise) ?? [];
  if (identity?.role !== "manager" || !session.current() || others.length === 0) return;
  try {
    // A copy of a manager gets no session, and would demote the original.
    await waitForState(store, clock, RELEASE_MS, "no session", ({ instructions }) => instructions !== undefined);
    await demoteSelf(identity, others);
    await waitForState(store, clock, RELEASE_MS, "not removed from the quorum", isReleased);
  } catch (error) {
    logger.warn("leaving without being removed from the quorum", { error });
  }
};

const leave = async (parts: NodeParts): Promise<void> => {
  const { store, manager, session, certificate, removeTasks, logger } = parts;
  await leaveQuorum(parts);
  try {
    await session.leave();
    await removeTasks();
    await manager.stop();
    certificate.stop();
    store.clear();
  } catch (error) {
    // The node still has its identity, but the cluster may have recorded that it left. A new session resolves this.
    startMember(parts);
    throw error;
  }
  logger.info("left the cluster");
};

/** Rejects with `conflict` on a manager, unless `force` is set. */
export const leaveCluster = (parts: NodeParts, force: boolean): Promise<void> =>
  runExclusively(parts.store, "leaving", () => leave(parts), force);
