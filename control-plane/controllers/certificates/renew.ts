// Marks certificates for renewal at a user's request. The leader then replaces them like those that are due (plan.ts).
import { fieldError } from "#base/errors.ts";
import { forEachInSteps, type Steps } from "#base/steps.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import type { Route } from "#proto/gen/route.ts";
import type { RenewCertificatesRequest, RenewCertificatesResponse } from "#proto/gen/route_status.ts";
import type { HostCertificate } from "#proto/gen/types.ts";
import { isWildcard } from "#proto/model/certificate.ts";
import { routesOf } from "#proto/model/route.ts";
import { coveringWildcard } from "./route-certificate.ts";

const routeOf = (routes: ReadonlyMap<string, Route>, host: string): Route => {
  const route = routes.get(host);
  if (route === undefined)
    throw fieldError(
      "not_found",
      "host",
      `${JSON.stringify(host)} has no route with HTTPS`,
      "Write the host of a route without its scheme, and a wildcard with its star. See `tsctl route ls`",
    );
  if (route.certificate === "") return route;
  throw fieldError(
    "invalid",
    "host",
    `the certificate of ${host} is in secret ${route.certificate}, so the cluster can't renew it`,
    `Get one with a new key from its issuer, and run \`tsctl secret rotate ${route.certificate} FILE\``,
  );
};

/** A key is replaced wherever it is in use. A host's wildcard counts too, because the host would get that key next. */
const rowsFor = (tx: ReadTx, routes: readonly Route[]): HostCertificate[] => {
  const own = routes.flatMap((route) => [tx.get("certificate", route.host), coveringWildcard(tx, route)]);
  const ids = new Set(own.map((row) => row?.id));
  const keys = new Set(own.flatMap((row) => row?.issued?.keyPem ?? []));
  return [...tx.all("certificate")].filter(({ id, issued }) => ids.has(id) || (issued && keys.has(issued.keyPem)));
};

/** An order in progress stays, because no node has had its key. */
const marked = (row: HostCertificate): HostCertificate => ({
  ...row,
  // A route that comes back must not get the former key.
  issued: row.issued && row.unusedSince === undefined ? { ...row.issued, renewalRequested: true } : undefined,
  failure: row.failure?.code === "rate_limited" ? row.failure : undefined,
});

/** Throws TswarmError: invalid, not_found, unsupported. */
export const requestRenewal = function* (
  tx: Tx,
  { hosts, all }: RenewCertificatesRequest,
): Steps<RenewCertificatesResponse> {
  if (all === hosts.length > 0)
    throw fieldError("invalid", "host", all ? "it contradicts --all" : "it is missing", "Give either hosts or --all");
  const secured = tx
    .routedServices()
    .flatMap(routesOf)
    .filter(({ scheme }) => scheme === "https");
  const routes = new Map(secured.map((route) => [route.host, route]));
  const named = hosts.map((host) => routeOf(routes, host));
  const rows = all ? [...tx.all("certificate")] : rowsFor(tx, named);
  // Wildcards come first, because the write may be divided, and a marked host takes the key of an unmarked wildcard.
  rows.sort((a, b) => Number(isWildcard(b.id)) - Number(isWildcard(a.id)));
  yield* forEachInSteps(rows, (row) => void tx.put("certificate", marked(row)));
  const candidates = new Set(all ? routes.keys() : [...hosts, ...rows.map(({ id }) => id)]);
  const renewed = [...candidates].filter((host) => tx.needsCertificate(host));
  return {
    hosts: renewed,
    serviceIds: [...new Set(renewed.flatMap((host) => tx.servicesByHost(host).map(({ id }) => id)))],
    secrets: all ? [...new Set(secured.flatMap(({ certificate }) => certificate || []))] : [],
  };
};
