// Delays new backends, so that many of them are applied together. Each container's namespace contains the backends of
// all services on its networks. Without a delay, each new backend of a large service would change the namespaces of all
// containers. Connections go to the existing backends meanwhile. Changes that would make connections fail are not
// delayed. Pure.
import type { View } from "#node-agent/cluster/session/view.ts";
import type { ServiceEndpoint } from "#proto/gen/dispatcher.ts";

type Services = View["services"];

/**
 * Returns `wanted`, but with the old version from `applied` of each service that has only gained backends. Returns the
 * same object if there is none.
 */
export const withoutNewBackends = (wanted: Services, applied: Services): Services => {
  const services = new Map(wanted);
  let isDelayed = false;
  for (const [key, service] of wanted) {
    const before = applied.get(key);
    if (before === undefined || before === service || !onlyGained(service, before)) continue;
    services.set(key, before);
    isDelayed = true;
  }
  return isDelayed ? services : wanted;
};

/** Whether `withoutNewBackends` would leave nothing to change. */
export const hasOnlyNewBackends = (wanted: Services, applied: Services): boolean =>
  wanted.size === applied.size &&
  [...withoutNewBackends(wanted, applied)].every(([key, service]) => service === applied.get(key));

const onlyGained = (service: ServiceEndpoint, before: ServiceEndpoint): boolean => {
  if (before.backends.length === 0 || service.vip4 !== before.vip4 || service.vip6 !== before.vip6) return false;
  if (service.backends.length === before.backends.length) return false;
  const addresses = new Map(service.backends.map((b) => [b.taskId, b]));
  return before.backends.every(({ taskId, ipv4, ipv6, canaryShare }) => {
    const now = addresses.get(taskId);
    return now?.ipv4 === ipv4 && now.ipv6 === ipv6 && now.canaryShare === canaryShare;
  });
};

const DELAY_PER_DURATION = 9;
const MAX_DELAY_MS = 1_000;

/**
 * Returns the delay for new backends after an apply that took `durationUs`. It is nine times as long, so that applying
 * new backends takes at most a tenth of the time.
 */
export const backendDelayMs = (durationUs: number): number =>
  Math.min((DELAY_PER_DURATION * durationUs) / 1_000, MAX_DELAY_MS);
