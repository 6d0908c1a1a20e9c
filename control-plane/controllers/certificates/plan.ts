// Decides what must happen next to the certificate of a host, and when. Pure.
import type { CertificateFailure, IssuedCertificate } from "#proto/gen/certificate.ts";
import type { HostCertificate } from "#proto/gen/types.ts";
import { isLocalName } from "#proto/model/certificate.ts";
import { failureWith } from "./failure.ts";
import type { Authority } from "./settings.ts";

/** A stack that is removed and deployed again needs no new orders. */
export const KEEP_UNUSED_MS = 30 * 24 * 3_600_000;

/** How long hosts wait for a wildcard that fails. That leaves time to correct a setting before many orders are spent. */
export const WILDCARD_PATIENCE_MS = 3_600_000;

/**
 * `stand-in`: the local CA issues a certificate, and the authority is still asked. `share`: the host gets a copy of the
 * certificate of its wildcard.
 */
export type Action =
  "order" | "share" | "remove-records" | "issue-locally" | "stand-in" | "mark-unused" | "mark-used" | "delete";
/** `at` is in ms since the epoch: 0 for at once, and Infinity for when something has changed. */
export type Step = { readonly action: Action; readonly at: number };

const atShare = (from: number, to: number, share: number): number => Math.round(from + (to - from) * share);

/** The second bound prevents endless orders if a certificate is backdated by most of its lifetime. */
export const renewalTime = ({
  notBefore,
  notAfter,
  receivedAt = notBefore,
  renewalRequested,
}: IssuedCertificate): number =>
  renewalRequested ? 0 : Math.max(atShare(notBefore, notAfter, 2 / 3), atShare(receivedAt, notAfter, 1 / 2));

/** Clients trust the certificate of an authority, so the local CA replaces it only just before its end. */
const localIssueTime = (issued: IssuedCertificate | undefined): number => {
  if (issued === undefined) return 0;
  return issued.directory === "" ? renewalTime(issued) : atShare(issued.notBefore, issued.notAfter, 0.99);
};

/** No repair of the cluster or its firewalls helps against these. */
const LASTING_FAILURES = ["name_refused", "private_address"];

/** Whether the local CA serves a host for which the authority has not delivered. It never lets its own certificate expire. */
const needsStandIn = (host: string, issued?: IssuedCertificate, failure?: CertificateFailure): boolean =>
  issued?.directory === "" || (failure !== undefined && (isLocalName(host) || LASTING_FAILURES.includes(failure.code)));

const removalOfRecords = (stored: HostCertificate | undefined): Step | undefined =>
  stored?.records.length
    ? { action: "remove-records", at: Math.min(...stored.records.map(({ retryAt }) => retryAt)) }
    : undefined;

export const stepForUnused = (stored: HostCertificate | undefined): Step | undefined => {
  if (stored === undefined) return undefined;
  const { issued, order, failure, unusedSince } = stored;
  const removal = removalOfRecords(stored);
  // A local certificate costs nothing to replace.
  if (!issued?.directory && !order && !failure && !removal) return { action: "delete", at: 0 };
  if (unusedSince === undefined) return { action: "mark-unused", at: 0 };
  return removal ?? { action: "delete", at: unusedSince + KEEP_UNUSED_MS };
};

/** Who should issue the certificate of a host. */
export type Source = {
  /** Undefined for the local CA. */
  readonly authority: Authority | undefined;
  /** Its routes have chosen the local CA. */
  readonly hasLocalIssuer?: boolean;
  /** Set if the cluster orders a wildcard that covers the host. */
  readonly wildcard?: Pick<HostCertificate, "issued" | "failure"> | undefined;
};

const ifFrom = ({ directory }: Authority, issued: IssuedCertificate | undefined): IssuedCertificate | undefined =>
  issued?.directory === directory ? issued : undefined;

/** After this, the renewal of a certificate is overdue. */
const overdueTime = (issued: IssuedCertificate): number =>
  issued.renewalRequested ? 0 : atShare(renewalTime(issued), issued.notAfter, 1 / 4);

