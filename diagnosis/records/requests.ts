// The figures of a route's requests, as tsctl and the dashboard show them.
import type { RouteStats } from "#proto/gen/traffic.ts";

export type RequestsRecord = Pick<
  RouteStats,
  "url" | "version" | "requests" | "errors" | "requestsPerSecond" | "medianMs" | "p99Ms"
>;

export const requestTexts = (stats: RequestsRecord): Record<"rate" | "errors" | "median" | "p99", string> => {
  const { requests, errors, requestsPerSecond, medianMs, p99Ms } = stats;
  if (requests === 0) return { rate: "0", errors: "-", median: "-", p99: "-" };
  const time = (ms: number): string => (ms === 0 ? "<1ms" : `${ms}ms`);
  const rounded = (value: number): string => String(value >= 100 ? Math.round(value) : Number(value.toPrecision(2)));
  return {
    rate: rounded(requestsPerSecond),
    errors: `${rounded((100 * errors) / requests)}%`,
    median: time(medianMs),
    p99: time(p99Ms),
  };
};
