// A backup that overlaps another change of its service waits before it asks its node for anything.

import { TswarmError } from "#base/errors.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { awaitTurn, LONGEST_DELAY_MS } from "#control-plane/volumes/await-turn.ts";
import { policyOf, type ServicePolicy, tasksWith } from "#control-plane/volumes/copies.ts";
import { type Delay, delayOf, delayUntilServing, withWait } from "#control-plane/volumes/hold.ts";
import { type JobContext, write } from "#control-plane/volumes/job.ts";
import { changeSeries } from "#control-plane/volumes/series.ts";
import type { BackupSeries, Task } from "#proto/gen/types.ts";
import { isLost } from "#proto/model/node.ts";
import { isLive, isRunning, isStoppedForBackup } from "#proto/model/task.ts";
import { allPoliciesIn } from "./policies.ts";
import { backupHold } from "./stop-writers.ts";

/** How long the present attempt of each series has waited under this leader (ms). It may lose its turn several times. */
export type Waited = Map<string, number>;

/** Undefined if the backup may begin. On a lost node it does, and fails at once. */
export const backupDelay = (
  tx: ReadTx,
  now: number,
  series: BackupSeries,
  found: ServicePolicy | undefined,
): Delay | undefined => {
  if (found === undefined || series.original !== undefined || isLost(tx.get("node", series.nodeId))) return undefined;
  const { service, policy } = found;
  const isComingBack = (task: Task): boolean =>
    task.serviceId === service.id &&
    (task.replacesRunning || isStoppedForBackup(task.status)) &&
    isLive(task) &&
    !isRunning(task);
  // The command needs a task that runs.
  const awaited = policy.before.length > 0 && tasksWith(tx, series.volume, series.nodeId).find(isComingBack);
  if (awaited) return delayUntilServing(awaited, "backup", now);
  return policy.consistent === "stop" ? delayOf(tx, now, backupHold(tx, series)) : undefined;
};

/** Throws `conflict` if the backup waits for a broken replica, or for too long. */
export const awaitBackupTurn = async (context: JobContext, series: BackupSeries, waited: Waited): Promise<void> => {
  const { replicated, clock } = context;
  const { state } = replicated;
  const earlierMs = waited.get(series.id) ?? 0;
  const beganAt = clock.monotonic();
  await awaitTurn(context, {
    limitMs: LONGEST_DELAY_MS - earlierMs,
    delay() {
      const delay = backupDelay(state, clock.now(), series, policyOf(state, allPoliciesIn(state), series));
      if (!delay?.isLasting) return delay;
      const { service, replicas } = delay.wait;
      const { name } = backupHold(state, series).tasks.find(({ serviceName }) => serviceName === service)!;
      const verb = replicas.length === 1 ? "does" : "do";
      throw new TswarmError("conflict", `${name} can't be stopped: ${replicas.join(", ")} ${verb} not run either`);
    },
    record: (delay) =>
      write(context, (tx) =>
        changeSeries(tx, series.id, (known) => ({ ...withWait(known, delay), holdsTasks: false })),
      ),
  });
  waited.set(series.id, earlierMs + clock.monotonic() - beganAt);
};
