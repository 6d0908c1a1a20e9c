// Connects the cluster state with the replicated log. Writers propose commands with `write`; committed commands are
// applied to the state here.

import type { Clock } from "#base/clock.ts";
import { fieldError, TswarmError } from "#base/errors.ts";
import { KeyedMutex } from "#base/flow-control/mutex.ts";
import { createHistogram, type HistogramCounts } from "#base/histogram.ts";
import { newId } from "#base/ids.ts";
import { type Logger, silentLogger } from "#base/log.ts";
import type { Random } from "#base/random.ts";
import type { Steps } from "#base/steps.ts";
import { watchPredecessors } from "#control-plane/allocator/predecessors.ts";
import { requireVersions } from "#control-plane/operations/cluster/cluster-version.ts";
import { decodeCommand, encodeCommand } from "#control-plane/state/codec.ts";
import type { ApplyResult, State, Tx, WriteContext } from "#control-plane/state/types.ts";
import { bundlesOf } from "#control-plane/store/bundles.ts";
import { createEventLog, type EventLog } from "#control-plane/store/events/event-log.ts";
import { MAX_PROPOSAL_BYTES } from "#control-plane/store/log/limits.ts";
import type { Committed, ReplicatedLog, StateMachine } from "#control-plane/store/log/log.ts";
import { createReceipts, receiptOf } from "#control-plane/store/receipts.ts";
import { MOST_CHANGES, splitChanges } from "#control-plane/store/split-changes.ts";
import type { Event } from "#proto/gen/control.ts";
import type { Change, Command } from "#proto/gen/store.ts";
import type { Author } from "#proto/gen/user.ts";

/**
 * Attempts per write, before it runs alone. Conflicts with concurrent writers are rare, and each attempt sees the changes
 * that the last one met.
 */
const MAX_TRIES = 8;

/** The log index of a command, and whether it was applied or conflicted with another change. */
export type Outcome = { readonly index: number; readonly result: ApplyResult };
type Refusal = Extract<ApplyResult, { readonly ok: false }>;

export type WriteOptions = {
  readonly alone?: boolean;
  /** Only returns what the operation would do, and writes nothing. */
  readonly isPlan?: boolean;
  /**
   * Allows several commands if the changes are too large for one. If a later one fails, the earlier ones remain, so this
   * is only for operations that can be repeated.
   */
  readonly isDivisible?: boolean;
  /** Who has asked for it. */
  readonly user?: string;
  readonly author?: Author | undefined;
  /** Events that follow from no change. They are written even if the operation changes nothing. */
  readonly events?: readonly Event[];
  /** Of all writes with this id, only one takes effect. The others resolve with its value, which must be plain data. */
  readonly requestId?: string | undefined;
};

/** For work that must precede or follow a command. `commit` proposes it, and resolves with its index. */
export type CommitHook = (command: Command, commit: () => Promise<number>) => Promise<number>;

export type ReplicatedState = {
  readonly state: State;
  /** What happened recently, for users. */
  readonly events: EventLog;
  readonly machine: StateMachine;
  /**
   * Connects the log, which must have been opened with `machine`. Until then, writes and barriers reject with
   * `unavailable`.
   */
  attach(log: ReplicatedLog, aroundCommit?: CommitHook): void;
  readonly context: () => WriteContext;
  /** The time from the proposal of a command until it is applied here, in seconds. */
  readonly commitTimes: () => HistogramCounts;
  /**
   * Resolves when `state` contains everything that was committed before the call. Rejects as ReplicatedLog.readBarrier
   * does.
   */
  barrier(): Promise<void>;
  /**
   * Proposes one command. Resolves when it was applied here, even if it failed because of a conflict (`result`).
   * Rejects as ReplicatedLog.propose does.
   */
  propose(command: Command): Promise<Outcome>;
  /** Resolves when no operation runs alone (see `write`). Must be awaited before each call of `propose`. */
  notAlone(): Promise<void>;
  /**
   * Runs `operation` on a transaction over the newest state and commits its writes. Resolves with its result and the
   * log index. The operation can throw to refuse the request; nothing is written then.
   *
   * This is optimistic concurrency control. If another writer changed the same objects in the meantime, the operation
   * runs again, and in the end alone. Conflicts are detected for written objects only. An operation that relies on objects
   * which it only reads must run `alone`, that is without concurrent writes. An example is the removal of an object that
   * others may start to refer to.
   */
  write<T>(operation: (tx: Tx, context: WriteContext) => T, how?: WriteOptions): Promise<{ value: T; index: number }>;
  /**
   * Like `write`, for an operation on many objects, which would block the manager for too long. Each step runs in a turn
   * of the event loop of its own. It always runs alone, so the state stays the same between the steps.
   */
  writeInSteps<T>(
    operation: (tx: Tx, context: WriteContext) => Steps<T>,
    how?: Omit<WriteOptions, "alone">,
  ): Promise<{ value: T; index: number }>;
};

