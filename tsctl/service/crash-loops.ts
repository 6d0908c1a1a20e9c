// Decides when to stop waiting for services whose tasks fail and are restarted without end. Pure.
import type { ServiceRollout } from "#proto/gen/control.ts";

/** Many programs fail until another service is ready, such as a database that first creates its files. */
export const PATIENCE_MS = 60_000;
export const MIN_FAILURES = 3;

type Unfinished = { readonly rollout?: ServiceRollout };

/**
 * Returns a function that must be called after each change, with the services that are still waited for and the
 * monotonic time. It returns those that keep failing, as soon as there is no point in waiting longer.
 */
export const createCrashLoops = <S extends Unfinished>(): ((services: readonly S[], now: number) => readonly S[]) => {
  /** The first failure that was seen. Earlier restarts may have been long ago, and don't count. */
  const firstFailures = new Map<S, { readonly restarts: number; readonly at: number }>();
  let lastStartingAt = Number.NEGATIVE_INFINITY;

  const restartsOf = ({ rollout }: S): number => rollout?.restarts ?? 0;
  /** Services that wait for a node or for another service have a reason. */
  const isStarting = (service: S): boolean => !firstFailures.has(service) && !service.rollout?.reasons.length;

  return (services, now) => {
    for (const service of services) {
      const restarts = restartsOf(service);
      const first = firstFailures.get(service);
      // The count begins again with each window of the restart policy.
      if (restarts > 0 && restarts < (first?.restarts ?? Number.POSITIVE_INFINITY))
        firstFailures.set(service, { restarts, at: first?.at ?? now });
    }
    if (services.some(isStarting)) lastStartingAt = now;
    return services.filter((service) => {
      const first = firstFailures.get(service);
      if (first === undefined || now - Math.max(first.at, lastStartingAt) < PATIENCE_MS) return false;
      return restartsOf(service) - first.restarts + 1 >= MIN_FAILURES;
    });
  };
};
