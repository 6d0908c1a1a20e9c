// The jobs that save a volume or the cluster's state.

import { TswarmError } from "#base/errors.ts";
import { interrupted, isPassing, openUntil } from "#control-plane/nodes/dispatcher/ask-node.ts";
import { repositoryOf } from "#control-plane/operations/backup-settings.ts";
import { lossesOf } from "#control-plane/operations/volume-losses.ts";
import type { Stopped } from "#control-plane/orchestrator/reasons/volume.ts";
import { acceptSnapshot } from "#control-plane/state/reports/node-report.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import {
  type Copy,
  copyOf,
  hasLost,
  policiesIn,
  policyOf,
  type ServicePolicy,
  servicesWith,
  tasksWith,
} from "#control-plane/volumes/copies.ts";
import { type Job, type JobContext, until, write } from "#control-plane/volumes/job.ts";
import { afterFailure, afterSuccess, changeSeries, nextAttempt } from "#control-plane/volumes/series.ts";
import type { AgentBackupRequest } from "#proto/gen/dispatcher.ts";
import { type BackupSeries, BackupSnapshot } from "#proto/gen/types.ts";
import { isUnfinished, STATE_SERIES } from "#proto/model/backup.ts";
import { lossRemedy } from "#proto/model/lost-data.ts";
import { isLost, isReady } from "#proto/model/node.ts";
import { nodeName, objectName } from "#proto/model/object-names.ts";
import { hasEnded, isLive, isRunning } from "#proto/model/task.ts";
import { verifyingIn } from "./check-job.ts";
import { saveState } from "./save-state.ts";
import { stopWriters } from "./stop-writers.ts";
import { awaitBackupTurn, backupDelay, type Waited } from "./turn.ts";
import { requireRestorable } from "./verify.ts";

/** For tasks to stop, and to run again. */
const TASKS_MS = 600_000;

/** The task that runs `before`. Without tasks, the files are at rest, and are saved as they are. */
const taskForCommand = (tx: ReadTx, { volume, node }: Copy, found: readonly ServicePolicy[]): string => {
  if (!found[0]?.policy.before.length) return "";
  const users = tasksWith(tx, volume, node.id).filter(isLive);
  const [task] = found.flatMap(({ service }) => users.filter(({ serviceId }) => serviceId === service.id));
  if (task === undefined || isRunning(task)) return task?.id ?? "";
  throw new TswarmError("unavailable", `${task.name} is not ready for the command \`before\``);
};

const requestFor = (tx: ReadTx, series: BackupSeries): AgentBackupRequest => {
  const repository = repositoryOf(tx);
  const copy = copyOf(tx, series);
  if (copy === undefined) throw new TswarmError("not_found", "the volume was removed");
  const { volume, owners, node } = copy;
  if (isLost(node)) throw new TswarmError("conflict", `${nodeName(node)} is down`);
  const found = policiesIn(tx).of(copy);
  const bereft = servicesWith(tx, copy).find((service) => hasLost(service, copy));
  const [loss] = lossesOf(tx, copy);
  // Once an update has followed, the new data is worth saving. Its snapshots say that they follow a loss.
  if (bereft !== undefined) {
    const name = objectName(bereft);
    const remedy = lossRemedy(volume, loss?.snapshot);
    throw new TswarmError("conflict", `${name} has lost the data of this volume. ${remedy}`);
  }
  const { consistent = "pause", before = [] } = found[0]?.policy ?? {};
  const about = { series: series.id, volume, owners: [...owners], node: nodeName(node), clusterId: tx.cluster()!.id };
  const snapshot = BackupSnapshot.fromPartial({ ...about, followsLoss: loss && true });
  return { repository, snapshot, consistent, before, taskId: taskForCommand(tx, copy, found) };
};

/** Returns undefined if another change has taken the turn during the first copy. The node is then free for other backups. */
const saveVolume = async (context: JobContext, series: BackupSeries): Promise<BackupSnapshot | undefined> => {
  const { replicated, broker, signal, logger } = context;
  const { state } = replicated;
  const request = requestFor(state, series);
  const stream = await openUntil(broker, series.nodeId, { $case: "backup", value: request }, signal);
  let stopped: readonly Stopped[] = [];
  const proceedWhenStopped = async (): Promise<void> => {
    const haveEnded = (): boolean =>
      !isReady(state.get("node", series.nodeId)) ||
      stopped.every(({ old }) => hasEnded(state.get("task", old.id) ?? old) || !state.get("task", old.id));
    await until(context, haveEnded, TASKS_MS, "its tasks have not stopped");
    await stream.send({ frame: { $case: "proceed", value: true } });
  };
  const areBack = (): boolean =>
    stopped.every(({ replacement }) => {
      const task = replacement && state.get("task", replacement.id);
      return task === undefined || !isLive(task) || isRunning(task);
    });
  for await (const { frame: outer } of stream.frames) {
    const frame = outer?.$case === "backup" ? outer.value.frame : undefined;
    if (frame?.$case === "ready") {
      const held = await write(context, (tx, ctx) => stopWriters(tx, ctx, tx.get("backup", series.id)!));
      if (held === undefined) return undefined;
      stopped = held;
      await proceedWhenStopped();
    } else if (frame?.$case === "released" && state.get("backup", series.id)?.holdsTasks)
      await write(context, (tx) => changeSeries(tx, series.id, (now) => ({ ...now, holdsTasks: false })));
    else if (frame?.$case === "saved") {
      // The next replica is only stopped when this one is back. Tasks that don't start have their own finding.
      await until(context, areBack, TASKS_MS, "its tasks do not run again").catch((error) =>
        logger.warn("failed to await the tasks of a saved volume", { series: series.id, error }),
      );
      return acceptSnapshot(request.snapshot!, frame.value);
    }
  }
  throw interrupted();
};

export const saveJobs = (tx: ReadTx, now: number, waited: Waited): Job[] => {
  for (const id of waited.keys()) if (tx.get("backup", id) === undefined) waited.delete(id);
  const policies = policiesIn(tx);
  const restored = new Set([...tx.all("restore")].filter(isUnfinished).map(({ series }) => series));
  return [...tx.all("backup")].flatMap((series): Job | [] => {
    const { id, nodeId, repository, requested } = series;
    const at = nextAttempt(series);
    if (at === undefined || restored.has(id)) return [];
    const attempt = (ended: number) => ({ requested, beganAt: now, now: ended });
    const found = policyOf(tx, policies, series);
    // The replicas of a service are not paused or stopped together.
    const serviceLock = `service ${found?.service.id ?? series.volume}`;
    const save: Job = {
      key: `save ${id} ${nodeId} ${repository}`,
      at,
      series: id,
      locks: [`save on ${nodeId}`, serviceLock],
      async run(context) {
        const snapshot = await (id === STATE_SERIES ? saveState(context) : saveVolume(context, series));
        if (snapshot === undefined) return;
        await requireRestorable(verifyingIn(context), snapshot);
        waited.delete(id);
        await write(context, (tx, ctx) =>
          changeSeries(tx, id, (known) => afterSuccess(known, attempt(ctx.now), snapshot)),
        );
      },
      fail(tx, ended, error) {
        waited.delete(id);
        changeSeries(tx, id, (known) => ({
          ...afterFailure(known, attempt(ended), error.message, isPassing(error)),
          holdsTasks: false,
        }));
      },
    };
    if (at > now || backupDelay(tx, now, series, found) === undefined) return save;
    // It has the same key, so a backup that has begun goes on.
    return { ...save, locks: [serviceLock], isIdle: true, run: (context) => awaitBackupTurn(context, series, waited) };
  });
};
