// The agent's session with the leader. The agent looks for the leader among the managers and opens a stream to it. When
// the stream ends, it tries again with backoff. The leader sends assignments. The agent sends the statuses of its
// tasks, and repeats them until the leader has acknowledged them.

import { TswarmError } from "#base/errors.ts";
import { createLeaderLink, type LeaderLink } from "#node-agent/cluster/session/leader-link.ts";
import { createManagerChoice } from "#node-agent/cluster/session/manager-choice.ts";
import type { SessionOptions } from "#node-agent/cluster/session/options.ts";

const BACKOFF_MIN_MS = 100;
const BACKOFF_MAX_MS = 1_000;
/**
 * In a large cluster the backoff grows to this share of `ManagerList.renew_within_ms`, which is 2 ms for each node. So managers
 * without a leader get no more attempts than they can refuse.
 */
const BACKOFF_MAX_SHARE = 0.1;
/** The backoff starts again at the minimum after a session that lasted this long. */
const STEADY_MS = 5_000;

export type Session = Pick<LeaderLink, "report" | "confirm" | "leader" | "channel"> & {
  /** Sends a new description of the node to the leader. Resolves when it is committed, or no leader is connected. */
  describe(): Promise<void>;
  /** Aborted when the stream on the present `channel` has ended. Other calls on it would continue. */
  readonly streamEnded: () => AbortSignal;
  /**
   * Reports to the leader that this node leaves the cluster, then stops. Resolves after the confirmation or `limitMs`.
   */
  leave(limitMs: number): Promise<void>;
  stop(): void;
};

/** Starts looking for the leader. Connects again whenever a stream ends, until the session is stopped. */
export const startSession = (options: SessionOptions): Session => {
  const { clock, random, logger } = options;
  const choice = createManagerChoice(clock, random, options.managers);
  let backoffMaxMs = BACKOFF_MAX_MS;
  const onManagers: SessionOptions["onManagers"] = (list) => {
    backoffMaxMs = Math.max(BACKOFF_MAX_MS, BACKOFF_MAX_SHARE * list.renewWithinMs);
    options.onManagers(list);
  };
  const link = createLeaderLink({ ...options, onManagers }, choice);
  let stopped = false;
  let leaving = false;
  /** When the last attempt began. */
  let began = 0;
  const wasSteady = (): boolean => clock.monotonic() - began > STEADY_MS;

  /** Returns the delay before the next attempt in ms, or "over" if there must not be another one. */
  const attempt = async (address: string, backoff: number): Promise<number | "over"> => {
    const jitter = 0.5 + random.float();
    const wait = (): number => (wasSteady() ? BACKOFF_MIN_MS : backoff) * jitter;
    try {
      await link.run(address);
      choice.ended(address);
      return leaving ? "over" : wait();
    } catch (thrown) {
      const error = TswarmError.from(thrown);
      const isLeaderKnown = choice.ended(address, error);
      if (stopped) return "over";
      if (error.code === "removed") {
        if (!leaving) options.onRemoved(error.message);
        return "over";
      }
      if (error.info?.code === "copied_identity") options.onCopy?.();
      logger.warn("session ended", { manager: address, code: error.code, error: error.message });
      return isLeaderKnown ? 0 : wait();
    }
  };

  const run = async (): Promise<void> => {
    let backoff = BACKOFF_MIN_MS;
    while (!stopped) {
      const address = choice.next();
      began = clock.monotonic();
      const wait = address === undefined ? backoff : await attempt(address, backoff);
      if (wait === "over") break;
      if (address !== undefined) backoff = wasSteady() ? BACKOFF_MIN_MS : Math.min(backoff * 2, backoffMaxMs);
      if (!stopped && wait > 0) await new Promise<void>((resolve) => clock.after(wait, resolve));
    }
    if (!stopped) options.witness?.stop();
  };
  const running = run();

  const stop = (): void => {
    stopped = true;
    link.stop();
    options.witness?.stop();
  };

  return {
    stop,
    leader: link.leader,
    channel: link.channel,
    streamEnded: link.ended,
    report: link.report,
    confirm: link.confirm,
    describe: () => link.describe(options.description()),
    async leave(limitMs) {
      leaving = true;
      link.leave();
      const cancel = clock.after(limitMs, stop);
      await running.finally(cancel);
    },
  };
};
