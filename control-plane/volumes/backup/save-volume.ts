// The leader's side of one attempt to save a volume.

import { attempt } from "#base/attempt.ts";
import { TswarmError } from "#base/errors.ts";
import type { Repository } from "#base/restic-repository.ts";
import { interrupted, openUntil } from "#control-plane/nodes/dispatcher/ask-node.ts";
import { lossesOf } from "#control-plane/operations/volumes/volume-losses.ts";
import type { Stopped } from "#control-plane/orchestrator/reasons/volume.ts";
import { acceptSnapshot } from "#control-plane/state/reports/node-report.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { activityOf, waitingFor } from "#control-plane/volumes/activity.ts";
import {
  awaitsUpdate,
  type Copy,
  copyOf,
  type Policies,
  type ServicePolicy,
  servicesWith,
  tasksWith,
} from "#control-plane/volumes/copies.ts";
import { type JobContext, until, write } from "#control-plane/volumes/job.ts";
import { changeSeries } from "#control-plane/volumes/series.ts";
import { type AgentBackupRequest, VolumeStep } from "#proto/gen/dispatcher.ts";
import { type BackupSeries, BackupSnapshot } from "#proto/gen/types.ts";
import { hasDefaultRetention } from "#proto/model/backup.ts";
import { lossRemedy } from "#proto/model/lost-data.ts";
import { isLost, isReady } from "#proto/model/node.ts";
import { nodeName, objectName } from "#proto/model/object-names.ts";
import { hasEnded, isLive, isRunning, isWithdrawn } from "#proto/model/task.ts";
import { companionsOf } from "./companions.ts";
import { allPoliciesIn } from "./policies.ts";
import { stopWriters } from "./stop-writers.ts";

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

const requestFor = (tx: ReadTx, policies: Policies, series: BackupSeries): Omit<AgentBackupRequest, "repository"> => {
  const copy = copyOf(tx, series);
  if (copy === undefined) throw new TswarmError("not_found", "the volume was removed");
  const { volume, owners, node } = copy;
  if (isLost(node)) throw new TswarmError("conflict", `${nodeName(node)} is down`);
  const found = policies.of(copy);
  const [loss] = lossesOf(tx, copy);
  const bereft = loss && servicesWith(tx, copy).find((service) => awaitsUpdate(service, copy));
  // Once an update has followed, the new data is worth saving. Its snapshots say that they follow a loss.
  if (bereft !== undefined) {
    const name = objectName(bereft);
    const remedy = lossRemedy(volume, loss?.snapshot);
    throw new TswarmError("conflict", `${name} has lost the data of this volume. ${remedy}`);
  }
  const { consistent = "pause", before = [] } = found[0]?.policy ?? {};
  const about = { series: series.id, volume, owners: [...owners], node: nodeName(node), clusterId: tx.cluster()!.id };
  const expires = (found[0] && hasDefaultRetention(found[0].policy)) || undefined;
  const snapshot = BackupSnapshot.fromPartial({ ...about, followsLoss: loss && true, expires });
  const common = { snapshot, reportsSteps: true, companions: [] };
  // No task uses the original of a move, so it needs no copy.
  if (series.original !== undefined) return { ...common, consistent: "none", before: [], taskId: "" };
  return { ...common, consistent, before, taskId: taskForCommand(tx, copy, found) };
};

const untilStopped = async (context: JobContext, stopped: readonly Stopped[]): Promise<void> => {
  const { state } = context.replicated;
  const isOver = ({ old }: Stopped): boolean => {
    const task = state.get("task", old.id);
    if (task === undefined || hasEnded(task) || !isReady(state.get("node", task.nodeId))) return true;
    return isLive(task) && !isWithdrawn(task.status);
  };
  context.report(waitingFor("its tasks to stop"));
  await until(context, () => stopped.every(isOver), TASKS_MS, "its tasks have not stopped");
  context.report(undefined);
};

/** The next replica is only stopped when this one is back. Tasks that don't start have their own finding. */
const untilBack = async (context: JobContext, stopped: readonly Stopped[]): Promise<void> => {
  const isBack = ({ replacement }: Stopped): boolean => {
    const task = replacement && context.replicated.state.get("task", replacement.id);
    return task === undefined || !isLive(task) || isRunning(task);
  };
  if (stopped.every(isBack)) return;
  context.stepAside();
  context.report(waitingFor("its tasks to run again"));
  await until(context, () => stopped.every(isBack), TASKS_MS, "its tasks do not run again").catch((error) =>
    context.logger.warn("failed to await the tasks of a saved volume", { task: stopped[0]!.old.name, error }),
  );
};

/** How the attempt has ended for a volume that was saved with another one. `series` is as it was at the beginning. */
export type Companion = { readonly series: BackupSeries } & ({ snapshot: BackupSnapshot } | { error: string });

export type Saved = { readonly snapshot: BackupSnapshot; readonly companions: readonly Companion[] };

const saveOn = async (
  context: JobContext,
  series: BackupSeries,
  nodeId: string,
  repository: Repository,
): Promise<Saved | undefined> => {
  const { replicated, broker, clock, signal } = context;
  const { state } = replicated;
  const policies = allPoliciesIn(state);
  const own = requestFor(state, policies, series);
  // One that is refused learns the reason in its own attempt.
  const asked = companionsOf(state, policies, series, clock.now()).flatMap(
    (other) => attempt(() => ({ ...requestFor(state, policies, other), series: other })) ?? [],
  );
  const request = {
    ...own,
    repository,
    companions: asked.map(({ snapshot, before, taskId }) => ({ snapshot, before, taskId })),
  };
  const companions: Companion[] = [];
  const stream = await openUntil(broker, nodeId, { $case: "backup", value: request }, signal);
  const proceed = (): Promise<void> => stream.send({ frame: { $case: "proceed", value: true } });
  let stopped: readonly Stopped[] = [];
  for await (const { frame: outer } of stream.frames) {
    if (outer?.$case === "volumeStep") {
      context.report(activityOf(outer.value));
      if (outer.value === VolumeStep.VOLUME_COMMAND) context.stepAside();
      if (outer.value === VolumeStep.VOLUME_TURN) await context.resume().then(proceed);
    }
    if (outer?.$case !== "backup") continue;
    const { frame } = outer.value;
    if (frame?.$case === "ready") {
      const held = await write(context, (tx, ctx) => stopWriters(tx, ctx, tx.get("backup", series.id)!));
      if (held === undefined) return undefined;
      stopped = held;
      await untilStopped(context, stopped);
      await proceed();
    } else if (frame?.$case === "released" && state.get("backup", series.id)?.holdsTasks)
      await write(context, (tx) => changeSeries(tx, series.id, (now) => ({ ...now, holdsTasks: false })));
    else if (frame?.$case === "companion") {
      const { volume, snapshot, error } = frame.value;
      const other = asked.find((each) => each.series.volume === volume);
      const end = other && snapshot ? { snapshot: acceptSnapshot(other.snapshot!, snapshot) } : { error };
      if (other !== undefined) companions.push({ series: other.series, ...end });
    } else if (frame?.$case === "saved") {
      await untilBack(context, stopped);
      return { snapshot: acceptSnapshot(request.snapshot!, frame.value), companions };
    }
  }
  throw interrupted();
};

/** Returns undefined if another change has taken the turn during the first copy. The node is then free for other backups. */
export const saveVolume = (context: JobContext, series: BackupSeries): Promise<Saved | undefined> => {
  const { nodeId } = series.original ?? series;
  return context.access.use(nodeId, (repository) => saveOn(context, series, nodeId, repository));
};
