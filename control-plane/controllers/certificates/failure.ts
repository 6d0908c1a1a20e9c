// Why an attempt to get a certificate has failed, and when the next one begins. Pure.
import { createHash } from "node:crypto";
import { backoffMs } from "#base/backoff.ts";
import { TswarmError } from "#base/errors.ts";
import { printable } from "#base/text/printable.ts";
import type { CertificateFailure } from "#proto/gen/certificate.ts";
import { CERTIFICATE_FAILURES, type CertificateFailureCode } from "#proto/model/certificate.ts";
import type { Authority } from "./settings.ts";

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
/** The longest window of Let's Encrypt's limits. */
const LONGEST_RETRY_AFTER_MS = 7 * 24 * HOUR_MS;
/** An authority's text may end in a link with a long token. */
const LONGEST_DETAIL = 2_000;

export type Failure = {
  readonly code: CertificateFailureCode;
  readonly detail: string;
  readonly retryAfterMs?: number | undefined;
  /** The authority has refused, so the order is over. Otherwise the next attempt continues it. */
  readonly isRejection?: boolean;
  /** The authority no longer knows the account. */
  readonly isAccountLost?: boolean;
  /** The address at which the authority has looked for the challenge. */
  readonly addressUsed?: string | undefined;
  /** The authority has succeeded from its main location, and failed from others. */
  readonly isSecondary?: boolean;
  /** The authority's text, if it has not found the TXT record. */
  readonly dnsDetail?: string | undefined;
  /** The authority is already doing what it was asked for. */
  readonly isInProgress?: boolean;
  /** What the self-check has found, if it has failed. */
  readonly selfCheck?: CertificateFailureCode | undefined;
};

export class AttemptError extends Error {
  readonly failure: Failure;

  constructor(failure: Failure) {
    super(failureMessage(failure));
    this.failure = failure;
  }
}

export const failureMessage = ({ code, detail }: Failure): string =>
  `${CERTIFICATE_FAILURES[code].summary}: ${printable(detail, LONGEST_DETAIL)}`;

export const failureOf = (thrown: unknown): Failure =>
  thrown instanceof AttemptError ? thrown.failure : { code: "failed", detail: TswarmError.from(thrown).message };

export const settingsDigest = (authority: Authority | undefined): string => {
  const { directory, email, caPem, dnsProvider, secretIds = [] } = authority ?? {};
  // The digest is stored, so a setting that is absent must not change it.
  const settings = [directory, email, caPem, ...(dnsProvider ? [dnsProvider] : []), ...secretIds];
  return createHash("sha256").update(JSON.stringify(settings)).digest("base64url");
};

/** A failure with other settings says nothing about the next attempt. */
export const failureWith = (
  authority: Authority | undefined,
  failure: CertificateFailure | undefined,
): CertificateFailure | undefined => (failure && failure.settings === settingsDigest(authority) ? failure : undefined);

const shortDelayMs = (attempts: number): number =>
  backoffMs(attempts - 1, { firstMs: 5_000, longestMs: 5 * MINUTE_MS });
/** Allows four validations in the first hour, and a fifth with the other kind of challenge. Let's Encrypt allows five that fail. */
const longDelayMs = (count: number): number =>
  backoffMs(count - 1, { firstMs: MINUTE_MS, longestMs: 6 * HOUR_MS, factor: 4 });

/** The record of a failed attempt, which follows `last`. */
export const recordFailure = (
  last: CertificateFailure | undefined,
  failure: Failure,
  authority: Authority | undefined,
  now: number,
): CertificateFailure => {
  const { isRejection, selfCheck, retryAfterMs } = failure;
  const attempts = (last?.attempts ?? 0) + 1;
  const reason = { code: failure.code, message: failureMessage(failure) };
  let rejections = last?.rejections;
  let delayMs = shortDelayMs(attempts);
  if (isRejection) {
    const count = (rejections?.count ?? 0) + 1;
    const dnsDetail = failure.dnsDetail && printable(failure.dnsDetail);
    rejections = { ...reason, count, waitUntil: now + longDelayMs(count), selfCheck: selfCheck ?? "", dnsDetail };
    // A self-check that fails can notice the repair, and costs the authority nothing.
    if (selfCheck === undefined) delayMs = longDelayMs(count);
  }
  if (failure.code === "rate_limited" && retryAfterMs === undefined) delayMs = longDelayMs(attempts);
  const retryAt = now + Math.max(delayMs, Math.min(retryAfterMs ?? 0, LONGEST_RETRY_AFTER_MS));
  // The authority looks from the outside, so its reason stays while the self-check finds nothing new.
  const keepsReason = !isRejection && selfCheck !== undefined && selfCheck === rejections?.selfCheck;
  const { code, message } = keepsReason ? rejections! : reason;
  return {
    code,
    message,
    attempts,
    since: last?.since ?? now,
    retryAt,
    settings: settingsDigest(authority),
    rejections,
  };
};
