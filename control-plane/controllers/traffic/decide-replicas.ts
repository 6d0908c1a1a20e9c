// Decides how many replicas an autoscaled service needs. Pure.
//
// It reckons with the load of all replicas together, which hardly depends on their number. So a decision does not cause the next one.
import type { ServiceSpec } from "#proto/gen/types.ts";
import { cpuTarget, SCALE_UP_MARGIN } from "#proto/model/autoscale.ts";

/** A service grows with the median of so many samples, so that a short peak does not count. */
const RECENT_SAMPLES = 5;
/** It shrinks to the highest load of this time. */
export const CALM_MS = 300_000;

export type LoadSample = {
  /** ms */
  readonly at: number;
  /** The number that the service had then. */
  readonly replicas: number;
  readonly nanoCpus: number;
  readonly requestsPerSecond: number;
  /** Nothing was missing, and no update was in progress. Otherwise the load may have been higher. */
  readonly isReliable: boolean;
};

export type Decision = { readonly replicas: number; readonly reason: string };

/** `replicas` may have a fraction. */
const demandOf = (spec: ServiceSpec, { nanoCpus, requestsPerSecond }: LoadSample): Decision => {
  const { requests } = spec.autoscale!;
  const target = cpuTarget(spec);
  const [byCpu, byRequests] = [target && nanoCpus / target, requests && requestsPerSecond / requests];
  const cpus = (nano: number): string => (nano / 1e9).toFixed(target < 1e8 ? 3 : 2);
  if (requests === 0 || byCpu > byRequests)
    return { replicas: byCpu, reason: `${cpus(nanoCpus)} CPUs, with a target of ${cpus(target)} for each replica` };
  return {
    replicas: byRequests,
    reason: `${Math.round(requestsPerSecond)} requests a second, with a target of ${requests} for each replica`,
  };
};

/**
 * Undefined if the number should stay.
 * @param history oldest first, up to the present, and without gaps
 */
export const decideReplicas = (spec: ServiceSpec, history: readonly LoadSample[]): Decision | undefined => {
  const { replicas } = spec;
  const { min, max } = spec.autoscale!;
  if (history.length < RECENT_SAMPLES) return undefined;
  const ascending = (samples: readonly LoadSample[]): Decision[] =>
    samples.map((sample) => demandOf(spec, sample)).sort((a, b) => a.replicas - b.replicas);
  const change = (count: number, reason: string): Decision => ({
    replicas: count,
    reason: `from ${replicas} to ${count} ${count === 1 ? "replica" : "replicas"}: ${reason}`,
  });

  const median = ascending(history.slice(-RECENT_SAMPLES))[RECENT_SAMPLES >> 1]!;
  if (median.replicas > replicas * SCALE_UP_MARGIN && replicas < max)
    return change(Math.min(max, Math.ceil(median.replicas)), `the load is ${median.reason}`);

  const first = history.findLastIndex(({ at }) => at <= history.at(-1)!.at - CALM_MS);
  const calm = history.slice(first);
  if (first < 0 || !calm.every((sample) => sample.isReliable && sample.replicas >= replicas)) return undefined;
  const peak = ascending(calm).at(-1)!;
  const needed = Math.max(min, Math.ceil(peak.replicas));
  return needed < replicas ? change(needed, `for five minutes the load was at most ${peak.reason}`) : undefined;
};
