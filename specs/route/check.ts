// Validates the routes of one service. What passes has no character with a meaning in the proxy's configuration.
import type { Problem } from "#base/errors.ts";
import { canonicalPrefix, readBlock } from "#net/ipam/prefix.ts";
import { isAddress } from "#net/model/cidr.ts";
import type { Route } from "#proto/gen/route.ts";
import { type PortConfig, PortProtocol, type ServiceSpec } from "#proto/gen/types.ts";
import { isNot } from "#proto/model/reasons.ts";
import { PROXY_PORTS, routeKey } from "#proto/model/route.ts";
import { isJob } from "#proto/model/service.ts";
import type { Issues } from "#specs/issues.ts";
import { MAX_HOST_LENGTH } from "./defaults.ts";
import { SCHEME_PORTS } from "./text.ts";

export const MAX_PATH_LENGTH = 255;
export const MAX_ROUTE_SOURCES = 256;

const LABEL = /^[a-z\d](?:[a-z\d-]{0,61}[a-z\d])?$/;
const SEGMENT = /^(?!\.\.?$)[\w.~@+=-]+$/;
const CHALLENGES = "/.well-known/acme-challenge/";

export const isProxyPort = ({ protocol, published }: PortConfig): boolean =>
  protocol === PortProtocol.TCP && PROXY_PORTS.includes(published);

const tooLong = (text: string, most: number): Problem => ({
  reason: `it has ${text.length} characters`,
  remedy: `Use at most ${most}`,
});

const hostProblem = ({ host, scheme }: Route): Problem | undefined => {
  if (host.length > MAX_HOST_LENGTH) return tooLong(host, MAX_HOST_LENGTH);
  const reason = `${JSON.stringify(host)} is not a host name`;
  const name = host.replace(/^\*\./, "");
  const labels = name.split(".");
  if (isAddress(name) || /^\d+$/.test(labels.at(-1)!))
    return { reason, remedy: "Use a DNS name. For clients that use an address, publish a port" };
  if (name.includes("*")) return { reason, remedy: 'Write a wildcard as the first label: "*.example.com"' };
  if (/[:/]/.test(name)) return { reason, remedy: "Give the protocol, the path and the port separately" };
  if (!labels.every((label) => LABEL.test(label)))
    return { reason, remedy: 'Use up to 63 letters, digits and inner "-" between dots, like "shop.example.com"' };
  if (name === host || scheme !== "https" || labels.length > 1) return undefined;
  return { reason: `clients accept no certificate for ${host}`, remedy: `Add a label, like "*.apps.${name}"` };
};

const pathProblem = (path: string): Problem | undefined => {
  if (path.length > MAX_PATH_LENGTH) return tooLong(path, MAX_PATH_LENGTH);
  const reason = `${JSON.stringify(path)} is not a valid path`;
  const [first, ...segments] = path.split("/");
  if (first !== "") return { reason, remedy: 'Begin it with "/"' };
  if (path.includes("*")) return { reason, remedy: 'Leave out the "*": a path also matches all paths below it' };
  if (!segments.every((segment) => SEGMENT.test(segment)))
    return { reason, remedy: 'Use ASCII letters, digits and "-_.~@+=" between single slashes, without "." and ".."' };
  if (!`${path}/`.startsWith(CHALLENGES)) return undefined;
  return { reason: `the cluster answers ${CHALLENGES} itself`, remedy: "Use another path" };
};

export const checkSources = (issues: Issues, field: string, sources: readonly string[]): void => {
  const most = MAX_ROUTE_SOURCES;
  if (!issues.check(sources.length <= most, field, `it has ${sources.length} sources`, `Use at most ${most}`)) return;
  for (const [i, source] of sources.entries()) {
    const at = `${field}[${i}]`;
    if (readBlock(source) === undefined)
      issues.add(at, isNot(source, "an address or a CIDR"), 'Write it like "192.0.2.0/24"');
    else if (canonicalPrefix(source) !== source)
      issues.add(at, isNot(source, "the start of a subnet"), `Write ${canonicalPrefix(source)}, or the address alone`);
  }
};

