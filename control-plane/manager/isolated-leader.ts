// With a datastore, a leader needs nobody but etcd. Cut off from the other nodes, it would declare them all down. So it first
// hands over to a manager that is alive in etcd, and silent here: that one is probably on the other side.
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import type { Dispatcher } from "#control-plane/nodes/dispatcher/dispatcher.ts";
import { heartbeatPeriodMs } from "#control-plane/nodes/dispatcher/heartbeats.ts";
import type { State } from "#control-plane/state/types.ts";
import type { LeaderComponent } from "#control-plane/store/leadership.ts";
import type { ReplicatedLog } from "#control-plane/store/log/log.ts";

// All in heartbeat periods. The first node is down two periods after a cut at the earliest.
const CHECK_PERIODS = 0.25;
const SILENT_PERIODS = 1.4;
/** If no manager reaches most nodes, the leadership returns within this time, and then stays. */
const REST_PERIODS = 15;

export type IsolationOptions = {
  readonly log: Pick<ReplicatedLog, "status" | "transferLeadership">;
  readonly state: Pick<State, "all" | "cluster" | "count">;
  readonly dispatcher: Pick<Dispatcher, "silenceOf">;
  readonly clock: Clock;
  readonly logger: Logger;
};

export const yieldWhenIsolated = ({ log, state, dispatcher, clock, logger }: IsolationOptions): LeaderComponent => {
  let cancel: (() => void) | undefined;
  let restsUntil = Number.NEGATIVE_INFINITY;

  const check = (): void => {
    const periodMs = heartbeatPeriodMs(state);
    cancel = clock.after(CHECK_PERIODS * periodMs, check);
    const isSilent = (nodeId: string): boolean => (dispatcher.silenceOf(nodeId) ?? 0) > SILENT_PERIODS * periodMs;
    const { raftId, members } = log.status();
    const others = members.filter(({ leader, reachable, nodeId }) => !leader && reachable && isSilent(nodeId));
    // In a ring, so that each gets its turn.
    const next = others.find((other) => other.raftId > raftId) ?? others[0];
    if (next === undefined || clock.monotonic() < restsUntil) return;
    const up = [...state.all("node")].filter(({ id }) => dispatcher.silenceOf(id) !== undefined);
    if (2 * up.filter(({ id }) => isSilent(id)).length <= up.length) return;
    restsUntil = clock.monotonic() + REST_PERIODS * periodMs;
    logger.warn("most nodes are silent, transferring leadership", { to: next.nodeId });
    log.transferLeadership(next.raftId).catch((error) => logger.warn("failed to transfer leadership", { error }));
  };

  return { start: check, stop: () => cancel?.() };
};
