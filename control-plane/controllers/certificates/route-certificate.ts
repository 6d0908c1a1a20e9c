import { readKeyAndChain } from "#base/node/key-and-chain.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Route } from "#proto/gen/route.ts";
import { RouteCertificate } from "#proto/gen/route_status.ts";
import type { HostCertificate, SharedFile } from "#proto/gen/types.ts";
import { authorityFor, wildcardOf } from "#proto/model/certificate.ts";
import { detailsOf } from "./chain.ts";
import { failureMessage } from "./failure.ts";

const ofSecret = (name: string, secret: SharedFile | undefined): RouteCertificate => {
  const read = secret?.spec ? readKeyAndChain(secret.spec.data) : { reason: "does not exist" };
  if ("leaf" in read) return RouteCertificate.fromPartial({ source: "secret", ...detailsOf(read.leaf) });
  const failure = {
    code: "bad_secret",
    message: failureMessage({ code: "bad_secret", detail: `${name} ${read.reason}` }),
  };
  return RouteCertificate.fromPartial({ source: "secret", failure });
};

/** The row of the wildcard whose certificate a host shares, or waits for. */
export const coveringWildcard = (
  tx: Pick<ReadTx, "get" | "cluster">,
  { host, issuer }: Route,
): HostCertificate | undefined => {
  const wildcard = wildcardOf(host);
  if (wildcard === undefined || issuer === "local") return undefined;
  if (!authorityFor(wildcard, tx.cluster()?.spec?.acme)?.dnsProvider) return undefined;
  const stored = tx.get("certificate", wildcard);
  return stored?.unusedSince === undefined ? stored : undefined;
};

/** What clients may know about the certificate of a route. Undefined for plain HTTP. */
export const routeCertificate = (tx: Pick<ReadTx, "get" | "cluster">, route: Route): RouteCertificate | undefined => {
  if (route.scheme !== "https") return undefined;
  if (route.certificate !== "") return ofSecret(route.certificate, tx.get("file", route.certificateId));
  const { issued, order, failure: ownFailure } = tx.get("certificate", route.host) ?? {};
  const hasLocalIssuer = route.issuer === "local";
  const authority = hasLocalIssuer ? undefined : authorityFor(route.host, tx.cluster()?.spec?.acme);
  const directory = hasLocalIssuer ? "" : authority?.directory;
  const isDue = issued === undefined || (directory !== undefined && issued.directory !== directory);
  const details = issued && { issuer: issued.issuer, notBefore: issued.notBefore, notAfter: issued.notAfter };
  const wildcard = coveringWildcard(tx, route);
  const isShared = issued !== undefined && issued.chainPem === wildcard?.issued?.chainPem;
  // A copy may have been on its way when the renewal of the wildcard was requested.
  const renewing = issued?.renewalRequested || (isShared && wildcard.issued?.renewalRequested) || undefined;
  const dependsOnWildcard = isDue || isShared || (renewing && wildcard?.issued?.directory === directory);
  const failure = ownFailure ?? (dependsOnWildcard ? wildcard?.failure : undefined);
  const ordering = failure === undefined && (isDue || renewing || order !== undefined);
  return RouteCertificate.fromPartial({
    source: authority ? "acme" : "local",
    ...details,
    ordering,
    failure,
    renewing,
  });
};
