// The leader component that carries out the moves of volumes (docs/design/volume-moves.md). Each phase of a move has one
// worker. It keeps nothing that another leader would need, and is aborted when the phase changes.

import { createBackoff } from "#base/backoff.ts";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import { sameData } from "#base/same-data.ts";
import { sleepWith } from "#base/sleep.ts";
import { ask, isPassing } from "#control-plane/nodes/dispatcher/ask-node.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import type { Prefetch } from "#control-plane/nodes/dispatcher/prefetch.ts";
import { hasImages } from "#control-plane/scheduler/filters.ts";
import type { StateEvent, Tx, WriteContext } from "#control-plane/state/types.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import { awaitTurn } from "#control-plane/volumes/await-turn.ts";
import { followersOf, usersOf } from "#control-plane/volumes/users.ts";
import { MovePhase, type VolumeMove } from "#proto/gen/types.ts";
import { isReady } from "#proto/model/node.ts";
import { usedImages } from "#proto/model/used-images.ts";
import { isOver } from "#proto/model/volume-move.ts";
import { afterFailure, afterLoss, delayed, moveDelay, stableAt, stopTasks, switchCopies } from "./phases.ts";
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

type Options = {
  readonly replicated: ReplicatedState;
  readonly dispatcher: { readonly broker: Pick<Broker, "open">; readonly prefetch: Pick<Prefetch, "fetch"> };
  readonly clock: Clock;
  readonly logger: Logger;
};

/** `move` is as it was when the phase began. */
type Worker = Options & { readonly move: VolumeMove; readonly signal: AbortSignal };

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

/** Resolves after `ms`, or after the next change of the move's nodes or of a task that concerns it. */
const nextChange = async ({ replicated, clock, move, signal }: Worker, ms: number): Promise<void> => {
  const changed = new AbortController();
  const nodes = [move.fromNodeId, move.toNodeId];
  const matters = ({ table, object }: StateEvent): boolean =>
    table === "task"
      ? nodes.includes(object.nodeId) || move.slots.some(({ serviceId }) => serviceId === object.serviceId)
      : table === "node" && nodes.includes(object.id);
  const unwatch = replicated.state.watch(({ events }) => events.some(matters) && changed.abort());
  await sleepWith(clock)(ms, AbortSignal.any([signal, changed.signal])).finally(unwatch);
  signal.throwIfAborted();
};

/** One pass over all volumes. Returns why files are missing, or "". */
const copyAll = async (worker: Worker, isLast: boolean, onBytes?: () => void): Promise<string> => {
  const { replicated, dispatcher, clock, move, signal, logger } = worker;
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
  for (const volume of move.volumes) {
    const host = isRelayed ? "" : (replicated.state.get("node", move.fromNodeId)?.status?.addr ?? "");
    const problem = await copyOnce(dispatcher.broker, move, volume, { isLast, signal, host, onBytes: count, onRelay });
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
  const { replicated, dispatcher, clock, move, signal } = worker;
  const to = replicated.state.get("node", move.toNodeId)!;
  for (const { spec } of followersOf(replicated.state, move).filter(
    (task) => !hasImages(replicated.state, to, task.spec!),
  ))
    for (const image of usedImages(spec!.container!)) await dispatcher.prefetch.fetch(to.id, image, signal);
  const problems: string[] = [];
  for (let isShort = false; !isShort && problems.length < MOST_PASSES; ) {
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
  const { replicated, dispatcher, clock, move } = outer;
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
      await ask(dispatcher.broker, move.toNodeId, moveStep(move, volume, { $case: "adopt", value: true }), signal);
    await ask(dispatcher.broker, move.toNodeId, { $case: "describe", value: {} }, signal);
  } finally {
    cancel();
  }
  await change(outer, (now, tx) => switchCopies(tx, now), true);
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
  const { replicated, dispatcher, move, signal } = worker;
  const nodeId = isOriginal ? move.fromNodeId : move.toNodeId;
  if (replicated.state.get("node", nodeId) !== undefined) {
    for (const volume of move.volumes) {
      const request = isOriginal
        ? ({ $case: "volumes", value: { request: { $case: "remove", value: { name: volume, node: "" } } } } as const)
        : moveStep(move, volume, { $case: "discard", value: true });
      await ask(dispatcher.broker, nodeId, request, signal).catch((error) => {
        if (TswarmError.from(error).code !== "not_found") throw error;
      });
    }
    await ask(dispatcher.broker, nodeId, { $case: "describe", value: {} }, signal);
  }
  await change(worker, (now) =>
    isOriginal ? { ...now, phase: MovePhase.MOVE_DONE, message: "" } : { ...now, phase: MovePhase.MOVE_FAILED },
  );
};

const forget = async ({ replicated, clock, move, signal }: Worker): Promise<void> => {
  await sleepWith(clock)(Math.min((move.meta?.updatedAt ?? 0) + KEEP_MS - clock.now(), KEEP_MS), signal);
  if (!signal.aborted) await replicated.write((tx) => tx.delete("move", move.id));
};

const workOnce = async (worker: Worker): Promise<void> => {
  const { replicated, move } = worker;
  if (isOver(move)) return forget(worker);
  if (afterLoss(replicated.state, move)) return change(worker, (now, tx) => afterLoss(tx, now) ?? now);
  // A new leader continues the wait.
  if (replicated.state.get("move", move.id)?.budgetWait) return awaitMoveTurn(worker);
  if (move.phase === MovePhase.MOVE_COPYING) return copyWhileRunning(worker);
  if (move.phase === MovePhase.MOVE_STOPPING) return copyTheRest(worker);
  if (move.phase === MovePhase.MOVE_STARTING) return awaitStable(worker);
  return removeCopy(worker, move.phase === MovePhase.MOVE_CLEANING);
};

/** Never rejects. */
const work = async (worker: Worker): Promise<void> => {
  const { clock, logger, move, signal } = worker;
  const backoff = createBackoff(RETRY);
  while (!signal.aborted) {
    try {
      await workOnce(worker);
    } catch (thrown) {
      if (signal.aborted) return;
      const error = TswarmError.from(thrown);
      logger.warn("a step of a volume move has failed", { volumes: move.volumes, error });
      if (!isOver(move))
        await change(worker, (now) => afterFailure(now, error.message, isPassing(error))).catch((failure) =>
          logger.warn("failed to record the failure of a volume move, retrying", { error: failure }),
        );
    }
    await sleepWith(clock)(backoff.next(), signal);
  }
};

/** `start` and `stop` must be called when this manager gains and loses the leadership. */
export const followVolumeMoves = (options: Options): { start(): void; stop(): void } => {
  const { state } = options.replicated;
  const workers = new Map<string, AbortController>();
  let unwatch: (() => void) | undefined;
  const restart = (id: string): void => {
    workers.get(id)?.abort();
    workers.delete(id);
    const move = state.get("move", id);
    if (move === undefined) return;
    const controller = new AbortController();
    workers.set(id, controller);
    // Not while the state announces a change.
    options.clock.after(0, () => void work({ ...options, move, signal: controller.signal }));
  };
  return {
    start() {
      unwatch = state.watch(({ events }) => {
        for (const { table, action, object, previous } of events)
          if (table === "move" && (action === "remove" || object.phase !== previous?.phase)) restart(object.id);
      });
      for (const { id } of state.all("move")) restart(id);
    },
    stop() {
      unwatch?.();
      for (const worker of workers.values()) worker.abort();
      workers.clear();
    },
  };
};
