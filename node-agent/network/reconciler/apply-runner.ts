// Applies the desired state to the kernel. Changes that arrive while an apply is in progress are combined in the next
// one. New backends can be delayed further (delayed-backends.ts).
import type { Clock } from "#base/clock.ts";
import { createHistogram, type HistogramCounts } from "#base/histogram.ts";
import type { Logger } from "#base/log.ts";
import type { ApplyError, ApplyReport } from "#net/exec/host-networking.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import type { Acknowledgements } from "#node-agent/network/reconciler/acknowledgements.ts";
import type { ConflictRetries } from "#node-agent/network/reconciler/conflict-retries.ts";
import {
  backendDelayMs,
  hasOnlyNewBackends,
  withoutNewBackends,
} from "#node-agent/network/reconciler/delayed-backends.ts";

type Services = View["services"];

export type ApplyRunner = {
  /** Resolves after an apply that includes all changes until now, except for delayed backends. */
  apply(): Promise<ApplyReport>;
  /**
   * If the wanted services differ from the applied ones only by backends that are delayed, schedules an apply for them
   * and returns true.
   */
  delayBackends(): boolean;
  /** Returns the services of the last apply. They lack delayed backends. */
  readonly services: () => Services;
  /**
   * Whether the kernel may differ from the desired state, so that an apply is needed even if the view has not changed.
   */
  readonly isStale: () => boolean;
  markStale(): void;
  /** Whether this process has completed an apply. */
  readonly hasApplied: () => boolean;
  /** The time from the first of the changes until the end of each successful apply, in seconds. */
  readonly times: () => HistogramCounts;
  /** Cancels the scheduled apply of delayed backends. */
  cancelDelayedBackends(): void;
};

export type ApplyRunnerOptions = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly acknowledgements: Pick<Acknowledgements, "begin">;
  readonly retries: Pick<ConflictRetries, "record" | "isPending">;
  readonly wantedServices: () => Services;
  readonly apply: (services: Services) => Promise<ApplyReport>;
};

/**
 * Whether the node has not done what others rely on after this error: its containers may still connect to
 * removed backends, or it does not accept new keys for encrypted networks.
 */
const isReliedOn = ({ op }: ApplyError): boolean => op === "plan" || op.startsWith("nft-") || op.startsWith("esp-");

export const createApplyRunner = (options: ApplyRunnerOptions): ApplyRunner => {
  const { clock, logger, acknowledgements, retries, wantedServices } = options;
  /** The next apply, as long as it can still include further changes. */
  let next: Promise<ApplyReport> | undefined;
  const times = createHistogram();
  let hasApplied = false;
  let isStale = true;
  let services = wantedServices();
  /** New backends are delayed until this time (monotonic). */
  let backendsAt = 0;
  /** They are also delayed while an apply with others is in progress. */
  let isApplyingBackends = false;
  let cancelBackends: (() => void) | undefined;

  const apply = (): Promise<ApplyReport> => {
    next ??= run();
    return next;
  };

  const applyDelayedBackends = (): void => {
    cancelBackends = undefined;
    void apply().catch((error) => logger.warn("failed to apply new backends", { error }));
  };

  const isDue = (): boolean => !isApplyingBackends && clock.monotonic() >= backendsAt;

  const scheduleBackends = (): void => {
    // The delay is known when that apply has ended.
    if (isApplyingBackends || services === wantedServices()) return;
    cancelBackends ??= clock.after(Math.max(backendsAt - clock.monotonic(), 0), applyDelayedBackends);
  };

  const applyServices = async (): Promise<ApplyReport> => {
    const hasGained = isDue() && wantedServices() !== services;
    services = hasGained ? wantedServices() : withoutNewBackends(wantedServices(), services);
    if (hasGained) isApplyingBackends = true;
    try {
      const report = await options.apply(services);
      if (hasGained) backendsAt = clock.monotonic() + backendDelayMs(report.durationUs);
      return report;
    } finally {
      if (hasGained) isApplyingBackends = false;
      scheduleBackends();
    }
  };

  const run = async (): Promise<ApplyReport> => {
    const acknowledgement = acknowledgements.begin();
    const began = clock.monotonic();
    let isComplete = false;
    try {
      // Include all changes of this turn of the event loop.
      await new Promise<void>((resolve) => setImmediate(resolve));
      next = undefined;
      isStale = false;
      acknowledgement.include();
      const report = await applyServices();
      isComplete = !report.errors.some(isReliedOn);
      hasApplied = true;
      isStale ||= report.errors.length > 0;
      if (report.errors.length === 0) times.add((clock.monotonic() - began) / 1_000);
      retries.record(report.errors);
      // Errors that remain are logged after the last retry.
      if (!retries.isPending(report.errors))
        for (const error of report.errors) logger.error("failed to set up networking", { ...error });
      for (const error of report.flowErrors)
        logger.warn("failed to clean up connections to removed backends", { error });
      return report;
    } catch (error) {
      isStale = true;
      throw error;
    } finally {
      acknowledgement.end(isComplete);
    }
  };

  return {
    apply,
    delayBackends() {
      if (isDue() || !hasOnlyNewBackends(wantedServices(), services)) return false;
      scheduleBackends();
      return true;
    },
    services: () => services,
    isStale: () => isStale,
    markStale() {
      isStale = true;
    },
    hasApplied: () => hasApplied,
    times: times.counts,
    cancelDelayedBackends() {
      cancelBackends?.();
      cancelBackends = undefined;
    },
  };
};