const isWorthSharing = (
  shared: IssuedCertificate | undefined,
  own: IssuedCertificate | undefined,
  now: number,
): boolean => {
  if (shared === undefined || overdueTime(shared) <= now || shared.chainPem === own?.chainPem) return false;
  return own === undefined || overdueTime(own) <= now || (own.receivedAt ?? 0) < (shared.receivedAt ?? 0);
};

/** The wildcard alone is refused, as below a public suffix or by a CAA record `issuewild`. */
const WILDCARD_REFUSALS = ["name_refused", "caa"];
/** The order of a host would fail like that of its wildcard. */
const AUTHORITY_FAILURES = ["authority_down", "authority_untrusted", "account_refused", "rate_limited"];

/** When a host orders a certificate of its own. */
const orderTime = (authority: Authority, own: IssuedCertificate | undefined, wildcard: Source["wildcard"]): number => {
  if (wildcard === undefined) return own ? renewalTime(own) : 0;
  const failure = failureWith(authority, wildcard.failure);
  if (failure === undefined) return Number.POSITIVE_INFINITY;
  // The wildcard has never worked, as in a domain that the DNS provider does not have.
  if (own && !ifFrom(authority, wildcard.issued)) return renewalTime(own);
  if ((!own || own.renewalRequested) && AUTHORITY_FAILURES.includes(failure.code)) return Number.POSITIVE_INFINITY;
  const patienceMs = WILDCARD_REFUSALS.includes(failure.code) ? 0 : WILDCARD_PATIENCE_MS;
  return Math.max(failure.since + patienceMs, own ? overdueTime(own) : 0);
};

const certificateStep = (host: string, stored: HostCertificate | undefined, source: Source, now: number): Step => {
  const { authority, hasLocalIssuer, wildcard } = source;
  const { issued, order, unusedSince } = stored ?? {};
  const failure = failureWith(authority, stored?.failure);
  const hasLeftovers = failure !== stored?.failure || (order !== undefined && order.directory !== authority?.directory);
  if (unusedSince !== undefined || hasLeftovers) return { action: "mark-used", at: 0 };
  const retryAt = failure?.retryAt ?? 0;
  const isUnwanted = authority === undefined && (issued?.renewalRequested || (hasLocalIssuer && issued?.directory));
  const localAt = isUnwanted ? 0 : localIssueTime(issued);
  if (authority === undefined) return { action: "issue-locally", at: Math.max(retryAt, localAt) };
  const own = ifFrom(authority, issued);
  if (isWorthSharing(ifFrom(authority, wildcard?.issued), own, now)) return { action: "share", at: 0 };
  const at = Math.max(retryAt, orderTime(authority, own, wildcard));
  const obstacle = failure ?? (isLocalName(host) ? wildcard?.failure : undefined);
  if (needsStandIn(host, issued, obstacle) && localAt <= at) return { action: "stand-in", at: localAt };
  return { action: "order", at };
};

/** The authority may be looking for a record after a change of the leader, or during a short outage of its API. */
const mayBeValidating = ({ order, failure }: HostCertificate, next: Step, now: number): boolean => {
  if (order === undefined || next.action !== "order") return false;
  return next.at <= now || (failure?.code === "authority_down" && failure.attempts < 3);
};

export const stepForUsed = (host: string, stored: HostCertificate | undefined, source: Source, now: number): Step => {
  const next = certificateStep(host, stored, source, now);
  const removal = removalOfRecords(stored);
  if (removal === undefined || next.action === "mark-used" || mayBeValidating(stored!, next, now)) return next;
  return removal.at <= Math.max(now, next.at) ? removal : next;
};

/** Also drops the order and the failure of former settings. */
export const markedUsed = (stored: HostCertificate, authority: Authority | undefined): HostCertificate => ({
  ...stored,
  unusedSince: undefined,
  order: stored.order?.directory === authority?.directory ? stored.order : undefined,
  failure: failureWith(authority, stored.failure),
});
