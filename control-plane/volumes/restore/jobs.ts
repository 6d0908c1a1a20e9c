// The jobs that let a node restore a volume, and let others rename the copies that it replaces.

import { ask, interrupted, isPassing, openUntil } from "#control-plane/nodes/dispatcher/ask-node.ts";
import { repositoryOf } from "#control-plane/operations/backup-settings.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import { type Job, type JobContext, until, write } from "#control-plane/volumes/job.ts";
import { AgentRestoreRequest } from "#proto/gen/dispatcher.ts";
import { RestorePhase, type VolumeRestore } from "#proto/gen/types.ts";
import { isRestoreOver, isUnfinished } from "#proto/model/backup.ts";
import { isLost, isReady } from "#proto/model/node.ts";
import { afterFailure, stopUsers, switchToRestored, usersOfReplaced, withoutReplaced } from "./phases.ts";

const STOP_MS = 600_000;

/** Throws if the restore has ended meanwhile. */
const change = (tx: Tx, { id, nodeId }: VolumeRestore, next: (restore: VolumeRestore) => VolumeRestore): void => {
  const restore = tx.get("restore", id);
  if (restore?.nodeId !== nodeId || isRestoreOver(restore)) throw interrupted();
  tx.put("restore", next(restore));
};

const fetchAndSwitch = async (context: JobContext, restore: VolumeRestore): Promise<void> => {
  const { replicated, broker, signal } = context;
  const { state } = replicated;
  const { id: restoreId, nodeId, replacedNodeIds } = restore;
  const keptAs = replacedNodeIds.includes(nodeId) ? restore.keptAs : "";
  const value = AgentRestoreRequest.fromPartial({ ...restore, restoreId, keptAs, repository: repositoryOf(state) });
  const stream = await openUntil(broker, nodeId, { $case: "restore", value }, signal);
  const haveStopped = (): boolean =>
    usersOfReplaced(state, restore).every((task) => isLost(state.get("node", task.nodeId)));
  for await (const { frame } of stream.frames) {
    if (frame?.$case === "done") return write(context, (tx) => change(tx, restore, (now) => switchToRestored(tx, now)));
    await write(context, (tx, ctx) => change(tx, restore, (now) => stopUsers(tx, ctx, now)));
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
      const run = (context: JobContext): Promise<void> => fetchAndSwitch(context, restore);
      return [{ ...common, key: `restore ${id} ${nodeId}`, locks: [`restore on ${nodeId}`], run }];
    }
    return restore.replacedNodeIds
      .filter((each) => isReady(state.get("node", each)))
      .map((each) => ({
        ...common,
        key: `rename ${id} ${each}`,
        locks: [],
        run: (context) => setAside(context, restore, each),
      }));
  });
