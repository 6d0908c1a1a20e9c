// The usage of the last minutes, of the node and of each service on it. Pure.
import { type Counters, usageSince } from "#node-agent/containers/usage/counters.ts";
import type { UsageHistory, UsageSample } from "#proto/gen/control.ts";
import { MAX_SAMPLES } from "#proto/model/usage-history.ts";

/** The counters of a task, or of the host. That has "" as both ids. */
export type Measured = { readonly taskId: string; readonly serviceId: string; readonly counters: Counters };

const NOTHING: UsageSample = { nanoCpus: 0, memoryBytes: 0, trafficBytesPerSecond: 0 };

const traffic = ({ receivedBytes, sentBytes }: Counters): number => receivedBytes + sentBytes;

const sampleOf = (before: Counters, now: Counters): UsageSample => {
  const seconds = (now.at - before.at) / 1_000;
  // A container that was restarted begins at zero again.
  const bytes = Math.max(0, traffic(now) - traffic(before));
  return {
    nanoCpus: usageSince(before, now, 0).nanoCpus,
    memoryBytes: now.memoryBytes,
    trafficBytesPerSecond: seconds > 0 ? Math.round(bytes / seconds) : 0,
  };
};

const sumOf = (a: UsageSample, b: UsageSample): UsageSample => ({
  nanoCpus: a.nanoCpus + b.nanoCpus,
  memoryBytes: a.memoryBytes + b.memoryBytes,
  trafficBytesPerSecond: a.trafficBytesPerSecond + b.trafficBytesPerSecond,
});

export const createHistory = () => {
  let last: ReadonlyMap<string, Counters> | undefined;
  const samplesOf = new Map<string, readonly UsageSample[]>();
  return {
    /** Adds a sample to each service. Rates are those since the previous call, so the first one adds none. */
    add(measured: readonly Measured[]): void {
      const before = last;
      last = new Map(measured.map(({ taskId, counters }) => [taskId, counters]));
      if (before === undefined) return;
      const sums = new Map([...samplesOf.keys()].map((serviceId) => [serviceId, NOTHING]));
      for (const { taskId, serviceId, counters } of measured)
        sums.set(serviceId, sumOf(sums.get(serviceId) ?? NOTHING, sampleOf(before.get(taskId) ?? counters, counters)));
      for (const [serviceId, sum] of sums) {
        const samples = [...(samplesOf.get(serviceId) ?? []), sum].slice(-MAX_SAMPLES);
        if (samples.every((sample) => sample === NOTHING)) samplesOf.delete(serviceId);
        else samplesOf.set(serviceId, samples);
      }
    },
    all: (): UsageHistory[] => [...samplesOf].map(([serviceId, samples]) => ({ serviceId, samples: [...samples] })),
  };
};
