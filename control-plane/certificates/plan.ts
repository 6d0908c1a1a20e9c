// Decides what must happen next to the certificate of a host, and when. Pure.
import type { CertificateFailure, IssuedCertificate } from "#proto/gen/certificate.ts";
import type { AcmeConfig } from "#proto/gen/route.ts";
import type { HostCertificate } from "#proto/gen/types.ts";
import { isLocalName } from "#proto/model/certificate.ts";
import { failureWith } from "./failure.ts";

/** A stack that is removed and deployed again needs no new orders. */
export const KEEP_UNUSED_MS = 30 * 24 * 3_600_000;

/** `stand-in`: the local CA issues a certificate, and the authority is still asked. */
export type Action = "order" | "issue-locally" | "stand-in" | "mark-unused" | "mark-used" | "delete";
/** `at` is in ms since the epoch, and 0 for at once. */
export type Step = { readonly action: Action; readonly at: number };

const atShare = (from: number, to: number, share: number): number => Math.round(from + (to - from) * share);

/** The second bound prevents endless orders if a certificate is backdated by most of its lifetime. */
export const renewalTime = ({ notBefore, notAfter, receivedAt = notBefore }: IssuedCertificate): number =>
  Math.max(atShare(notBefore, notAfter, 2 / 3), atShare(receivedAt, notAfter, 1 / 2));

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

export const stepForUnused = (stored: HostCertificate | undefined): Step | undefined => {
  if (stored === undefined) return undefined;
  const { issued, order, failure, unusedSince } = stored;
  // A local certificate costs nothing to replace.
  if (!issued?.directory && !order && !failure) return { action: "delete", at: 0 };
  if (unusedSince === undefined) return { action: "mark-unused", at: 0 };
  return { action: "delete", at: unusedSince + KEEP_UNUSED_MS };
};

/** Who should issue the certificate of a host. */
export type Source = {
  /** Undefined for the local CA. */
  readonly authority: AcmeConfig | undefined;
  /** Its routes have chosen the local CA. */
  readonly hasLocalIssuer?: boolean;
};

export const stepForUsed = (host: string, stored: HostCertificate | undefined, source: Source): Step => {
  const { authority, hasLocalIssuer } = source;
  const { issued, order, unusedSince } = stored ?? {};
  const failure = failureWith(authority, stored?.failure);
  const hasLeftovers = failure !== stored?.failure || (order !== undefined && order.directory !== authority?.directory);
  if (unusedSince !== undefined || hasLeftovers) return { action: "mark-used", at: 0 };
  const retryAt = failure?.retryAt ?? 0;
  const localAt = hasLocalIssuer && issued?.directory ? 0 : localIssueTime(issued);
  if (authority === undefined) return { action: "issue-locally", at: Math.max(retryAt, localAt) };
  const at = Math.max(retryAt, issued?.directory === authority.directory ? renewalTime(issued) : 0);
  if (needsStandIn(host, issued, failure) && localAt < at) return { action: "stand-in", at: localAt };
  return { action: "order", at };
};

/** Also drops the order and the failure of former settings. */
export const markedUsed = (stored: HostCertificate, authority: AcmeConfig | undefined): HostCertificate => ({
  ...stored,
  unusedSince: undefined,
  order: stored.order?.directory === authority?.directory ? stored.order : undefined,
  failure: failureWith(authority, stored.failure),
});
