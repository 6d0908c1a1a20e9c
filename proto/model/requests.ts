// The requests that proxies have logged, and their statistics.
import type { LoggedRequest } from "#proto/gen/traffic.ts";

/** `kept`: by each node. `answered`: in one answer of a node. `lineBytes`: longer lines lose the end of their path. */
export const REQUEST_LOG = { kept: 20_000, answered: 1_000, lineBytes: 1_024 } as const;

/** A proxy logs only a sample of the successful requests that it sends to a busy service, unless somebody reads them. */
export const REQUEST_SAMPLE = { abovePerSecond: 1_000, oneIn: 50, firstStatus: 200, lastStatus: 399 } as const;

/** Whether a sample may lack requests with this status, or class of statuses. */
export const isSampledStatus = (pattern: string): boolean => {
  const status = Number(pattern.replace("xx", "00"));
  return status >= REQUEST_SAMPLE.firstStatus && status <= REQUEST_SAMPLE.lastStatus;
};

export const isStatusPattern = (text: string): boolean => /^[1-5](\d\d|xx)$/.test(text);

export const matchesStatus = (pattern: string, status: number): boolean =>
  pattern === String(status) || pattern === `${Math.floor(status / 100)}xx`;

/** Two significant digits keep a histogram small, and its percentiles within 5 %. */
export const roundDuration = (ms: number): number => (ms < 100 ? ms : Number(ms.toPrecision(2)));

/** @param counts the number of requests by their duration */
export const percentile = (counts: ReadonlyMap<number, number>, percent: number): number => {
  let left = Math.ceil((counts.values().reduce((sum, count) => sum + count, 0) * percent) / 100);
  for (const [ms, count] of [...counts].sort(([a], [b]) => a - b)) {
    left -= count;
    if (left <= 0) return ms;
  }
  return 0;
};

/** Such as "192.0.2.7 GET shop.example.com/cart 200 12ms 512B web.3 canary". */
export const requestLine = (request: LoggedRequest): string => {
  const { client, method, host, path, status, durationMs, bytes, task, isCanary } = request;
  const answer = `${status || "-"} ${durationMs}ms ${bytes}B`;
  return `${client} ${method} ${host}${path} ${answer} ${task || "-"}${isCanary ? " canary" : ""}`;
};
