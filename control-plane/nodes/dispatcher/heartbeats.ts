// Detects failed nodes by missing heartbeats. The leader keeps the deadlines in memory. A new leader has no sessions
// yet, so it gives all nodes that were up some time to connect before it reports them as down.
import { type ListeningOptions, ListeningTime } from "#control-plane/nodes/dispatcher/listening-time.ts";
import type { State } from "#control-plane/state/types.ts";

const DEFAULT_PERIOD_MS = 5_000;
/**
 * The period is at least this long for each node of the cluster. The leader needs some 0.4 ms for a heartbeat, so all of
 * them take no more than 4 % of a core, however many nodes there are.
 */
export const PERIOD_MS_PER_NODE = 10;

/** Returns the cluster's current heartbeat period: the configured one, or a longer one in a large cluster. */
export const heartbeatPeriodMs = (state: Pick<State, "cluster" | "count">): number =>
  Math.max(state.cluster()?.spec?.heartbeatMs || DEFAULT_PERIOD_MS, state.count("node") * PERIOD_MS_PER_NODE);

/** Whether the operator has asked for more patience with silent nodes than the default. */
export const isPeriodRaised = (state: Pick<State, "cluster">): boolean =>
  (state.cluster()?.spec?.heartbeatMs ?? 0) > DEFAULT_PERIOD_MS;

/** A node is down after this many heartbeat periods without a message. */
export const MISSED_PERIODS = 3;
/**
 * The node of the former leader gets less time, because it was already silent during the election. If it is up, its
 * agent learns of the new leader early: a manager that crashes or steps down ends the session immediately, and the
 * agent leaves a manager that hangs after two periods without a response, which began before the election.
 */
const FORMER_LEADER_PERIODS = 2;
/** Used if there was no leader since this manager started. Perhaps all hosts are starting, some slower than others. */
const START_PERIODS = 6;
/** A node is late this long before it is down, or half a period if that is less. */
const LATE_MS = 2_500;

export type Heartbeats = {
  /**
   * Must be called when a session begins, and for every message on it.
   * @param periodMs the longest time that the node may wait before its next heartbeat
   */
  beat(nodeId: string, periodMs: number): void;
  /**
   * Called by a new leader for the nodes that were up. They are reported as silent if they don't connect in time. Nodes
   * that already have a deadline keep it.
   * @param formerLeader id of the previous leader's node, "" if unknown, undefined if there was no leader since this
   * manager started
   */
  expect(nodeIds: Iterable<string>, formerLeader: string | undefined): void;
  /** Must be called when a node is removed. */
  forget(nodeId: string): void;
  /** For how long a node has not been heard while the leader could hear, in ms. Undefined if it is down. */
  silenceOf(nodeId: string): number | undefined;
  stop(): void;
};

export type HeartbeatOptions = ListeningOptions & {
  /**
   * Called once when a node misses its deadline, and again only after another heartbeat. The end of a session alone
   * does not count, because the agent may reconnect.
   */
  onSilent(nodeId: string, silentMs: number): void;
  /** Called shortly before `onSilent`. */
  onLate?(nodeId: string, silentMs: number): void;
  /** How much longer than others a node may be silent. */
  graceMs?(nodeId: string): number;
};

/** The node is late at `at`, and silent at `endsAt`. All are listening times, except `heardAt` of the monotonic clock. */
type Deadline = { at: number; readonly endsAt: number; readonly silentSince: number; readonly heardAt: number };

export const createHeartbeats = (options: HeartbeatOptions): Heartbeats => {
  const { clock, periodMs, onSilent } = options;
  const listening = new ListeningTime(options);
  const deadlines = new Map<string, Deadline>();
  let firesAt = Number.POSITIVE_INFINITY;

  const check = (): void => {
    const now = listening.now();
    firesAt = Number.POSITIVE_INFINITY;
    const due = [...deadlines].filter(([, { at }]) => at <= now);
    const late = due.filter(([, { at, endsAt }]) => at < endsAt);
    for (const [, deadline] of late) deadline.at = deadline.endsAt;
    const silent = due.filter(([, { at }]) => at <= now);
    for (const [nodeId] of silent) deadlines.delete(nodeId);
    for (const { at } of deadlines.values()) firesAt = Math.min(firesAt, at);
    if (firesAt !== Number.POSITIVE_INFINITY) listening.setAlarm(firesAt, check);
    for (const [nodeId, { heardAt }] of late) options.onLate?.(nodeId, clock.monotonic() - heardAt);
    for (const [nodeId, { heardAt }] of silent) onSilent(nodeId, clock.monotonic() - heardAt);
  };

  const extend = (nodeId: string, timeMs: number): void => {
    const silentSince = listening.now();
    const endsAt = silentSince + timeMs + (options.graceMs?.(nodeId) ?? 0);
    const at = endsAt - Math.min(LATE_MS, timeMs / MISSED_PERIODS / 2);
    deadlines.set(nodeId, { at, endsAt, silentSince, heardAt: clock.monotonic() });
    // Heartbeats never postpone the alarm. If it fires too early, `check` finds no silent node and sets it again.
    if (at >= firesAt) return;
    firesAt = at;
    listening.setAlarm(at, check);
  };

  return {
    beat: (nodeId, period) => extend(nodeId, MISSED_PERIODS * period),
    expect: (nodeIds, formerLeader) => {
      const periods = formerLeader === undefined ? START_PERIODS : MISSED_PERIODS;
      for (const nodeId of nodeIds)
        if (!deadlines.has(nodeId))
          extend(nodeId, (nodeId === formerLeader ? FORMER_LEADER_PERIODS : periods) * periodMs());
    },
    forget: (nodeId) => {
      deadlines.delete(nodeId);
    },
    silenceOf: (nodeId) => {
      const deadline = deadlines.get(nodeId);
      return deadline && listening.now() - deadline.silentSince;
    },
    stop: () => {
      listening.clearAlarm();
      deadlines.clear();
      firesAt = Number.POSITIVE_INFINITY;
    },
  };
};
