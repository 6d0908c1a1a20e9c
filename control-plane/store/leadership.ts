// Starts and stops the leader components, which run only on the leader. They start when it has applied all entries of
// former terms, and stop when it loses the leadership.
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import type { LogStatus, ReplicatedLog } from "#control-plane/store/log/log.ts";

/** Delay before another attempt if the leader components could not be started, such as while there is no quorum. */
const RETRY_MS = 500;

/** A component that runs only on the leader. */
export type LeaderComponent = {
  /**
   * @param formerLeader node id of the previous leader; "" if it is unknown, undefined if there was no leader since
   * this process started
   */
  start(formerLeader: string | undefined): void | Promise<void>;
  stop(leaderAddr: string): void;
};

export type Leadership = {
  /** Whether this manager leads and its leader components are running. */
  readonly leading: () => boolean;
  /** host:port of the leader; "" while there is no known leader. */
  readonly leaderAddr: () => string;
  /**
   * Resolves once there is a leader, or after `timeoutMs`. If this manager leads, it also waits for its leader
   * components.
   */
  settled(timeoutMs: number): Promise<void>;
  stop(): void;
};

/**
 * Follows the raft status. When this manager becomes leader, waits for a read barrier and starts `components` in order.
 * When it loses the leadership, stops them in reverse order. If one fails to start, stops those that were started and
 * retries.
 */
export const followLeadership = (
  log: ReplicatedLog,
  components: readonly LeaderComponent[],
  clock: Clock,
  logger: Logger,
): Leadership => {
  /** The term in which this manager leads; 0 if it does not lead. */
  let term = 0;
  let leading = false;
  let started: LeaderComponent[] = [];
  let status: LogStatus = log.status();
  /** Node id of the current or last leader. */
  let lastLeader: string | undefined;
  const waiters = new Set<() => void>();
  const leader = () => status.members.find((m) => m.raftId === status.leaderId);
  const leaderAddr = () => leader()?.addr ?? "";
  const known = () => leading || (!status.isLeader && leaderAddr() !== "");

  const wake = () => {
    if (known()) for (const waiter of waiters) waiter();
  };

  const stopComponents = (): void => {
    for (const component of started.reverse()) component.stop(leaderAddr());
    started = [];
  };

  const begin = async (began: number, formerLeader: string | undefined): Promise<void> => {
    try {
      // The state may lack entries of former terms until an entry of this term is applied.
      await log.readBarrier();
      for (const component of components) {
        if (term !== began) return;
        started.push(component);
        await component.start(formerLeader);
      }
      if (term !== began) return;
      leading = true;
      logger.info("became leader", { term: began });
      wake();
    } catch (error) {
      if (term !== began) return;
      stopComponents();
      logger.warn("failed to start leader components, retrying", { term: began, error });
      clock.after(RETRY_MS, () => {
        if (term === began) void begin(began, formerLeader);
      });
    }
  };

  const end = (): void => {
    term = 0;
    if (leading) logger.info("lost leadership", { leader: leaderAddr() });
    leading = false;
    stopComponents();
  };

  const unsubscribe = log.onStatus((next) => {
    status = next;
    if (next.isLeader && term !== next.term) {
      end();
      term = next.term;
      void begin(next.term, lastLeader);
    } else if (!next.isLeader) end();
    if (next.leaderId !== 0) lastLeader = leader()?.nodeId ?? "";
    wake();
  });

  return {
    leading: () => leading,
    leaderAddr,
    async settled(timeoutMs) {
      if (known()) return;
      const { promise, resolve } = Promise.withResolvers<void>();
      const waiter = () => {
        waiters.delete(waiter);
        cancel();
        resolve();
      };
      const cancel = clock.after(timeoutMs, waiter);
      waiters.add(waiter);
      await promise;
    },
    stop() {
      unsubscribe();
      end();
    },
  };
};
