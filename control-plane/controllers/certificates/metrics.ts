import type { ReadTx } from "#control-plane/state/types.ts";
import type { RouteCertificate } from "#proto/gen/route_status.ts";
import { routesOf } from "#proto/model/route.ts";
import { routeCertificate } from "./route-certificate.ts";

/** Times are in seconds and by host. `failing` counts hosts by the code of their failure. */
export type CertificateMetrics = Record<"expiries" | "lifetimes" | "failing", Record<string, number>>;

export const certificateMetrics = (state: Pick<ReadTx, "get" | "cluster" | "routedServices">): CertificateMetrics => {
  /** If the routes of a host have several certificates, the one that expires first. */
  const byHost = new Map<string, RouteCertificate>();
  for (const route of state.routedServices().flatMap(routesOf)) {
    const certificate = routeCertificate(state, route);
    const known = byHost.get(route.host);
    if (certificate && (!known || certificate.notAfter < known.notAfter)) byHost.set(route.host, certificate);
  }
  const metrics: CertificateMetrics = { expiries: {}, lifetimes: {}, failing: {} };
  for (const [host, { notBefore = 0, notAfter, failure }] of byHost) {
    if (failure) metrics.failing[failure.code] = (metrics.failing[failure.code] ?? 0) + 1;
    if (notAfter === 0) continue;
    metrics.expiries[host] = notAfter / 1_000;
    metrics.lifetimes[host] = (notAfter - notBefore) / 1_000;
  }
  return metrics;
};
