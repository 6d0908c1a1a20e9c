// The jobs that carry out the moves of volumes (docs/design/volume-moves.md), one for each phase.

import { TswarmError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { sleepWith } from "#base/sleep.ts";
import { ask, isPassing } from "#control-plane/nodes/dispatcher/ask-node.ts";
import { hasImages } from "#control-plane/scheduler/filters.ts";
import { hasAllVolumes } from "#control-plane/scheduler/moving-volumes.ts";
import type { ReadTx, StateEvent, Tx, WriteContext } from "#control-plane/state/types.ts";
import { activityOf } from "#control-plane/volumes/activity.ts";
import { awaitTurn } from "#control-plane/volumes/await-turn.ts";
import type { Job, JobContext } from "#control-plane/volumes/job.ts";
import { isOriginalNeeded, offerOriginal } from "#control-plane/volumes/shared-stop.ts";
import { followersOf, usersOf } from "#control-plane/volumes/users.ts";
import type { VolumeStep } from "#proto/gen/dispatcher.ts";
import { MovePhase, type VolumeMove } from "#proto/gen/types.ts";
import { isReady } from "#proto/model/node.ts";
import { addressBetween } from "#proto/model/tunnel.ts";
import { usedImages } from "#proto/model/used-images.ts";
import { hasSwitched, isOver } from "#proto/model/volume-move.ts";
import { toSpareNode } from "./begin.ts";
import {
  afterFailure,
  afterLoss,
  afterRefusal,
  COPY_IS_MISSING,
  delayed,
  endAfterLoss,
  moveDelay,
  stableAt,
  stopTasks,
  switchCopies,
} from "./phases.ts";
import { copyOnce, moveStep } from "./relay.ts";

/** The tasks are stopped after a pass that was this short, because the last one will not take longer. */
const SHORT_PASS_MS = 2_000;
const MOST_PASSES = 3;
const PROGRESS_MS = 1_000;
/** The tasks are down meanwhile, so a last pass without any sign of life is given up. Flushing the copy sends none. */
const STALL_MS = 300_000;
const RETRY = { firstMs: 500, longestMs: 30_000 };
/** So that a client that has lost its connection still learns the result. */
const KEEP_MS = 3_600_000;
const REPORT_VOLUMES = { $case: "describe", value: { onlyVolumes: true } } as const;

/** `move` is as it was when the phase began. */
type Worker = JobContext & { readonly move: VolumeMove };

/** Writes the move, unless its phase has changed. */
const change = async (
  { replicated, move: { id, phase }, signal }: Worker,
  next: (move: VolumeMove, tx: Tx, ctx: WriteContext) => VolumeMove,
  alone = false,
): Promise<void> => {
  const write = (tx: Tx, ctx: WriteContext): void => {
    const before = tx.get("move", id);
    if (before?.phase !== phase || signal.aborted) return;
    const after = next(before, tx, ctx);
    if (!sameData(before, after)) tx.put("move", after);
  };
  await replicated.write(write, { alone });
};

/** Resolves after `ms`, or after the next change of the move's nodes or volumes, or of a task that concerns it. */
const nextChange = async ({ replicated, clock, move, signal }: Worker, ms: number): Promise<void> => {
  const changed = new AbortController();
  const nodes = [move.fromNodeId, move.toNodeId];
  const matters = ({ table, object }: StateEvent): boolean => {
    if (table === "node") return nodes.includes(object.id);
    if (table === "volume") return move.volumes.includes(object.name);
    if (table !== "task") return false;
    return nodes.includes(object.nodeId) || move.slots.some(({ serviceId }) => serviceId === object.serviceId);
  };
  const unwatch = replicated.state.watch(({ events }) => events.some(matters) && changed.abort());
  await sleepWith(clock)(ms, AbortSignal.any([signal, changed.signal])).finally(unwatch);
  signal.throwIfAborted();
};

/** One pass over all volumes. Returns why files are missing, or "". */
const copyAll = async (worker: Worker, isLast: boolean, onBytes?: () => void): Promise<string> => {
  const { replicated, broker, clock, move, signal, logger } = worker;
  // Each attempt to connect may take seconds, also while the tasks are stopped.
  let isRelayed = replicated.state.get("move", move.id)?.isRelayed ?? false;
  const onRelay = (): void => {
    isRelayed = true;
  };
  let [unreported, reportedAt] = [0, clock.monotonic()];
  const report = (): Promise<void> => {
    const bytes = unreported;
    [unreported, reportedAt] = [0, clock.monotonic()];
    return change(worker, (now) => ({ ...now, message: "", isRelayed, sentBytes: now.sentBytes + bytes }));
  };
  const count = (bytes: number): void => {
    onBytes?.();
    unreported += bytes;
    if (clock.monotonic() - reportedAt >= PROGRESS_MS)
      report().catch((error) => logger.debug("failed to record the progress of a move", { error }));
  };
  const onStep = (step: VolumeStep): void => worker.report(activityOf(step));
  for (const volume of move.volumes) {
    const host = isRelayed
      ? ""
      : addressBetween(replicated.state.get("node", move.toNodeId), replicated.state.get("node", move.fromNodeId));
    const problem = await copyOnce(broker, move, volume, { isLast, signal, host, onBytes: count, onRelay, onStep });
    if (problem !== "") return problem;
  }
  await report();
  return "";
};

/** Nothing is copied meanwhile. Further passes follow, so that the last one stays short. */
const awaitMoveTurn = (worker: Worker): Promise<void> => {
  const { replicated, clock, move } = worker;
  return awaitTurn(worker, {
    nodeIds: [move.fromNodeId, move.toNodeId],
    delay: () => moveDelay(replicated.state, clock.now(), move),
    record: (delay) => change(worker, (now) => delayed(now, delay)),
  });
};

const copyWhileRunning = async (worker: Worker): Promise<void> => {
  const { replicated, prefetch, clock, move, signal } = worker;
  const to = replicated.state.get("node", move.toNodeId)!;
  for (const { spec } of followersOf(replicated.state, move).filter(
    (task) => !hasImages(replicated.state, to, task.spec!),
  ))
    for (const image of usedImages(spec!.container!)) await prefetch.fetch(to.id, image, signal);
  const problems: string[] = [];
  for (let isShort = false; !isShort && problems.length < MOST_PASSES;) {
    const began = clock.monotonic();
    problems.push(await copyAll(worker, false));
    isShort = problems.at(-1) === "" && clock.monotonic() - began <= SHORT_PASS_MS;
  }
  // Files that are replaced while they are read can fail a pass. If all passes fail, so would the last one.
  if (!problems.includes("")) throw new TswarmError("internal", problems.at(-1)!);
  await change(worker, (now, tx, ctx) => stopTasks(tx, ctx, now), true);
  if (!signal.aborted && moveDelay(replicated.state, clock.now(), move)) await awaitMoveTurn(worker);
};

const copyTheRest = async (outer: Worker): Promise<void> => {
  const { replicated, broker, clock, move } = outer;
  const { state } = replicated;
  while (usersOf(state, move).length > 0) {
    if (![move.fromNodeId, move.toNodeId].every((id) => isReady(state.get("node", id))))
      throw new TswarmError("unavailable", "one of the nodes is not ready");
    await nextChange(outer, RETRY.longestMs);
  }
  const stalled = new AbortController();
  const signal = AbortSignal.any([outer.signal, stalled.signal]);
  let cancel = (): void => {};
  const restartLimit = (): void => {
    cancel();
    cancel = clock.after(STALL_MS, () => stalled.abort(new TswarmError("unavailable", "the copy has stalled")));
  };
  try {
    restartLimit();
    const problem = await copyAll({ ...outer, signal }, true, restartLimit);
    if (problem !== "") throw new TswarmError("internal", problem);
    for (const volume of move.volumes)
      await ask(broker, move.toNodeId, moveStep(move, volume, { $case: "adopt", value: true }), signal);
    await ask(broker, move.toNodeId, REPORT_VOLUMES, signal);
  } finally {
    cancel();
  }
  const switchAndOffer = (before: VolumeMove, tx: Tx, { now }: WriteContext): VolumeMove => {
    const after = switchCopies(tx, before);
    if (hasSwitched(after)) offerOriginal(tx, now, after);
    return after;
  };
  await change(outer, switchAndOffer, true);
};

const awaitStable = async (worker: Worker): Promise<void> => {
  const { replicated, clock, move } = worker;
  while (afterLoss(replicated.state, move) === undefined) {
    const at = stableAt(replicated.state, move);
    if (typeof at === "number" && at <= clock.now())
      return change(worker, (now) => ({ ...now, phase: MovePhase.MOVE_CLEANING, message: "" }));
    const changed = nextChange(worker, typeof at === "number" ? at - clock.now() : RETRY.longestMs);
    const message = typeof at === "number" ? "" : at.reason;
    await Promise.all([changed, change(worker, (now) => ({ ...now, message }))]);
  }
};

/** The move ends when the managers know that the copy is gone, because it would count again afterwards. */
const removeCopy = async (worker: Worker, isOriginal: boolean): Promise<void> => {
  const { replicated, broker, move, signal } = worker;
  if (isOriginal && !hasAllVolumes(replicated.state, move.toNodeId, move))
    throw new TswarmError("conflict", COPY_IS_MISSING);
  const nodeId = isOriginal ? move.fromNodeId : move.toNodeId;
  if (replicated.state.get("node", nodeId) !== undefined) {
    for (const volume of move.volumes) {
      const request = isOriginal
        ? ({ $case: "volumes", value: { request: { $case: "remove", value: { name: volume, node: "" } } } } as const)
        : moveStep(move, volume, { $case: "discard", value: true });
      await ask(broker, nodeId, request, signal).catch((error) => {
        if (TswarmError.from(error).code !== "not_found") throw error;
      });
    }
    await ask(broker, nodeId, REPORT_VOLUMES, signal);
  }
  await change(
    worker,
    (now, tx) => (isOriginal ? { ...now, phase: MovePhase.MOVE_DONE, message: "" } : toSpareNode(tx, now)),
    true,
  );
};

const workOnce = async (worker: Worker): Promise<void> => {
  const { replicated, move } = worker;
  if (afterLoss(replicated.state, move)) return change(worker, (now, tx) => endAfterLoss(tx, now));
  // A new leader continues the wait.
  if (replicated.state.get("move", move.id)?.budgetWait) return awaitMoveTurn(worker);
  if (move.phase === MovePhase.MOVE_COPYING) return copyWhileRunning(worker);
  if (move.phase === MovePhase.MOVE_STOPPING) return copyTheRest(worker);
  if (move.phase === MovePhase.MOVE_STARTING) return awaitStable(worker);
  return removeCopy(worker, move.phase === MovePhase.MOVE_CLEANING);
};

export const forgetOldMoves = (tx: Tx, now: number): void => {
  for (const { id, meta } of [...tx.all("move")].filter(isOver))
    if (now - (meta?.updatedAt ?? now) > KEEP_MS) tx.delete("move", id);
};

export const moveJobs = (state: ReadTx): Job[] =>
  [...state.all("move")]
    .filter((move) => !isOver(move))
    .map(
      (move): Job => ({
        key: `move ${move.id} ${move.phase}`,
        subject: { table: "move", id: move.id },
        at: 0,
        locks: [],
        needsNoRepository: true,
        backoff: RETRY,
        postponed:
          move.phase === MovePhase.MOVE_CLEANING && isOriginalNeeded(state, move)
            ? "the backup of the original"
            : undefined,
        isOutdated: () => state.get("move", move.id)?.phase !== move.phase,
        run: (context) => workOnce({ ...context, move }),
        fail(tx, _, error) {
          const before = tx.get("move", move.id)!;
          const lacksRoom = error.code === "exhausted" && before.phase === MovePhase.MOVE_COPYING;
          const after = lacksRoom
            ? afterRefusal(tx, before, error.message)
            : afterFailure(before, error.message, isPassing(error));
          if (!sameData(before, after)) tx.put("move", after);
        },
      }),
    );
