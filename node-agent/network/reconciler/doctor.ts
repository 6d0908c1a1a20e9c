// Repairs drift of the host networking, which is caused by other programs. It reacts to notifications of the kernel,
// and also checks everything once a minute. `tsctl net doctor` shows the drift.
//
// Repeated changes in the same namespace are repaired with increasing delay. Otherwise two programs that undo each
// other's changes would keep the node busy.

import { backoffMs } from "#base/backoff.ts";
import type { Logger } from "#base/log.ts";
import { createTopic } from "#base/topic.ts";
import type { ApplyReport, InspectReport } from "#net/exec/host-networking.ts";
import type { FirewallFinding } from "#net/firewall/examine.ts";
import { renderDifference } from "#net/plan/differences.ts";
import type { EncryptionStatus } from "#node-agent/network/encryption/status.ts";
import {
  createDriftLog,
  type DriftLog,
  type DriftLogOptions,
  differenceKey,
  driftOfFirewall,
  noticesOf,
} from "#node-agent/network/reconciler/drift-log.ts";
import type { DoctorRequest, DoctorResponse } from "#proto/gen/control.ts";
import type { Drift } from "#proto/model/drift.ts";

/** A full pass takes the worker thread about 0.2 s with 100 containers. */
const FULL_PASS_MS = 60_000;
/** A single command of another program can cause several notifications. */
const DEBOUNCE_MS = 100;
/** Number of repairs per namespace within `RECENT_MS` that happen without an additional delay. */
const PROMPT_REPAIRS = 5;
const RECENT_MS = 60_000;
const MAX_DELAY_MS = 10_000;

export type Doctor = {
  /** Schedules a repair of these namespaces, because other programs have changed something there. */
  disturbed(namespaces: readonly string[]): void;
  /** Reports current differences and recent repairs. With `repair`, repairs everything first. `notices` adds what is no fault. */
  examine(request: Pick<DoctorRequest, "repair" | "notices" | "overlays">): Promise<DoctorReport>;
  /** Calls `callback` after each repair, until the returned function is called. */
  follow(callback: (drift: readonly Drift[]) => void): () => void;
  /** The number of changes of other programs that were found and repaired since the start. */
  readonly drift: DriftLog["drift"];
  readonly include: DriftLog["include"];
  stop(): void;
};

export type DoctorReport = Pick<DoctorResponse, "findings" | "checked" | "durationUs"> &
  Partial<Pick<DoctorResponse, "notices" | "mtus" | "failingRequests"> & EncryptionStatus>;

export type DoctorOptions = DriftLogOptions & {
  readonly logger: Logger;
  /** Returns false if this node needs no networking. Then nothing is checked. */
  readonly needsNetworking: () => boolean;
  /** Applies the current desired state, so that pending changes are not reported as differences. */
  readonly settle: () => Promise<unknown>;
  /** Repairs the given namespaces, or all. */
  readonly repair: (namespaces?: ReadonlySet<string>) => Promise<ApplyReport>;
  readonly inspect: (withNotices: boolean) => Promise<InspectReport>;
  /** For a node that needs no networking. */
  readonly testIdleFirewalls: () => readonly FirewallFinding[];
  readonly encryption: () => EncryptionStatus;
};

