// Adds up the requests of each route: since the start for metrics, and for the last minute. Pure.
import { createHistogram, type Histogram, type HistogramCounts } from "#base/histogram.ts";
import type { ServedRequest, ServedRoute } from "#node-agent/ingress/proxy/haproxy/types.ts";
import type { RouteTraffic } from "#proto/gen/traffic.ts";
import { isOfCanary } from "#proto/model/canary.ts";
import { roundDuration } from "#proto/model/requests.ts";
import { routeKey } from "#proto/model/route.ts";

const PERIOD_MS = 5_000;
const PERIODS = 12;

type Counts = { requests: number; errors: number; readonly durations: Map<number, number> };

type Entry = ServedRoute & {
  errors: number;
  readonly seconds: Histogram;
  /** By the number of the period, and then by the id of a canary's task, or "" for all others. */
  readonly periods: Map<number, Map<string, Counts>>;
};

const keyOf = ({ serviceId, route }: ServedRoute): string => `${serviceId} ${routeKey(route)}`;
const periodAt = (ms: number): number => Math.floor(ms / PERIOD_MS);

const countsFor = ({ periods }: Entry, { at, task }: ServedRequest): Counts => {
  const number = periodAt(at);
  if (!periods.has(number)) {
    for (const other of periods.keys()) if (Math.abs(number - other) > PERIODS) periods.delete(other);
    periods.set(number, new Map());
  }
  const [period, canary] = [periods.get(number)!, task && isOfCanary(task) ? task.taskId : ""];
  if (!period.has(canary)) period.set(canary, { requests: 0, errors: 0, durations: new Map() });
  return period.get(canary)!;
};

export class RouteStats {
  readonly #entries = new Map<string, Entry>();
  /** Spares each request the making of a key. */
  #known = new WeakMap<ServedRoute, Entry>();

  add(request: ServedRequest): void {
    const { served, status, durationMs, weight } = request;
    if (served === undefined) return;
    const entry = this.#known.get(served) ?? this.#entryOf(served);
    const counts = countsFor(entry, request);
    const rounded = roundDuration(durationMs);
    entry.seconds.add(durationMs / 1_000, weight);
    counts.durations.set(rounded, (counts.durations.get(rounded) ?? 0) + weight);
    counts.requests += weight;
    if (status < 500) return;
    counts.errors++;
    entry.errors++;
  }

  /** Forgets all other routes. */
  keepOnly(routes: Iterable<ServedRoute>): void {
    const kept = new Set(Iterator.from(routes).map(keyOf));
    for (const key of this.#entries.keys()) if (!kept.has(key)) this.#entries.delete(key);
    this.#known = new WeakMap();
  }

  /** By host and path. */
  totals(): { readonly errors: Record<string, number>; readonly seconds: Record<string, HistogramCounts> } {
    const byRoute = <T>(value: (entry: Entry) => T): Record<string, T> =>
      Object.fromEntries(this.#entries.values().map((entry) => [routeKey(entry.route), value(entry)]));
    return { errors: byRoute(({ errors }) => errors), seconds: byRoute(({ seconds }) => seconds.counts()) };
  }

  /** @param canariesOf the ids of the tasks in a service's present canary. Beside these, an earlier canary is left out */
  lastMinute(host: string, now: number, canariesOf: (serviceId: string) => readonly string[]): RouteTraffic[] {
    const first = periodAt(now) - PERIODS;
    const seconds = (now - first * PERIOD_MS) / 1_000;
    return [...this.#entries.values()].flatMap(({ route, serviceId, periods }) => {
      if (host !== "" && route.host !== host) return [];
      const canaries = canariesOf(serviceId);
      const recent = [...periods].flatMap(([number, period]) => (number >= first ? [...period] : []));
      const counted = recent.filter(([id]) => id === "" || canaries.length === 0 || canaries.includes(id));
      return [...Map.groupBy(counted, ([id]) => id !== "")].map(([isCanary, parts]) => {
        const sum = { requests: 0, errors: 0, durations: {} as Record<number, number> };
        for (const [, { requests, errors, durations }] of parts) {
          sum.requests += requests;
          sum.errors += errors;
          for (const [ms, count] of durations) sum.durations[ms] = (sum.durations[ms] ?? 0) + count;
        }
        return { route: routeKey(route), serviceId, isCanary, requestsPerSecond: sum.requests / seconds, ...sum };
      });
    });
  }

  #entryOf(served: ServedRoute): Entry {
    const entry = this.#entries.get(keyOf(served)) ?? {
      ...served,
      errors: 0,
      seconds: createHistogram(),
      periods: new Map(),
    };
    this.#entries.set(keyOf(served), entry);
    this.#known.set(served, entry);
    return entry;
  }
}
