// Limits for the heartbeat period and the validity of certificates. With values outside of them a cluster would lose
// its nodes: certificates would expire before they are renewed, and heartbeats would always arrive too late.
import type { Issue } from "#base/errors.ts";

const HOUR = 3_600_000;

export const LIMITS = [
  { field: "heartbeatMs", min: 500, max: HOUR, range: "500ms to 1h" },
  { field: "certValidityMs", min: HOUR, max: 10 * 365 * 24 * HOUR, range: "1h to 87600h" },
] as const;

/** Returns an issue for each value that is out of range. 0 is valid and selects the default. */
export const clusterTimeIssues = (times: { readonly heartbeatMs: number; readonly certValidityMs: number }): Issue[] =>
  LIMITS.filter(({ field, min, max }) => times[field] !== 0 && !(times[field] >= min && times[field] <= max)).map(
    ({ field, range }) => ({ field, reason: `${times[field]} ms is out of range`, remedy: `Use ${range}` }),
  );
