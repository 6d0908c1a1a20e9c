// Applies the desired state again while a name or an address is in use. The kernel deletes the links of a namespace some
// time after the namespace, so what a former container had may still become free. On a busy host that takes seconds.
// The waiting happens here and not in the networking thread, so only those wait who need the affected object.
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { ApplyError, ApplyReport } from "#net/exec/host-networking.ts";

/** A conflict that lasts this long is final. */
export const CONFLICT_LIMIT_MS = 5_000;
/** Between these limits, the delay is the age of the newest conflict. So it doubles with each retry. */
const MIN_DELAY_MS = 100;
const MAX_DELAY_MS = 1_000;

type Errors = readonly ApplyError[];

export type ConflictRetries = {
  /** Must be called with the errors of each apply and repair. Schedules a retry if they have a conflict that may end. */
  record(errors: Errors): void;
  /** Whether one of these errors is a conflict that may still end. */
  isPending(errors: Errors): boolean;
  /** Resolves with the first report, beginning with this one, in which none of the `relevant` errors is pending. */
  settle(report: ApplyReport, relevant?: (errors: Errors) => Errors): Promise<ApplyReport>;
  /** Cancels the scheduled retry. `settle` rejects for those who wait for it. */
  cancel(): void;
};

export type ConflictRetriesOptions = {
  readonly clock: Clock;
  readonly apply: () => Promise<ApplyReport>;
};

export const createConflictRetries = ({ clock, apply }: ConflictRetriesOptions): ConflictRetries => {
  /** When each present conflict was first seen (monotonic), by operation. */
  let firstSeen = new Map<string, number>();
  /** The conflicts that were not final in the last report. */
  let pending = new Set<string>();
  let retry: { readonly report: Promise<ApplyReport>; cancel(): void } | undefined;

  const schedule = (delayMs: number): Promise<ApplyReport> => {
    if (retry !== undefined) return retry.report;
    const { promise: report, resolve, reject } = Promise.withResolvers<ApplyReport>();
    // Nobody may be waiting. After a failed apply, the next one is started by the restarted networking thread.
    report.catch(() => {});
    const cancelTimer = clock.after(delayMs, () => {
      retry = undefined;
      resolve(apply());
    });
    const cancel = (): void => {
      cancelTimer();
      reject(new TswarmError("cancelled", "Networking was stopped."));
    };
    retry = { report, cancel };
    return report;
  };

  const isPending = (errors: Errors): boolean => errors.some(({ object }) => pending.has(object));

  return {
    record(errors) {
      const now = clock.monotonic();
      const conflicts = errors.filter(({ code }) => code === "conflict");
      firstSeen = new Map(conflicts.map(({ object }) => [object, firstSeen.get(object) ?? now]));
      const recent = [...firstSeen].filter(([, since]) => now - since < CONFLICT_LIMIT_MS);
      pending = new Set(recent.map(([object]) => object));
      if (recent.length === 0) return;
      const ageMs = Math.min(...recent.map(([, since]) => now - since));
      void schedule(Math.min(Math.max(ageMs, MIN_DELAY_MS), MAX_DELAY_MS));
    },
    isPending,
    async settle(first, relevant = (errors) => errors) {
      let report = first;
      while (isPending(relevant(report.errors))) report = await schedule(MIN_DELAY_MS);
      return report;
    },
    cancel() {
      retry?.cancel();
      retry = undefined;
    },
  };
};
