// The jobs that let a node restore a volume, and let others rename the copies that it replaces.

import type { Repository } from "#base/restic-repository.ts";
import { ask, interrupted, isPassing, openUntil } from "#control-plane/nodes/dispatcher/ask-node.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import { activityOf, waitingFor } from "#control-plane/volumes/activity.ts";
import { teamOf } from "#control-plane/volumes/admission.ts";
import { awaitTurn, LONGEST_DELAY_MS } from "#control-plane/volumes/await-turn.ts";
import { servicesWith } from "#control-plane/volumes/copies.ts";
import { delayOf, withWait } from "#control-plane/volumes/hold.ts";
import { type Job, type JobContext, until, write } from "#control-plane/volumes/job.ts";
import { AgentRestoreRequest } from "#proto/gen/dispatcher.ts";
import { RestorePhase, type VolumeRestore } from "#proto/gen/types.ts";
import { isRestoreOver, isUnfinished } from "#proto/model/backup.ts";
import { isLost, isReady } from "#proto/model/node.ts";
import {
  afterFailure,
  fetchingAgain,
  isSwitching,
  restoreHold,
  stopUsers,
  switchToRestored,
  usersOfReplaced,
  withoutReplaced,
} from "./phases.ts";

const STOP_MS = 600_000;

/** Throws if the restore has ended meanwhile. */
const currentOf = (tx: ReadTx, { id, nodeId }: VolumeRestore): VolumeRestore => {
  const restore = tx.get("restore", id);
  if (restore?.nodeId !== nodeId || isRestoreOver(restore)) throw interrupted();
  return restore;
};

const change = (tx: Tx, restore: VolumeRestore, next: (restore: VolumeRestore) => VolumeRestore): void =>
  tx.put("restore", next(currentOf(tx, restore)));

/** The node keeps the downloaded files meanwhile. */
const stopInTurn = async (context: JobContext, restore: VolumeRestore): Promise<void> => {
  const { replicated, clock } = context;
  const endsAt = clock.monotonic() + LONGEST_DELAY_MS;
  const tryToStop = (tx: Tx, ctx: WriteContext): boolean => {
    const before = currentOf(tx, restore);
    const after = stopUsers(tx, ctx, before);
    if (after === before) return false;
    tx.put("restore", after);
    return true;
  };
  while (!(await write(context, tryToStop)))
    await awaitTurn(context, {
      isUrgent: true,
      limitMs: endsAt - clock.monotonic(),
      delay: () => delayOf(replicated.state, clock.now(), restoreHold(replicated.state, restore)),
      record: (delay) => write(context, (tx) => change(tx, restore, (now) => withWait(now, delay))),
    });
};

const fetchAndSwitch = async (context: JobContext, restore: VolumeRestore, repository: Repository): Promise<void> => {
  const { replicated, broker, signal } = context;
  const { state } = replicated;
  const { id: restoreId, nodeId, replacedNodeIds } = restore;
  const keptAs = replacedNodeIds.includes(nodeId) ? restore.keptAs : "";
  const value = AgentRestoreRequest.fromPartial({
    ...restore,
    restoreId,
    keptAs,
    reportsSteps: true,
    repository,
  });
  const stream = await openUntil(broker, nodeId, { $case: "restore", value }, signal);
  const haveStopped = (): boolean =>
    usersOfReplaced(state, restore).every((task) => isLost(state.get("node", task.nodeId)));
  for await (const { frame } of stream.frames) {
    if (frame?.$case === "done") return write(context, (tx) => change(tx, restore, (now) => switchToRestored(tx, now)));
    if (frame?.$case === "volumeStep") {
      // Only a download has steps, so the interrupted attempt has not switched. The next job downloads while the tasks run.
      if (isSwitching(restore)) return write(context, (tx) => change(tx, restore, fetchingAgain));
      context.report(activityOf(frame.value));
      continue;
    }
    context.stepAside();
    await stopInTurn(context, restore);
    context.report(waitingFor("its tasks to stop"));
    await until(context, haveStopped, STOP_MS, "its tasks have not stopped");
    await stream.send({ frame: { $case: "proceed", value: true } });
  }
  throw interrupted();
};

const setAside = async (context: JobContext, restore: VolumeRestore, nodeId: string): Promise<void> => {
  const { id: restoreId, volume, keptAs } = restore;
  const value = AgentRestoreRequest.fromPartial({ restoreId, volume, keptAs });
  await ask(context.broker, nodeId, { $case: "restore", value }, context.signal);
  await write(context, (tx) =>
    change(tx, restore, (now) => withoutReplaced({ ...now, message: "", failure: undefined }, (id) => id === nodeId)),
  );
};

const keyOf = ({ id, nodeId }: VolumeRestore): string => `restore ${id} ${nodeId}`;

/** Only a restore whose job runs can wait for its turn. A new leader begins with the download. */
export const forgetWaits = (tx: Tx, runningKeys: ReadonlySet<string>): void => {
  for (const restore of [...tx.all("restore")])
    if (restore.budgetWait !== undefined && !runningKeys.has(keyOf(restore)))
      tx.put("restore", { ...restore, budgetWait: undefined });
};

export const restoreJobs = (state: ReadTx): Job[] =>
  [...state.all("restore")].flatMap((restore): Job[] => {
    const { id, phase, nodeId, failure } = restore;
    if (phase === RestorePhase.RESTORE_WAITING || isRestoreOver(restore)) return [];
    const common: Pick<Job, "at" | "fail"> = {
      at: failure?.retryAt ?? 0,
      fail: (tx, now, error) =>
        change(tx, restore, (known) => afterFailure(known, now, error.message, isPassing(error))),
    };
    if (isUnfinished(restore)) {
      const run = (context: JobContext): Promise<void> =>
        context.access.use(nodeId, (repository) => fetchAndSwitch(context, restore, repository));
      const queue = { name: `restore on ${nodeId}`, team: teamOf(servicesWith(state, restore)[0], restore.volume) };
      const job: Job = { ...common, key: keyOf(restore), subject: { table: "restore", id }, locks: [], run };
      // Stopped tasks must not wait for the downloads of others.
      return [isSwitching(restore) ? job : { ...job, queue }];
    }
    return restore.replacedNodeIds
      .filter((each) => isReady(state.get("node", each)))
      .map((each) => ({
        ...common,
        key: `rename ${id} ${each}`,
        locks: [],
        needsNoRepository: true,
        run: (context) => setAside(context, restore, each),
      }));
  });
