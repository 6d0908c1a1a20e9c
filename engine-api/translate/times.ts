// Docker's durations are in ns. Its times are texts in RFC 3339, or Unix times in requests.
import { fieldError } from "#base/errors.ts";
import { parseDuration } from "#specs/quantities.ts";

const NS_PER_MS = 1e6;

export const msOf = (ns: number): number => Math.round(ns / NS_PER_MS);
export const nsOf = (ms: number): number => ms * NS_PER_MS;

/** A delay of a policy, without losing nanoseconds. */
type Delay = { readonly delayMs: number; readonly delayNs?: number | undefined };
export const delayFromDocker = (ns: number): Delay => ({
  delayMs: Math.floor(ns / NS_PER_MS),
  delayNs: ns % NS_PER_MS || undefined,
});
export const delayToDocker = ({ delayMs, delayNs = 0 }: Delay): number => nsOf(delayMs) + delayNs;

/** What Docker writes for "never". */
export const NEVER = "0001-01-01T00:00:00Z";

/** @param ms since the epoch; 0: never */
export const timeText = (ms: number): string => (ms === 0 ? NEVER : new Date(ms).toISOString());

/**
 * Parses a time of a request, such as `since` or `until`: a Unix time, RFC 3339, or a duration before now. Returns ms since
 * the epoch.
 */
export const timeFromDocker = (name: string, text: string, now: number): number => {
  if (/^\d+(\.\d+)?$/.test(text)) return Number(text) * 1_000;
  const ago = parseDuration(text);
  const at = ago === undefined ? Date.parse(text) : now - ago;
  if (!Number.isNaN(at)) return at;
  throw fieldError("invalid", name, `"${text}" is not a time`, "Use a Unix time, RFC 3339, or a duration such as 24h");
};

/** Returns a time of the query string in ms since the epoch, or 0 if it is absent. Throws `invalid`. */
export const timeOf = (query: URLSearchParams, name: string, now: number): number => {
  const text = query.get(name) ?? "";
  return text === "" ? 0 : Math.floor(timeFromDocker(name, text, now));
};

/** Specs allow at most a day. No timeout in whole seconds has this value. */
const FOREVER_MS = 86_400_000 - 1;

/** Converts Docker's timeout for a stop. A negative or very long one means the longest possible one. */
export const graceMsOf = (seconds: number): number =>
  seconds < 0 ? FOREVER_MS : Math.min(seconds * 1_000, FOREVER_MS);

/** The inverse of `graceMsOf`. */
export const stopTimeoutOf = (graceMs: number): number => (graceMs === FOREVER_MS ? -1 : Math.ceil(graceMs / 1_000));
