// The number of replicas of an autoscaled service follows its load, and not its versions or stack files.
import type { ServiceSpec } from "#proto/gen/types.ts";

/** Nodes report the load of the services that need it at this interval. */
export const LOAD_INTERVAL_MS = 3_000;

/** A service that was scaled to 0 stays so. */
export const isAutoscaled = (spec: ServiceSpec | undefined): boolean =>
  spec?.autoscale !== undefined && spec.replicas > 0;

/** The spec with a number of replicas within its limits. That is the present number, if there is one. */
export const withAutoscaledCount = (spec: ServiceSpec, present = 0): ServiceSpec => {
  if (!isAutoscaled(spec)) return spec;
  const { min, max } = spec.autoscale!;
  return { ...spec, replicas: Math.max(min, Math.min(max, present || spec.replicas)) };
};

/** A service grows only when its load is this much above the target. */
export const SCALE_UP_MARGIN = 1.1;

/** What each replica should use, in billionths of a CPU. 0: there is no such target. */
export const cpuTarget = ({ autoscale, task }: ServiceSpec): number =>
  ((autoscale?.cpuPercent ?? 0) / 100) * (task?.reservations?.nanoCpus || 1e9);
