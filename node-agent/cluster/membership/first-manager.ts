import type { NodeParts } from "#node-agent/cluster/membership/node-parts.ts";
import type { NodeState } from "#node-agent/cluster/membership/state/node-state.ts";
import type { Datastore } from "#proto/gen/datastore.ts";

/**
 * Makes the node a member, and starts the manager of its new log.
 * @param created has received that log, which is deleted again if the manager can't start
 */
export const startFirstManager = async (
  { store, manager, runRecovery, logger }: NodeParts,
  membership: Partial<NodeState>,
  created: Datastore | undefined,
): Promise<void> => {
  try {
    store.update(membership);
    await manager.start();
  } catch (failure) {
    if (created === undefined) throw failure;
    await manager.stop();
    await runRecovery({ kind: "discard", datastore: created }).catch((error) =>
      logger.warn("failed to delete the unfinished cluster from etcd", { prefix: created.prefix, error }),
    );
    throw failure;
  }
};
