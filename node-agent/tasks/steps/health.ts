// The state machine of a container's health, with Docker's meaning (moby daemon/health.go). It is pure: the caller runs
// the checks.

import type { CodedText } from "#base/coded-text.ts";
import { type CommandResult, type Health, type HealthCheck, HealthState } from "#proto/gen/types.ts";
import { taskError } from "#proto/model/task-error.ts";

const { HEALTH_HEALTHY, HEALTH_STARTING, HEALTH_UNHEALTHY } = HealthState;

/** A health check with all defaults filled in. */
export type Check = {
  readonly args: readonly string[];
  readonly intervalMs: number;
  readonly timeoutMs: number;
  readonly retries: number;
  readonly startPeriodMs: number;
  readonly startIntervalMs: number;
};

/** With shorter intervals, a few containers would keep the agent busy. */
export const MIN_INTERVAL_MS = 100;
/** The managers accept no longer durations, but images may have any. */
const MAX_MS = 24 * 3_600_000;

const within = (ms: number): number => Math.min(Math.max(ms, MIN_INTERVAL_MS), MAX_MS);

/** The results that are kept and reported. */
const MAX_RESULTS = 3;

/** Combines the user's health check with the image's. Returns undefined if the container is not checked. */
export const checkOf = (own: HealthCheck | undefined, image: HealthCheck | undefined): Check | undefined => {
  const test = own !== undefined && own.test.length > 0 ? own.test : (image?.test ?? []);
  const [kind, ...words] = test;
  if (words.length === 0 || (kind !== "CMD" && kind !== "CMD-SHELL")) return undefined;
  const intervalMs = within(own?.intervalMs || image?.intervalMs || 30_000);
  return {
    args: kind === "CMD" ? words : ["/bin/sh", "-c", ...words],
    intervalMs,
    timeoutMs: Math.min(own?.timeoutMs || image?.timeoutMs || 30_000, MAX_MS),
    retries: own?.retries || image?.retries || 3,
    // In Docker, the first check is after a whole interval. So until then failures can't count, and checks in this time
    // only make the container healthy earlier.
    startPeriodMs: Math.max(own?.startPeriodMs || image?.startPeriodMs || 0, intervalMs),
    startIntervalMs: Math.min(within(own?.startIntervalMs || image?.startIntervalMs || 5_000), intervalMs),
  };
};

/** The health with the number of successive failures that count. */
export type Progress = { readonly health: Health; readonly failures: number };

/** @param known the health that an earlier agent process has recorded */
export const firstProgress = (known: Health | undefined): Progress => ({
  health: known ?? { state: HEALTH_STARTING, results: [] },
  failures: 0,
});

/** @param sinceStartMs the time from the start of the container to the start of the check */
export const afterCheck = (
  check: Check,
  { health, failures }: Progress,
  result: CommandResult,
  sinceStartMs: number,
): Progress => {
  const results = [...health.results, result].slice(-MAX_RESULTS);
  if (result.exitCode === 0) return { health: { state: HEALTH_HEALTHY, results }, failures: 0 };
  const counts = health.state !== HEALTH_STARTING || sinceStartMs >= check.startPeriodMs;
  const now = failures + Number(counts);
  const state = now >= check.retries ? HEALTH_UNHEALTHY : health.state;
  // The managers don't know the image's health check.
  const { startPeriodMs, intervalMs } = check;
  const period = state === HEALTH_STARTING && startPeriodMs > intervalMs && { startPeriodMs: Math.ceil(startPeriodMs) };
  return { health: { state, results, failingSince: health.failingSince ?? result.at, ...period }, failures: now };
};

/** The time from the end of a check, or the start of the container, to the next check. */
export const delayOf = (check: Check, { health }: Progress, sinceStartMs: number): number =>
  health.state === HEALTH_STARTING && sinceStartMs < check.startPeriodMs ? check.startIntervalMs : check.intervalMs;

/** Many programs fail their first checks, which is not worth a report. */
const USUAL_FAILURE_MS = 10_000;

/**
 * Whether checks fail in a way that the managers don't know yet.
 * @param nextCheckAt ms since the epoch
 */
export const hasNewFailure = (reported: Health | undefined, health: Health, nextCheckAt: number): boolean => {
  if (health.failingSince === undefined || nextCheckAt - health.failingSince < USUAL_FAILURE_MS) return false;
  const [known, last] = [reported?.results.at(-1), health.results.at(-1)];
  return reported?.failingSince === undefined || known?.exitCode !== last?.exitCode || known?.output !== last?.output;
};

/** Why a task with an unhealthy container has failed. */
export const unhealthyError = (health: Health | undefined): CodedText => {
  const error = taskError("unhealthy", {});
  const last = health?.results.at(-1);
  if (last === undefined) return error;
  // Tables show the error, so it has only one line.
  const output = last.output.replace(/\s+/g, " ");
  return { ...error, text: `${error.text}: ${output || `the health check ended with exit code ${last.exitCode}`}` };
};
