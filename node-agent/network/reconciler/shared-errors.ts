// Finds out whether the networking that all tasks share can't be set up, so that no task can be connected.
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import { sleepWith } from "#base/sleep.ts";
import type { ApplyError } from "#net/exec/reconciler.ts";

const RETRY_MS = 250;

export type SharedErrorsOptions = {
  readonly clock: Clock;
  readonly apply: () => Promise<unknown>;
  /** Whether the task is part of the desired state. */
  readonly hasTask: (taskId: string) => boolean;
};

export const createSharedErrors = ({ clock, apply, hasTask }: SharedErrorsOptions) => {
  const sleep = sleepWith(clock);
  /** Tasks that have never been connected. One of them may be the cause, which then goes with it. */
  const suspects = new Set<string>();
  let failure: ApplyError | undefined;
  const hasSuspects = (): boolean => {
    for (const taskId of suspects) if (!hasTask(taskId)) suspects.delete(taskId);
    return suspects.size > 0;
  };
  const record = (errors: readonly ApplyError[]): void => {
    failure = errors.find(({ namespace, link }) => namespace === "" && link === "");
  };
  return {
    /** Must be called with the errors of each apply. */
    record,
    /** Records the errors of an apply, and passes its report on. */
    async observe<T extends { readonly errors: readonly ApplyError[] }>(applying: Promise<T>): Promise<T> {
      const report = await applying;
      record(report.errors);
      return report;
    },
    /** Call it before a task is connected, and the result when that has succeeded. */
    connecting(taskId: string): () => void {
      suspects.add(taskId);
      return () => suspects.delete(taskId);
    },
    /** Rejects if such errors remain after another apply. Applies nothing if the last one had none. */
    async check(): Promise<void> {
      hasSuspects();
      while (failure !== undefined) {
        if (hasSuspects()) {
          await sleep(RETRY_MS);
          continue;
        }
        await apply();
        if (failure !== undefined && !hasSuspects())
          throw new TswarmError("unavailable", `${failure.reason} (${failure.object})`);
      }
    },
  };
};
