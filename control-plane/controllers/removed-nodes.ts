// Deletes the records of the images and volumes of removed nodes. They can be too many for the write that removes the node.
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import type { Tx } from "#control-plane/state/types.ts";
import type { LeaderComponent } from "#control-plane/store/leadership.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";

const MOST_WRITES = 500;
const PAUSE_MS = 1_000;

/** Returns whether some are left. */
const deleteSome = (tx: Tx): boolean => {
  const orphans = (["copy", "volume"] as const).flatMap((table) =>
    [...tx.all(table)].flatMap(({ id, nodeId }) => (tx.get("node", nodeId) ? [] : { table, id })),
  );
  for (const { table, id } of orphans.slice(0, MOST_WRITES)) tx.delete(table, id);
  return orphans.length > MOST_WRITES;
};

type Options = { readonly replicated: ReplicatedState; readonly clock: Clock; readonly logger: Logger };

export const followRemovedNodes = ({ replicated, clock, logger }: Options): LeaderComponent => {
  let unwatch: (() => void) | undefined;
  let cancel = (): void => {};
  const schedule = (): void => {
    cancel();
    if (unwatch !== undefined) cancel = clock.after(PAUSE_MS, () => void sweep());
  };
  const sweep = async (): Promise<void> => {
    try {
      if ((await replicated.write(deleteSome)).value) schedule();
    } catch (error) {
      logger.warn("failed to delete the records of removed nodes, retrying", { error });
      schedule();
    }
  };
  return {
    start() {
      unwatch = replicated.state.watch(({ events }) => {
        if (events.some(({ table, action }) => table === "node" && action === "remove")) schedule();
      });
      if (replicated.state.count("copy") + replicated.state.count("volume") > 0) schedule();
    },
    stop() {
      unwatch?.();
      unwatch = undefined;
      cancel();
    },
  };
};