const redirectProblem = ({ redirect, ...route }: Route): Problem | undefined => {
  if (redirect === undefined) return undefined;
  if (/[:/*]/.test(redirect))
    return {
      reason: `${JSON.stringify(redirect)} is not a host name`,
      remedy: "Write only the host: requests keep their path and query",
    };
  if (redirect === route.host) return { reason: `${redirect} would redirect to itself`, remedy: "Name another host" };
  return hostProblem({ ...route, host: redirect });
};

/** The fields that a kind of route has no use for. */
const UNUSED: readonly (readonly [isKind: (route: Route) => boolean, kind: string, fields: (keyof Route)[]])[] = [
  [
    ({ scheme }) => scheme === "tls",
    "protocol tls, which the proxy does not decrypt",
    ["path", "sticky", "certificate", "redirect", "stripPath", "backend", "basicAuth", "issuer"],
  ],
  [
    ({ redirect }) => Boolean(redirect),
    "a redirect",
    ["port", "allowFrom", "sticky", "stripPath", "backend", "basicAuth"],
  ],
  [({ scheme }) => scheme === "http", "protocol http", ["issuer"]],
  [({ certificate }) => certificate !== "", "a certificate from a secret", ["issuer"]],
  [({ path }) => path === "", "no path", ["stripPath"]],
];

export const hasUseFor = (route: Route, field: keyof Route): boolean =>
  !UNUSED.some(([isKind, , fields]) => isKind(route) && fields.includes(field)) &&
  !(field === "certificate" && route.scheme === "http");

const checkOptions = (issues: Issues, at: string, route: Route): void => {
  const { backend, issuer } = route;
  if (backend && !["https", "h2c"].includes(backend))
    issues.add(`${at}.backend`, isNot(backend, "a protocol of backends"), "Use http, https or h2c");
  if (issuer && issuer !== "local")
    issues.add(`${at}.issuer`, isNot(issuer, "an issuer"), "Use local, or leave it out");
  for (const [field, value] of Object.entries(route)) {
    const isSet = Array.isArray(value) ? value.length > 0 : Boolean(value);
    const [, kind] = UNUSED.find(([isKind, , fields]) => isKind(route) && fields.some((each) => each === field)) ?? [];
    if (isSet && kind) issues.add(`${at}.${field}`, `it has no meaning in a route with ${kind}`, "Leave it out");
  }
};

const checkRoute = (issues: Issues, at: string, route: Route): void => {
  const { port, scheme, sticky, certificate, redirect } = route;
  const problems = { host: hostProblem(route), path: pathProblem(route.path), redirect: redirectProblem(route) };
  for (const [name, problem] of Object.entries(problems))
    if (problem !== undefined) issues.add(`${at}.${name}`, problem.reason, problem.remedy);
  if (!redirect)
    issues.check(port >= 1 && port <= 65_535, `${at}.port`, `${port} is not a valid port`, "Use 1 to 65535");
  issues.check(
    Object.hasOwn(SCHEME_PORTS, scheme),
    `${at}.scheme`,
    isNot(scheme, "a protocol of routes"),
    "Use https, http or tls, or publish a port without a host name",
  );
  issues.check(["", "cookie"].includes(sticky), `${at}.sticky`, isNot(sticky, "a method"), "Use cookie or none");
  issues.check(
    certificate === "" || scheme !== "http",
    `${at}.certificate`,
    "a route with protocol http has no certificate",
    "Use https, or leave it out",
  );
  checkSources(issues, `${at}.allowFrom`, route.allowFrom);
  checkOptions(issues, at, route);
};

/** Why two routes of one host can't both use port 443. Their certificates are compared elsewhere. */
export const hostConflict = (route: Route, other: Route): (Problem & { readonly field: string }) | undefined => {
  if (route.scheme !== other.scheme)
    return {
      field: "scheme",
      reason: `${route.host} has routes with https and with tls, but the proxy can't see paths without decrypting`,
      remedy: "Give one of them another host",
    };
  if (route.issuer === other.issuer) return undefined;
  const reason = `only some routes of ${route.host} have issuer local`;
  return { field: "issuer", reason, remedy: "Write it in all of them, or in none" };
};

/** Validates routes after `routeDefaults`: each one, and conflicts within the service. */
export const checkRoutes = (issues: Issues, spec: ServiceSpec): void => {
  if (spec.routes.length === 0) return;
  issues.check(!isJob(spec), "routes", "a job can't have routes", "Use mode replicated or global");
  const schemes = new Map<string, string>();
  const secured = new Map<string, Route>();
  for (const [i, route] of spec.routes.entries()) {
    const { host, scheme, certificate } = route;
    const [at, key, found] = [`routes[${i}]`, routeKey(route), issues.list.length];
    checkRoute(issues, at, route);
    if (issues.list.length > found) continue;
    const remedy =
      schemes.get(key) === scheme || [scheme, schemes.get(key)].includes("tls")
        ? "Keep one, or give them different paths"
        : "Keep one: https redirects http";
    issues.check(!schemes.has(key), at, `${key} has two routes`, remedy);
    schemes.set(key, scheme);
    if (scheme === "http" || issues.list.length > found) continue;
    const first = secured.get(host) ?? route;
    secured.set(host, first);
    const conflict = hostConflict(route, first);
    if (conflict) issues.add(`${at}.${conflict.field}`, conflict.reason, conflict.remedy);
    else
      issues.check(
        first.certificate === certificate,
        `${at}.certificate`,
        `the routes of ${host} have different certificates`,
        "Name the same secret in all of them",
      );
  }
  for (const [i, port] of spec.ports.entries())
    if (isProxyPort(port))
      issues.add(
        `ports[${i}].published`,
        `the routes of this service need tcp port ${port.published} on all nodes`,
        "Remove the port, or publish another one",
      );
};
