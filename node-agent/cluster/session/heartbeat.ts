// The heartbeat of a session. It tells the manager that this node is alive, and detects a manager that no longer
// responds.
import type { Clock } from "#base/clock.ts";
import type { Random } from "#base/random.ts";

/** Time for a manager to accept a session. Without this limit, connecting to an unreachable host would take minutes. */
const ACCEPT_TIMEOUT_MS = 5_000;
/**
 * With a long period, the limit is this part of it. Operators raise the period for slow or busy hosts, which also need
 * longer to open a session. Together with `SILENT_PERIODS` it stays below the three periods after which a node is down.
 */
const ACCEPT_PERIODS = 0.5;
/** A leader that another manager has just named is alive. If it is slow, it is busy with other agents. */
const NAMED_ACCEPT_PERIODS = 1;
/**
 * After this many periods without a message from the manager, the session ends. The manager's host may be unreachable
 * without a TCP reset. One period would be too short, because the answer to a heartbeat can take almost that long. With
 * three, the node would be too late for the next leader, which gives all nodes three periods to connect.
 */
const SILENT_PERIODS = 2;
/**
 * A timer that is later than this shows that the agent was stopped or blocked, perhaps together with its manager. The manager
 * then gets as long to answer the overdue heartbeat.
 */
const STALL_MS = 1_000;

/**
 * Heartbeats are sent at multiples of this part of the period, by the time of day. So those of many agents reach the
 * leader together, which needs less CPU time than if it had to wake up for each.
 */
const SLOTS_PER_PERIOD = 10;

export type Heartbeat = {
  /** Must be called for each message from the manager. */
  received(): void;
  /** Gives the manager more time to accept the session, unless it already has that much. */
  waitAtLeast(ms: number): void;
  /** Must be called when the manager accepts the session. Then a heartbeat is sent in every period. */
  start(periodMs: number): void;
  /** Must be called with the period that the manager answers to each heartbeat. */
  setPeriod(periodMs: number): void;
  /** The last period that a manager has named. 0 if there is none. */
  period(): number;
  stop(): void;
};

export type HeartbeatOptions = {
  readonly clock: Clock;
  readonly random: Random;
  /** The `period` of the former session. */
  readonly formerPeriodMs?: number;
  /** Another manager has named this one as the leader. */
  readonly isNamed?: boolean;
  readonly send: () => void;
  /** Called once when the manager does not respond in time. */
  readonly onSilence: (silentMs: number) => void;
};

export const createHeartbeat = ({
  clock,
  random,
  formerPeriodMs = 0,
  isNamed = false,
  send,
  onSilence,
}: HeartbeatOptions): Heartbeat => {
  let receivedAt = clock.monotonic();
  const reportSilence = (): void => onSilence(clock.monotonic() - receivedAt);
  const acceptPeriods = isNamed ? NAMED_ACCEPT_PERIODS : ACCEPT_PERIODS;
  const acceptMs = Math.max(ACCEPT_TIMEOUT_MS, acceptPeriods * formerPeriodMs);
  let cancelSilence = clock.after(acceptMs, reportSilence);
  let cancelBeat = (): void => {};
  let periodMs = 0;
  /** Sends the next heartbeat in the slot that is nearest to this time. */
  const beatIn = (ms: number): void => {
    const slotMs = periodMs / SLOTS_PER_PERIOD;
    const shiftMs = slotMs / 2 - ((clock.now() + ms + slotMs / 2) % slotMs);
    cancelBeat = clock.after(Math.max(0, ms + shiftMs), beat);
  };
  const beat = (): void => {
    send();
    // Add jitter, because all agents of a cluster open their sessions at the same time after a failover.
    beatIn(periodMs * (0.9 + 0.2 * random.float()));
  };
  const setPeriod = (ms: number): void => {
    if (ms === periodMs) return;
    periodMs = ms;
    cancelBeat();
    beatIn(periodMs * random.float());
  };
  const checkSilence = (dueAt: number): void => {
    const now = clock.monotonic();
    const graceMs = now - dueAt > STALL_MS ? STALL_MS : 0;
    const leftMs = Math.max(graceMs, receivedAt + SILENT_PERIODS * periodMs - now);
    if (leftMs > 0) cancelSilence = clock.after(leftMs, () => checkSilence(now + leftMs));
    else reportSilence();
  };
  return {
    received() {
      receivedAt = clock.monotonic();
    },
    waitAtLeast(ms) {
      if (ms <= acceptMs) return;
      cancelSilence();
      cancelSilence = clock.after(ms, reportSilence);
    },
    start(ms) {
      cancelSilence();
      setPeriod(ms);
      checkSilence(clock.monotonic());
    },
    setPeriod,
    period: () => periodMs || formerPeriodMs,
    stop() {
      cancelSilence();
      cancelBeat();
    },
  };
};
