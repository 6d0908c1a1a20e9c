// Starts, aborts and repeats the jobs of one leader. It knows nothing of their kinds.

import { addAbortListener } from "node:events";
import { createBackoff } from "#base/backoff.ts";
import { TswarmError } from "#base/errors.ts";
import { sleepWith } from "#base/sleep.ts";
import { type Activity, subjectKey, waitingFor } from "./activity.ts";
import { awaitedBy, awaitedForUrgent } from "./admission.ts";
import type { Job, JobContext, RunnerOptions } from "./job.ts";

const RETRY_MS = 2_000;

type Run = {
  readonly job: Job;
  readonly controller: AbortController;
  workingSince: number | undefined;
  activity?: Activity | undefined;
  /** Present while it wants to work again. */
  onTurn?: (() => void) | undefined;
};

export class RunningJobs {
  readonly #options: RunnerOptions;
  readonly #stopped: AbortSignal;
  readonly #wake: (afterMs: number) => void;
  /** By the key of the job. An aborted job stays until it has ended. */
  readonly #runs = new Map<string, Run>();
  /** Of the jobs that are due and may not work, by `subjectKey`. */
  #waits = new Map<string, Activity>();

  /** @param wake asks for another call of `follow` */
  constructor(options: RunnerOptions, stopped: AbortSignal, wake: (afterMs: number) => void) {
    this.#options = options;
    this.#stopped = stopped;
    this.#wake = wake;
  }

  jobs(): Job[] {
    return [...this.#runs.values()].map(({ job }) => job);
  }

  activities(): Map<string, Activity> {
    const all = new Map(this.#waits);
    for (const { job, activity } of this.#runs.values())
      if (job.subject && activity) all.set(subjectKey(job.subject), activity);
    return all;
  }

  abortOutdated(): void {
    for (const { job, controller } of this.#runs.values()) if (job.isOutdated?.()) controller.abort();
  }

  /** Aborts the jobs that are not in the list, and lets the others work in its order. */
  follow(jobs: readonly Job[]): void {
    const keys = new Set(jobs.map(({ key }) => key));
    for (const [key, { controller }] of this.#runs) if (!keys.has(key)) controller.abort();
    const patienceMs = jobs.find((job) => job.patienceMs !== undefined)?.patienceMs;
    const waits = new Map<string, Activity>();
    for (const job of jobs) {
      const run = this.#runs.get(job.key);
      const awaited = run ? this.#tryToResume(run) : this.#tryToBegin(job, patienceMs);
      if (awaited !== undefined && job.subject) waits.set(subjectKey(job.subject), waitingFor(awaited));
    }
    const isNew = ([key, { text }]: [string, Activity]): boolean => this.#waits.get(key)?.text !== text;
    if (waits.size !== this.#waits.size || waits.entries().some(isNew)) this.#wake(0);
    this.#waits = waits;
  }

  /** Returns what it waits for. */
  #tryToBegin(job: Job, patienceMs: number | undefined): string | undefined {
    const { clock } = this.#options;
    if (job.at > clock.now()) {
      this.#wake(job.at - clock.now());
      return undefined;
    }
    const others = [...this.#runs.values()];
    let awaited = job.postponed ?? awaitedBy(job, others);
    if (patienceMs !== undefined) awaited ??= awaitedForUrgent(job, others, clock.monotonic(), patienceMs);
    if (awaited === undefined) void this.#run(job);
    return awaited;
  }

  #tryToResume(run: Run): string | undefined {
    if (run.onTurn === undefined) return undefined;
    const others = [...this.#runs.values()].filter((other) => other !== run);
    const awaited = awaitedBy(run.job, others);
    if (awaited !== undefined) return awaited;
    run.workingSince = this.#options.clock.monotonic();
    run.onTurn();
    run.onTurn = undefined;
    return undefined;
  }

  #contextOf(run: Run, signal: AbortSignal): JobContext {
    const wake = this.#wake;
    return {
      ...this.#options,
      signal,
      report(activity) {
        if (activity?.text !== run.activity?.text) wake(0);
        run.activity = activity;
      },
      stepAside() {
        run.workingSince = undefined;
        wake(0);
      },
      async resume() {
        const turn = Promise.withResolvers<void>();
        using _ = addAbortListener(signal, () => turn.reject(signal.reason));
        run.onTurn = turn.resolve;
        wake(0);
        await turn.promise;
      },
    };
  }

  /** Never rejects. */
  async #attempt(job: Job, context: JobContext): Promise<void> {
    const { replicated, clock, logger, signal } = context;
    try {
      await job.run(context);
    } catch (thrown) {
      if (signal.aborted) return;
      const error = TswarmError.from(thrown);
      logger.warn("a job for volumes has failed", { job: job.key, error });
      await replicated
        .write((tx, { now }) => signal.aborted || job.fail(tx, now, error), { alone: true })
        .catch((failure) => {
          logger.warn("failed to record the failure of a job for volumes", { error: failure });
          return sleepWith(clock)(RETRY_MS, signal);
        });
    }
  }

  async #run(job: Job): Promise<void> {
    const { clock } = this.#options;
    const controller = new AbortController();
    const run: Run = { job, controller, workingSince: job.isIdle ? undefined : clock.monotonic() };
    const context = this.#contextOf(run, AbortSignal.any([this.#stopped, controller.signal]));
    const backoff = job.backoff && createBackoff(job.backoff);
    this.#runs.set(job.key, run);
    while (!context.signal.aborted) {
      await this.#attempt(job, context);
      context.report(undefined);
      if (backoff === undefined) controller.abort();
      else await sleepWith(clock)(backoff.next(), context.signal);
    }
    this.#runs.delete(job.key);
    this.#wake(0);
  }
}
