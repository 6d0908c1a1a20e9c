// A route with its state, and the words that lists have for it.

import { someOf } from "#base/text/some-of.ts";
import type { routeRecord } from "./records-of.ts";
import { duration } from "./text.ts";

export type RouteRecord = Readonly<ReturnType<typeof routeRecord>> & {
  /** Probes have found a task, by its id, that does not listen on the port. */
  readonly closedPort?: Readonly<Record<"task" | "reason", string>> | undefined;
};

/** A URL that the route serves, also if its host is a wildcard. */
export const exampleUrl = (url: string): string => url.replace("//*.", "//any.");

export const hasExpired = ({ certificate }: RouteRecord, now: number): boolean =>
  certificate !== undefined && certificate.notAfter > 0 && certificate.notAfter <= now;

const EXPIRING_MS = 14 * 86_400_000;

/** In the last two weeks, or the last sixth of a short lifetime. The cluster renews its own certificates before that. */
export const isExpiring = ({ certificate }: RouteRecord, now: number): boolean => {
  const { notBefore = 0, notAfter = 0 } = certificate ?? {};
  return notAfter > now && notAfter - now < Math.min(EXPIRING_MS, (notAfter - notBefore) / 6);
};

/** A public name has the local CA, which its route has not chosen, and no authority is being asked for a better certificate. */
export const isPublicOnLocalCa = ({ isLocal, issuer, certificate }: RouteRecord): boolean =>
  certificate?.source === "local" && !certificate.ordering && !certificate.failure && !isLocal && issuer !== "local";

export const lacksBackends = ({ backends, redirect }: RouteRecord): boolean => backends === 0 && !redirect;

/** As in flags. Those that have a column of their own are left out. */
export const optionsText = ({ redirect, stripPath, backend, basicAuth, issuer }: RouteRecord): string =>
  Object.entries({ redirect, "strip-path": stripPath, backend, "basic-auth": basicAuth, issuer })
    .flatMap(([key, value]) => (value ? `${key}=${value}` : []))
    .join(",");

/** Empty for plain HTTP. */
export const issuerText = ({ certificate }: RouteRecord): string => {
  if (certificate === undefined || certificate.notAfter > 0) return certificate?.issuer ?? "";
  return certificate.failure && !certificate.ordering ? "(none)" : "(ordering)";
};

/** "in 89 days", "3 h ago", or nothing without a certificate. */
export const expiryText = ({ certificate }: RouteRecord, now: number): string => {
  if (!certificate?.notAfter) return "";
  const leftMs = certificate.notAfter - now;
  return leftMs > 0 ? `in ${duration(leftMs)}` : `${duration(-leftMs)} ago`;
};

/** The first thing that is wrong with a route. */
export const routeError = (
  route: RouteRecord,
  now: number,
): { readonly code: string; readonly text: string } | undefined => {
  const { certificate, rejections, denial } = route;
  if (certificate?.failure) return { code: certificate.failure.code, text: certificate.failure.message };
  if (hasExpired(route, now)) return { code: "certificate_expired", text: "the certificate has expired" };
  const nodes = rejections.map(({ node }) => node);
  if (rejections[0]) return { code: "route_rejected", text: `rejected on ${someOf(nodes, 2)}: ${rejections[0].error}` };
  if (denial) return { code: "route_denied", text: denial.reason };
  if (route.closedPort) return { code: "route_backends_failing", text: route.closedPort.reason };
  return lacksBackends(route) ? { code: "route_without_backends", text: "no task gets requests" } : undefined;
};
