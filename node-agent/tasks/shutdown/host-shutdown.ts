// What the agent does when its host shuts down. The managers move the tasks that other nodes can take. Then the agent stops
// the remaining containers.
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import { sleepWith } from "#base/sleep.ts";
import type { Session } from "#node-agent/cluster/session/session.ts";
import type { ViewStore } from "#node-agent/cluster/session/view-store.ts";
import type { TaskRunner } from "#node-agent/tasks/reconcile/task-runner.ts";
import { DispatcherDefinition } from "#proto/gen/dispatcher.ts";
import { createClient } from "#proto/rpc/client.ts";

/** Tasks that have not moved by then are stopped here. */
export const MOVE_LIMIT_MS = 90_000;
/** The agent goes on without managers after so many failed attempts. They cover an election. */
const ATTEMPTS = 6;
const RETRY_MS = 1_000;

export type HostShutdownOptions = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly tasks: Pick<TaskRunner, "shutDown" | "running">;
  readonly kept: Pick<ViewStore, "freeze">;
  /** Tells load balancers to send no more requests. */
  readonly announce: () => void;
  /** Resolves when the managers have the node's new description, or can't be told. */
  readonly describe: () => Promise<void>;
  /** Resolves when the tasks have moved. Rejects with a retryable error if there is no leader. */
  readonly moveTasks: (signal: AbortSignal) => Promise<unknown>;
};

/** Calls Dispatcher.MoveTasks. The call fails when the session ends. */
export const requestMoves = async (session: Session | undefined, signal: AbortSignal): Promise<unknown> => {
  const channel = session?.channel();
  const noManager = new TswarmError("unavailable", "this node is not connected to a manager");
  if (session === undefined || channel === undefined) throw noManager;
  const ended = session.streamEnded();
  try {
    return await createClient(DispatcherDefinition, channel).moveTasks(
      {},
      { signal: AbortSignal.any([signal, ended]) },
    );
  } catch (error) {
    throw ended.aborted ? noManager : error;
  }
};

export const createHostShutdown = (options: HostShutdownOptions) => {
  const { clock, logger, tasks, kept, announce, describe, moveTasks } = options;
  const sleep = sleepWith(clock);
  let hasBegun = false;

  const move = async (signal: AbortSignal): Promise<void> => {
    for (let attempt = 1; ; attempt++) {
      try {
        await moveTasks(signal);
        return;
      } catch (error) {
        if (signal.aborted || attempt === ATTEMPTS || !TswarmError.from(error).retryable) throw error;
        await sleep(RETRY_MS, signal);
      }
    }
  };

  return {
    /** The node reports these as failing components. So managers of all versions give it no new tasks, until its next boot. */
    errors: (): readonly string[] => (hasBegun ? ["host: it is shutting down"] : []),
    /** Resolves when no container runs any more. */
    async run(): Promise<void> {
      hasBegun = true;
      logger.info("host is shutting down", { containers: tasks.running() });
      announce();
      await describe();
      const limit = new AbortController();
      const cancel = clock.after(MOVE_LIMIT_MS, () => limit.abort());
      if (tasks.running() > 0)
        await move(limit.signal).catch((error) => logger.warn("failed to move tasks, stopping them here", { error }));
      cancel();
      kept.freeze();
      await tasks.shutDown();
      logger.info("containers stopped", { left: tasks.running() });
    },
  };
};
