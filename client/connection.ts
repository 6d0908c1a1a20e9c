// What the code in this folder needs of a client: the managers' services, and the time.
import type { TswarmError } from "#base/errors.ts";
import { after } from "#base/node/timer.ts";
import { sleepWith } from "#base/sleep.ts";
import type { ControlDefinition } from "#proto/gen/control.ts";
import type { RpcClient } from "#proto/rpc/client.ts";

export type Control = RpcClient<ControlDefinition>;

export type RetryPolicy = {
  /** Milliseconds since an arbitrary start, for durations. */
  monotonic(): number;
  /** Resolves after `ms`, or as soon as `signal` is aborted. */
  sleep(ms: number, signal?: AbortSignal): Promise<void>;
  /** How long failures may last without a response in between. Default: 30 s. */
  readonly retryMs?: number;
  /** Selects the failures that are retried. Default: all retryable ones. */
  readonly isTransient?: (error: TswarmError) => boolean;
};

export type Connection = RetryPolicy & {
  control(): Promise<Control>;
  /** Milliseconds since the epoch, by the clock of the cluster. */
  now(): number;
};

export const realTime = { now: Date.now, monotonic: () => performance.now(), sleep: sleepWith({ after }) };

export const connectionTo = (control: Control, retryMs: number): Connection => ({
  ...realTime,
  retryMs,
  control: async () => control,
});
