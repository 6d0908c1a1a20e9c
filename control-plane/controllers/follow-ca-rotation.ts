// The leader's part in a rotation of the CA. It sends the trusted roots to the agents whenever these change, and ends
// the rotation once every node has presented a certificate of the new CA. A node that is down delays the end: it trusts
// only the old CA when it comes back.
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import type { Dispatcher } from "#control-plane/nodes/dispatcher/dispatcher.ts";
import { endCaRotation, nodesToRenew } from "#control-plane/operations/index.ts";
import type { StateBatch, StateEvent } from "#control-plane/state/types.ts";
import type { LeaderComponent } from "#control-plane/store/leadership.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";

/** Delay before another attempt to end the rotation, such as after a loss of the quorum. */
const RETRY_MS = 2_000;

export type FollowCaRotation = {
  readonly replicated: Pick<ReplicatedState, "state" | "write">;
  readonly dispatcher: Pick<Dispatcher, "announceManagers">;
  readonly clock: Clock;
  readonly logger: Logger;
};

/** The leader component that completes CA rotations. */
export const followCaRotation = ({ replicated, dispatcher, clock, logger }: FollowCaRotation): LeaderComponent => {
  const { state, write } = replicated;
  /** Ids of the nodes that have no certificate of the new CA yet; undefined if no rotation is in progress. */
  let waiting: Set<string> | undefined;
  let unwatch = () => {};
  let cancelRetry = () => {};

  const countWaiting = (): void => {
    waiting = state.cluster()?.caRotation && new Set(nodesToRenew(state).map(({ id }) => id));
  };

  const endWhenDone = async (): Promise<void> => {
    cancelRetry();
    if (waiting?.size !== 0) return;
    try {
      await write(endCaRotation);
    } catch (error) {
      logger.warn("failed to end the CA rotation, retrying", { error });
      if (waiting) cancelRetry = clock.after(RETRY_MS, () => void endWhenDone());
    }
  };

  /** Returns whether the rotation may be complete now. */
  const applyEvent = (event: StateEvent): boolean => {
    if (event.table === "cluster") {
      const rotation = event.object.caRotation;
      if (rotation?.name === event.previous?.caRotation?.name) return false;
      countWaiting();
      logger.info(rotation ? "CA rotation started" : "CA rotation completed", { waitingFor: waiting?.size });
      dispatcher.announceManagers();
      return true;
    }
    if (event.table !== "node" || !waiting) return false;
    const { id, issuer } = event.object;
    if (event.action === "remove" || issuer === state.cluster()?.caRotation?.name) return waiting.delete(id);
    waiting.add(id);
    return false;
  };

  const onBatch = ({ events }: StateBatch): void => {
    let mayBeOver = false;
    for (const event of events) if (applyEvent(event)) mayBeOver = true;
    if (mayBeOver) void endWhenDone();
  };

  return {
    start() {
      unwatch = state.watch(onBatch);
      countWaiting();
      void endWhenDone();
    },
    stop() {
      unwatch();
      cancelRetry();
      waiting = undefined;
    },
  };
};
