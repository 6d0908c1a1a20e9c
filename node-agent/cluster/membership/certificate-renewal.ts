// Renews the node's certificate when 50 to 80 percent of its validity have passed. This leaves enough time for retries
// if the cluster is unavailable. The random moment prevents all nodes from renewing at the same time.
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import type { Random } from "#base/random.ts";

/**
 * How often the certificate is compared with the wall clock, which may have been wrong since the host's start. Timers also
 * don't run while a host is suspended.
 */
const CHECK_MS = 1_800_000;
const RETRY_MIN_MS = 1_000;
const RETRY_MAX_MS = 3_600_000;
/** The retry delay for an urgent renewal, such as during a CA rotation. */
const RETRY_URGENT_MS = 2_000;

/** Wall clock times in ms. */
export type Validity = { readonly issuedAt: number; readonly notAfter: number };

export type RenewalOptions = {
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** Requests a new certificate and starts using it. Resolves to its validity. */
  readonly renew: () => Promise<Validity>;
};

export type Renewals = {
  /** Renews once at a random moment within `withinMs`, even if the certificate is not due yet. */
  renewWithin(withinMs: number): void;
  stop(): void;
};

/** Starts renewing a certificate with the validity `first`, and then its successors. */
export const startRenewals = (first: Validity, { clock, random, logger, renew }: RenewalOptions): Renewals => {
  let stopped = false;
  const dueTime = ({ issuedAt, notAfter }: Validity): number =>
    issuedAt + (notAfter - issuedAt) * (0.5 + 0.3 * random.float());
  let current = first;
  /** In wall clock time. */
  let dueAt = dueTime(first);
  let isRenewing = false;
  let isUrgent = false;

  /** Renews the certificate if it is due. Otherwise checks again later. */
  const check = (): void => {
    const leftMs = dueAt - clock.now();
    if (isUrgent || leftMs <= 0) void attempt();
    else cancel = clock.after(Math.min(leftMs, CHECK_MS), check);
  };

  const attempt = async (): Promise<void> => {
    isRenewing = true;
    let pauseMs = RETRY_MIN_MS;
    try {
      const next = await renew();
      if (stopped) return;
      logger.info("certificate renewed", { until: next.notAfter });
      current = next;
      dueAt = dueTime(next);
      isUrgent = false;
    } catch (error) {
      if (stopped) return;
      const leftMs = current.notAfter - clock.now();
      logger.warn("failed to renew certificate, retrying", { leftMs, error: TswarmError.from(error).message });
      const regularMs = Math.min(Math.max(leftMs / 20, RETRY_MIN_MS), RETRY_MAX_MS);
      pauseMs = (isUrgent ? RETRY_URGENT_MS : regularMs) * (0.5 + random.float());
    } finally {
      isRenewing = false;
    }
    cancel = clock.after(pauseMs, check);
  };

  let cancel = clock.after(RETRY_MIN_MS, check);
  return {
    renewWithin(withinMs) {
      if (stopped || isUrgent) return;
      isUrgent = true;
      if (isRenewing) return;
      cancel();
      cancel = clock.after(withinMs * random.float(), check);
    },
    stop() {
      stopped = true;
      cancel();
    },
  };
};

export type CertificateKeeper = Renewals & {
  /** Starts renewing a certificate with this validity, instead of any former one. */
  start(validity: Validity): void;
};

/** Renews the node's current certificate. Does nothing until `start` is called. */
export const createCertificateKeeper = (options: RenewalOptions): CertificateKeeper => {
  let renewals: Renewals | undefined;
  return {
    start(validity) {
      renewals?.stop();
      renewals = startRenewals(validity, options);
    },
    renewWithin: (withinMs) => renewals?.renewWithin(withinMs),
    stop: () => renewals?.stop(),
  };
};
