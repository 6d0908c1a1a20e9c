// Removes nodes that registered but never opened a session: their join was interrupted, or somebody misuses a join
// token.
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { expireRegistration } from "#control-plane/operations/index.ts";
import type { LeaderComponent } from "#control-plane/store/leadership.ts";
import type { ReplicatedLog } from "#control-plane/store/log/log.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import { type Node, NodeState } from "#proto/gen/types.ts";

/** Time until a registration expires. Workers need seconds; managers join the quorum first, which can take longer. */
export const REGISTRATION_MS = 10 * 60_000;

export type RegistrationsOptions = {
  readonly log: Pick<ReplicatedLog, "status">;
  readonly replicated: ReplicatedState;
  readonly clock: Clock;
  readonly logger: Logger;
};

/** The leader component that removes registrations without a session after REGISTRATION_MS. */
export const expireRegistrations = ({ log, replicated, clock, logger }: RegistrationsOptions): LeaderComponent => {
  /** Cancels the timer of each node that has not opened a session yet, by node id. */
  const timers = new Map<string, () => void>();
  let unwatch = () => {};

  const hadSession = (node: Node | undefined): boolean => node?.status?.state !== NodeState.NODE_STATE_UNKNOWN;

  const forget = (nodeId: string): void => {
    timers.get(nodeId)?.();
    timers.delete(nodeId);
  };

  const expireAfter = (nodeId: string, ms: number): void => {
    const cancel = clock.after(ms, () => void expire(nodeId));
    timers.set(nodeId, cancel);
  };

  const expire = async (nodeId: string): Promise<void> => {
    // Set the next timer before the write, so that `stop` can cancel it if this manager loses the leadership meanwhile.
    expireAfter(nodeId, REGISTRATION_MS);
    const members = log.status().members.map((member) => member.nodeId);
    try {
      await replicated.write((tx, ctx) => expireRegistration(tx, ctx, { nodeId, members }));
      if (!replicated.state.get("node", nodeId)) logger.info("removed a node that never opened a session", { nodeId });
    } catch (error) {
      logger.warn("failed to remove a node that never opened a session, retrying", { nodeId, error });
    }
  };

  const follow = ({ id, status }: Node): void => {
    if (timers.has(id)) return;
    const left = (status?.since ?? 0) + REGISTRATION_MS - clock.now();
    expireAfter(id, Math.max(left, 0));
  };

  return {
    start() {
      unwatch = replicated.state.watch(({ events }) => {
        for (const { table, action, object } of events) {
          if (table !== "node") continue;
          if (action === "remove" || hadSession(object)) forget(object.id);
          else follow(object);
        }
      });
      for (const node of replicated.state.all("node")) if (!hadSession(node)) follow(node);
    },
    stop() {
      unwatch();
      for (const nodeId of [...timers.keys()]) forget(nodeId);
    },
  };
};
