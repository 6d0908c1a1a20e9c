import { attempt } from "#base/attempt.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Route } from "#proto/gen/route.ts";
import { RouteCertificate } from "#proto/gen/route_status.ts";
import type { SharedFile } from "#proto/gen/types.ts";
import { authorityFor } from "#proto/model/certificate.ts";
import { type ChainDetails, readChain } from "./chain.ts";
import { failureMessage } from "./failure.ts";

/** One secret may serve thousands of routes. */
const parsed = new WeakMap<SharedFile, ChainDetails | undefined>();

const detailsOf = (secret: SharedFile): ChainDetails | undefined => {
  if (!parsed.has(secret))
    parsed.set(
      secret,
      attempt(() => readChain(secret.spec!.data)),
    );
  return parsed.get(secret);
};

const ofSecret = (name: string, secret: SharedFile | undefined): RouteCertificate => {
  const details = secret && detailsOf(secret);
  if (details) return RouteCertificate.fromPartial({ source: "secret", ...details });
  const failure = { code: "bad_secret", message: failureMessage({ code: "bad_secret", detail: name }) };
  return RouteCertificate.fromPartial({ source: "secret", failure });
};

/** What clients may know about the certificate of a route. Undefined for plain HTTP. */
export const routeCertificate = (tx: Pick<ReadTx, "get" | "cluster">, route: Route): RouteCertificate | undefined => {
  if (route.scheme !== "https") return undefined;
  if (route.certificate !== "") return ofSecret(route.certificate, tx.get("file", route.certificateId));
  const { issued, order, failure } = tx.get("certificate", route.host) ?? {};
  const authority = authorityFor(route.host, tx.cluster()?.spec?.acme);
  const isDue = issued === undefined || (authority !== undefined && issued.directory !== authority.directory);
  const details = issued && { issuer: issued.issuer, notBefore: issued.notBefore, notAfter: issued.notAfter };
  const ordering = failure === undefined && (isDue || order !== undefined);
  return RouteCertificate.fromPartial({ source: authority ? "acme" : "local", ...details, ordering, failure });
};
