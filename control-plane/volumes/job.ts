// A piece of the leader's work with volumes or the repository, see runner.ts.

import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import { sleepWith } from "#base/sleep.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import type { Prefetch } from "#control-plane/nodes/dispatcher/prefetch.ts";
import type { Tx, WriteContext } from "#control-plane/state/types.ts";
import type { ReplicatedLog } from "#control-plane/store/log/log.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { Activity, Subject } from "./activity.ts";
import type { NodeAccess } from "./node-access.ts";

export type RunnerOptions = {
  readonly replicated: ReplicatedState;
  readonly broker: Pick<Broker, "open">;
  readonly access: NodeAccess;
  readonly prefetch: Pick<Prefetch, "fetch">;
  readonly log: Pick<ReplicatedLog, "status" | "health">;
  readonly clock: Clock;
  readonly logger: Logger;
};

export type JobContext = RunnerOptions & {
  readonly signal: AbortSignal;
  /** Shows in the record of the job's subject what it does now. */
  report(activity: Activity | undefined): void;
  /** Leaves its place in the queue and the repository to other jobs, while it waits for a user's program. It keeps its locks. */
  stepAside(): void;
  /** Resolves when it has both again. */
  resume(): Promise<void>;
};

export type Job = {
  /** A job is aborted when the state no longer has one with this key. */
  readonly key: string;
  /** ms; it does not begin earlier */
  readonly at: number;
  /** Jobs with a lock in common run one after the other. "all": no other job uses the repository meanwhile. */
  readonly locks: readonly string[] | "all";
  /** Few jobs of a queue work at once, and only one of each team. */
  readonly queue?: { readonly name: string; readonly team: string };
  readonly needsNoRepository?: boolean;
  /** Why it must not begin yet. If it has begun, it goes on. */
  readonly postponed?: string | undefined;
  /** It is repeated with these pauses until it is aborted. */
  readonly backoff?: { readonly firstMs: number; readonly longestMs: number };
  readonly subject?: Subject;
  /** Asked after each change of its subject. True aborts it before it can write again. */
  isOutdated?(): boolean;
  /** It only waits for its turn. It begins when its locks are free, but does not take them. */
  readonly isIdle?: boolean;
  /** It is urgent: backups leave it a turn, unless it waits for a job that has worked for this time. */
  readonly patienceMs?: number | undefined;
  run(context: JobContext): Promise<void>;
  /** Records why `run` has failed. */
  fail(tx: Tx, now: number, error: TswarmError): void;
};

/** Runs alone, and only while the job is wanted. */
export const write = async <T>(
  { replicated, signal }: JobContext,
  operation: (tx: Tx, ctx: WriteContext) => T,
): Promise<T> => {
  const checked = (tx: Tx, ctx: WriteContext): T => {
    signal.throwIfAborted();
    return operation(tx, ctx);
  };
  return (await replicated.write(checked, { alone: true })).value;
};

/** Resolves when the state meets the condition. Throws `unavailable` with `problem` after `ms`. */
export const until = async (
  { replicated, clock, signal }: JobContext,
  isMet: () => boolean,
  ms: number,
  problem: string,
): Promise<void> => {
  if (isMet()) return;
  const met = new AbortController();
  const unwatch = replicated.state.watch(() => isMet() && met.abort());
  await sleepWith(clock)(ms, AbortSignal.any([signal, met.signal])).finally(unwatch);
  signal.throwIfAborted();
  if (!met.signal.aborted) throw new TswarmError("unavailable", problem);
};
