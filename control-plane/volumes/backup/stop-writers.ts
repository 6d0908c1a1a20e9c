// `consistent: stop`: stops the tasks that write to a volume, but only if they can be started again.

import { TswarmError } from "#base/errors.ts";
import { stopForVolume } from "#control-plane/orchestrator/reasons/volume.ts";
import { runsOnce } from "#control-plane/orchestrator/slot.ts";
import { createRoom } from "#control-plane/scheduler/replacement.ts";
import type { Tx, WriteContext } from "#control-plane/state/types.ts";
import { tasksWith } from "#control-plane/volumes/copies.ts";
import { type BackupSeries, type Task, UpdateState } from "#proto/gen/types.ts";
import { budgetWaitText } from "#proto/model/budget-wait.ts";
import { isInProgress, isJob } from "#proto/model/service.ts";
import { isLive, writtenVolumes } from "#proto/model/task.ts";

export type Stopped = { readonly old: Task; readonly replacement: Task };

const writes = ({ spec, expanded }: Task, volume: string): boolean =>
  writtenVolumes(spec && { ...spec, container: { ...spec.container!, ...expanded } }).includes(volume);

/**
 * Must run alone. The replacements wait until `holdsTasks` is reset. Jobs and standalone containers can't be started again, so
 * their node pauses them instead. Throws `unavailable` if a later attempt may succeed, and else `conflict`.
 */
export const stopWriters = (tx: Tx, ctx: WriteContext, series: BackupSeries): Stopped[] => {
  const room = createRoom(tx);
  const writers = tasksWith(tx, series.volume, series.nodeId).filter((task) => {
    const service = tx.get("service", task.serviceId);
    if (service === undefined || isJob(service.spec) || runsOnce(task.spec)) return false;
    if (!isLive(task) || !writes(task, series.volume)) return false;
    const refuse = (reason: string, isPassing = true): never => {
      throw new TswarmError(isPassing ? "unavailable" : "conflict", `${task.name} can't be stopped: ${reason}`);
    };
    if (isInProgress(service.updateStatus?.state ?? UpdateState.UPDATE_STATE_UNSPECIFIED))
      refuse("it is being updated");
    const obstacle = room.take(service, task, { keepsSpec: true, to: task.nodeId });
    if (obstacle !== undefined) refuse(obstacle.reason(), obstacle.kind === "passing");
    return true;
  });
  const result = stopForVolume(tx, ctx, writers, { code: "backup", volume: series.volume });
  if (result.refusal) throw new TswarmError("unavailable", `it ${budgetWaitText(result.refusal.wait)}`);
  tx.put("backup", { ...series, holdsTasks: true });
  return result.stopped.flatMap(({ old, replacement }) => (replacement ? { old, replacement } : []));
};