/** Wraps `state`. The log is connected later with `attach`. */
export const createReplicatedState = (
  state: State,
  clock: Clock,
  random: Random,
  logger: Logger = silentLogger,
): ReplicatedState => {
  const events = createEventLog(state, logger);
  const receipts = createReceipts(state, clock);
  /** The writes in progress that have a request id. */
  const attempts = new KeyedMutex();
  let log: ReplicatedLog | undefined;
  let aroundCommit: CommitHook = (_, commit) => commit();
  // Results of the commands that were proposed here, from when they are applied until `propose` resolves.
  const awaited = new Map<string, ApplyResult | undefined>();
  /**
   * The commands of log entries that were proposed here, by their data. They need not be decoded, and objects that a
   * command contains several times, such as the spec of a service's tasks, stay one object in memory.
   */
  const own = new WeakMap<Uint8Array, Command>();
  const inFlight = new Set<Promise<Outcome>>();
  const commitTimes = createHistogram();
  /** Set while an operation runs alone. Resolves when it is done. */
  let gate: Promise<void> | undefined;
  const lastAddresses = new Map<string, string>();
  const predecessorOf = watchPredecessors(state);
  const context = (): WriteContext => ({ now: clock.now(), newId: () => newId(random), lastAddresses, predecessorOf });

  const machine: StateMachine = {
    apply(entries: readonly Extract<Committed, { kind: "entry" }>[]) {
      for (const { index, data } of entries) {
        const command = own.get(data) ?? decodeCommand(index, data);
        // The log keeps the data for a while, but not the objects.
        own.delete(data);
        const result = state.apply(index, command);
        if (result.ok) receipts.add(index, command);
        if (awaited.has(command.id)) awaited.set(command.id, result);
      }
    },
    async restore(snapshot) {
      const restoring = state.beginRestore(snapshot.index);
      for await (const chunk of snapshot.chunks) restoring.add(chunk);
      restoring.finish();
    },
    snapshot: () => state.snapshot(events.record()),
  };

  const opened = (): ReplicatedLog => {
    if (log) return log;
    throw new TswarmError("unavailable", "the manager is starting. Try again in a moment.");
  };

  const propose = (command: Command): Promise<Outcome> => {
    const outcome = proposed(command);
    inFlight.add(outcome);
    const over = () => inFlight.delete(outcome);
    outcome.then(over, over);
    return outcome;
  };

  const proposed = async (command: Command): Promise<Outcome> => {
    const target = opened();
    awaited.set(command.id, undefined);
    const began = clock.monotonic();
    try {
      let data = encodeCommand(command);
      if (data.length > MAX_PROPOSAL_BYTES && command.receipt) data = encodeCommand({ ...command, receipt: undefined });
      own.set(data, command);
      const index = await aroundCommit(command, () => target.propose(data));
      commitTimes.add((clock.monotonic() - began) / 1_000);
      // If a snapshot replaced the entry before it was applied here, the state contains its effect but the result is
      // unknown.
      return { index, result: awaited.get(command.id) ?? { ok: true } };
    } finally {
      awaited.delete(command.id);
    }
  };

  const commandOf = (changes: Change[], { now, newId: id }: WriteContext, how: WriteOptions): Command => ({
    id: id(),
    time: now,
    changes,
    ...(how.events && { reported: { events: [...how.events] } }),
    ...(how.user && { user: how.user }),
    ...(how.author && { author: how.author }),
  });

  /** Proposes commands one after the other, until one is refused. */
  const proposeAll = async (
    commands: readonly Command[],
  ): Promise<{ readonly index: number; readonly refusal?: Refusal }> => {
    let last = 0;
    for (const command of commands) {
      const { index, result } = await propose(command);
      if (!result.ok) return { index, refusal: result };
      last = index;
    }
    return { index: last };
  };

  const barrier = async (): Promise<void> => opened().readBarrier();

  /**
   * Blocks other writers until the returned function is called. Waits for the entries of former leaders and for the
   * writes in progress.
   */
  const closeGate = async (): Promise<() => void> => {
    while (gate) await gate;
    const { promise, resolve } = Promise.withResolvers<void>();
    gate = promise;
    const open = () => {
      gate = undefined;
      resolve();
    };
    try {
      await barrier();
      while (inFlight.size > 0) await Promise.allSettled(inFlight);
    } catch (error) {
      open();
      throw error;
    }
    return open;
  };

  const tryToWrite = async <T>(
    operation: (tx: Tx, context: WriteContext) => T | Promise<T>,
    how: WriteOptions,
  ): Promise<{ value: T; index: number }> => {
    const { alone: mayPass = false, isPlan = false, isDivisible = false, requestId } = how;
    for (let tries = 0; ; tries++) {
      while (gate && !mayPass) await gate;
      const earlier = requestId === undefined ? undefined : receipts.find<T>(requestId);
      if (earlier !== undefined) return earlier;
      const tx = state.begin();
      const ctx = context();
      const result = operation(tx, ctx);
      const value = result instanceof Promise ? await result : result;
      requireVersions(tx, state);
      const changes = isPlan ? [] : tx.changes();
      if (changes.length === 0 && how.events === undefined) return { value, index: state.index };
      const parts = isDivisible ? splitChanges(changes, MOST_CHANGES, (all) => bundlesOf(all, state)) : [changes];
      const commands = parts.map((part) => commandOf(part, ctx, how));
      if (requestId !== undefined) commands.push({ ...commands.pop()!, id: requestId, receipt: receiptOf(value) });
      const { index, refusal } = await proposeAll(commands);
      if (refusal === undefined) return { value, index };
      if (tries + 1 < MAX_TRIES) continue;
      if (!mayPass) return writeAlone(operation, how);
      throw fieldError(
        "conflict",
        `${refusal.table} ${refusal.id}`,
        refusal.reason,
        "Other requests are changing it at the same time. Try again",
      );
    }
  };

  const finishInTurns = async <T>(steps: Steps<T>): Promise<T> => {
    const { index } = state;
    for (let step = steps.next(); ; step = steps.next()) {
      if (step.done) return step.value;
      await new Promise<void>((resolve) => void clock.after(0, resolve));
      if (state.index !== index)
        throw new TswarmError("not_leader", "another manager became the leader during the request. Try again.");
    }
  };

  const writeAlone = async <T>(
    operation: (tx: Tx, context: WriteContext) => T | Promise<T>,
    how: WriteOptions,
  ): Promise<{ value: T; index: number }> => {
    const openGate = await closeGate();
    try {
      return await tryToWrite(operation, { ...how, alone: true });
    } finally {
      openGate();
    }
  };

  /** Lets a repeated request wait for its earlier attempt, which may still be committed. */
  const oneAtATime = <T>({ requestId }: WriteOptions, write: () => Promise<T>): Promise<T> =>
    requestId === undefined ? write() : attempts.run(requestId, write);

  return {
    state,
    events,
    machine,
    context,
    commitTimes: commitTimes.counts,
    propose,
    barrier,
    async notAlone() {
      while (gate) await gate;
    },
    attach(attached, hook = aroundCommit) {
      aroundCommit = hook;
      log = attached;
    },
    write: (operation, how = {}) =>
      oneAtATime(how, () => (how.alone ? writeAlone(operation, how) : tryToWrite(operation, how))),
    writeInSteps: (operation, how = {}) =>
      oneAtATime(how, () => writeAlone((tx, ctx) => finishInTurns(operation(tx, ctx)), how)),
  };
};