export const startDoctor = (options: DoctorOptions): Doctor => {
  const { clock, logger } = options;
  const log = createDriftLog(options);
  /** Namespaces to repair, with the time of the change (wall clock) and of the repair (monotonic). */
  const pending = new Map<string, { readonly since: number; readonly dueAt: number }>();
  /** Times of the recent repairs by namespace. */
  const repairs = new Map<string, number[]>();
  const repaired = createTopic<readonly Drift[]>();
  let cancelPending = (): void => {};
  let cancelPass = (): void => {};
  let stopped = false;

  const recentRepairs = (ns: string): number[] =>
    (repairs.get(ns) ?? []).filter((at) => at > clock.monotonic() - RECENT_MS);
  const delayMs = (ns: string): number => {
    const excess = Math.max(recentRepairs(ns).length - PROMPT_REPAIRS, 0);
    return backoffMs(excess, { firstMs: DEBOUNCE_MS, longestMs: MAX_DELAY_MS });
  };
  const pendingSince = (): Map<string, number> => new Map([...pending].map(([ns, { since }]) => [ns, since]));

  const record = (report: ApplyReport, since: ReadonlyMap<string, number>): void => {
    const { drift, errors } = report;
    const found = log.repaired(report, since);
    for (const error of errors) logger.error("failed to repair networking", { ...error });
    if (drift.length === 0) return;
    logger.warn("repaired changes of other programs", { changes: drift.map(renderDifference) });
    for (const ns of new Set(drift.map(({ namespace }) => namespace))) {
      const times = [...recentRepairs(ns), clock.monotonic()];
      repairs.set(ns, times);
      if (times.length === PROMPT_REPAIRS + 1)
        logger.warn("other programs keep changing the networking, delaying repairs", { namespace: ns || "host" });
    }
    for (const [ns] of repairs) if (recentRepairs(ns).length === 0) repairs.delete(ns);
    void repaired.publish(found);
  };

  const schedule = (): void => {
    cancelPending();
    if (stopped || pending.size === 0) return;
    const next = Math.min(...[...pending.values()].map(({ dueAt }) => dueAt));
    cancelPending = clock.after(Math.max(next - clock.monotonic(), 0), () => void repairPending());
  };

  const repairPending = async (): Promise<void> => {
    const due = new Map<string, number>();
    for (const [ns, { since, dueAt }] of pending) if (dueAt <= clock.monotonic()) due.set(ns, since);
    for (const ns of due.keys()) pending.delete(ns);
    try {
      if (options.needsNetworking() && due.size > 0) record(await options.repair(new Set(due.keys())), due);
    } catch (error) {
      if (!stopped) logger.warn("failed to repair networking", { error });
    } finally {
      schedule();
    }
  };

  const fullPass = async (): Promise<void> => {
    if (!options.needsNetworking()) return;
    const since = pendingSince();
    pending.clear();
    record(await options.repair(), since);
  };
  const scheduleFullPass = (): void => {
    cancelPass = clock.after(FULL_PASS_MS, () =>
      fullPass()
        .catch((error) => logger.warn("failed to repair networking", { error }))
        .finally(() => stopped || scheduleFullPass()),
    );
  };
  scheduleFullPass();

  const disturbed = (namespaces: readonly string[]): void => {
    for (const ns of namespaces)
      if (!pending.has(ns)) pending.set(ns, { since: clock.now(), dueAt: clock.monotonic() + delayMs(ns) });
    schedule();
  };

  /** The cluster state can change during an inspection. What differs only for that reason is gone in a second one. */
  const inspectConfirmed = async (withNotices: boolean): Promise<InspectReport> => {
    const first = await options.inspect(withNotices);
    if (first.differences.length === 0) return first;
    await options.settle();
    const second = await options.inspect(withNotices);
    const seen = new Set(first.differences.map(differenceKey));
    return { ...second, differences: second.differences.filter((difference) => seen.has(differenceKey(difference))) };
  };

  const testOverlays = async (): Promise<DoctorReport> => {
    const isWired = options.needsNetworking();
    if (isWired) await options.settle();
    const firewalls = isWired ? (await options.inspect(false)).firewalls : options.testIdleFirewalls();
    const findings = firewalls.filter(({ traffic }) => traffic === "overlay").map(driftOfFirewall);
    return { findings, checked: 0, durationUs: 0 };
  };

  return {
    disturbed,
    drift: log.drift,
    include: log.include,
    async examine({ repair, notices = false, overlays }) {
      if (overlays) return testOverlays();
      if (!options.needsNetworking()) return { findings: log.others(), checked: 0, durationUs: 0 };
      await options.settle();
      if (repair) await fullPass();
      const { differences, checked, durationUs, firewalls, mtus } = await inspectConfirmed(notices);
      const found = log.inspected(differences, firewalls, pendingSince());
      disturbed([...new Set(differences.map(({ namespace }) => namespace))]);
      return { findings: found, notices: noticesOf(firewalls), checked, durationUs, mtus, ...options.encryption() };
    },
    follow: repaired.subscribe,
    stop() {
      stopped = true;
      cancelPending();
      cancelPass();
    },
  };
};
