// `consistent: stop`: stops the tasks that write to a volume. Their node starts them again.

import type { Stopped } from "#control-plane/orchestrator/reasons/volume.ts";
import { runsOnce } from "#control-plane/orchestrator/slot.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import { delayOf, type Hold, holdTasks } from "#control-plane/volumes/hold.ts";
import { awaitsMove } from "#control-plane/volumes/shared-stop.ts";
import type { BackupSeries } from "#proto/gen/types.ts";
import { writesTo } from "#proto/model/nested-paths.ts";
import { isJob } from "#proto/model/service.ts";
import { isLive } from "#proto/model/task.ts";

/** Jobs and standalone containers can't be started again, so their node pauses them instead. */
export const backupHold = (tx: ReadTx, { volume, nodeId }: BackupSeries): Hold => {
  const tasks = tx.tasksOfNode(nodeId).filter((task) => {
    const service = tx.get("service", task.serviceId);
    if (service === undefined || isJob(service.spec) || runsOnce(task.spec)) return false;
    return isLive(task) && writesTo(task, volume);
  });
  return { code: "backup", volume, tasks };
};

/**
 * Must run alone. New tasks wait until `holdsTasks` is reset. Returns undefined if it is not the backup's turn.
 * Throws `unavailable` if a later attempt may succeed, and else `conflict`.
 */
export const stopWriters = (tx: Tx, ctx: WriteContext, series: BackupSeries): readonly Stopped[] | undefined => {
  const hold = { ...backupHold(tx, series), isInPlace: true };
  if (delayOf(tx, ctx.now, hold) !== undefined || awaitsMove(tx, ctx.now, series)) return undefined;
  tx.put("backup", { ...series, holdsTasks: true });
  return holdTasks(tx, ctx, hold);
};
