import { type Entry, endOf, withOwnStatus } from "#node-agent/tasks/reconcile/entry.ts";
import type { Preparation } from "#node-agent/tasks/reconcile/preparation.ts";
import { stopsForBackup } from "#node-agent/tasks/reconcile/resting-volumes.ts";
import type { StatusContext } from "#node-agent/tasks/reconcile/statuses.ts";
import { localRestart } from "#node-agent/tasks/steps/local-restart.ts";
import { restartDelay } from "#node-agent/tasks/steps/restart.ts";
import { SHUT_DOWN_ERROR } from "#node-agent/tasks/steps/step.ts";
import { TaskState } from "#proto/gen/types.ts";
import { isStandalone } from "#proto/model/task.ts";

export type RestartsOptions = StatusContext & {
  readonly preparation: Pick<Preparation, "release" | "removeFiles">;
};

export const createRestarts = ({ preparation, statuses, managers, clock, logger }: RestartsOptions) => {
  /** The status must differ from the last one. Only a leader with a quorum can acknowledge a change. */
  const confirm = async (entry: Entry, state: TaskState, message: string): Promise<void> => {
    statuses.set(entry, state, message);
    entry.haveManagersAnswered = await managers.answer(statuses.updateOf(entry));
  };

  /** Like a replacement, the task of a service begins with the files of its image. */
  const resetTask = async (entry: Entry): Promise<void> => {
    const { task, exit } = entry;
    await preparation.removeFiles(entry);
    const isPlanned = stopsForBackup(entry);
    // Like the restart of the node, a backup uses up no attempt and needs no delay.
    const end = isPlanned ? "node restart" : endOf(entry);
    const { delayMs, attempts } = localRestart(withOwnStatus(entry), end, exit?.at ?? 0, clock.now());
    if (!isPlanned) logger.warn("no manager answers, restarting task", { task: task.id, name: task.name, delayMs });
    entry.restartDelayMs = delayMs;
    entry.status = { ...entry.status, attempts };
    entry.haveManagersAnswered = undefined;
    entry.drainingSince = undefined;
    entry.removalMs = undefined;
    entry.unused = false;
  };

  return {
    ask: (entry: Entry): Promise<void> => confirm(entry, entry.status.state, "exited"),

    /** The managers accept an earlier state only with a higher number of restarts. */
    withdraw(entry: Entry): Promise<void> {
      const { text: restartReason, info: restartInfo } = SHUT_DOWN_ERROR;
      entry.status = { ...entry.status, restarts: entry.status.restarts + 1, restartReason, restartInfo };
      return confirm(entry, TaskState.TASK_STARTING, "its node shuts down");
    },

    async restart(entry: Entry): Promise<void> {
      const ranMs = clock.now() - entry.status.startedAt;
      await preparation.release(entry, { keepsSharedFiles: true });
      if (isStandalone(entry.task)) entry.restartDelayMs = restartDelay(entry.restartDelayMs, ranMs);
      else await resetTask(entry);
      entry.waitUntil = clock.monotonic() + entry.restartDelayMs;
      entry.status = {
        ...entry.status,
        restarts: entry.status.restarts + 1,
        pid: 0,
        health: undefined,
        oomKills: undefined,
        postStart: [],
        preStop: [],
      };
    },
  };
};
