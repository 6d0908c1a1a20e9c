// Translates routes and challenges to the entries of the maps that the rules in config.ts read.

import { createHash } from "node:crypto";
import { attempt } from "#base/attempt.ts";
import { familyOf, parseAddress, splitPrefix } from "#net/model/cidr.ts";
import type { Challenge } from "#proto/gen/certificate.ts";
import type { Route } from "#proto/gen/route.ts";
import { isRestricted, needsPathGuard, routeKey } from "#proto/model/route.ts";
import { backendsOf, LEAVING, type PoolProtocol, poolOf } from "./config.ts";
import { type MapName, ROUTE_FIELDS, type RouteField } from "./syntax.ts";
import type { ProxySettings } from "./types.ts";

export type Entry = readonly [map: MapName, key: string, value: string];
/** A redirect has no pool. */
export type PlacedRoute = { readonly route: Route; readonly serviceId: string; readonly pool: number | undefined };

/** 16 hex digits. */
export const digest = (text: string): string => createHash("sha256").update(text).digest("hex").slice(0, 16);

export const protocolOf = ({ scheme, backend }: Route): PoolProtocol => {
  if (scheme === "tls") return scheme;
  return backend === "https" || backend === "h2c" ? backend : "http";
};

export const poolKey = (serviceId: string, route: Route): string =>
  digest(`${serviceId}:${route.port}:${protocolOf(route)}`);

const NAME = /^[a-z0-9_][a-z0-9._-]{0,252}$/;

/** Why HAProxy can't be given a route. Managers refuse more than this, which only keeps text from becoming syntax. */
export const routeProblem = ({ host, path, port, redirect }: Route): string | undefined => {
  if (!NAME.test(host.replace(/^\*\./, ""))) return "host: it is not a DNS name in lower case";
  if (path.length > 2048 || !/^(\/[\w.~@+=-]+)*$/.test(path)) return "path: it is too long or has a special character";
  if (redirect) return NAME.test(redirect) ? undefined : "redirect: it is not a DNS name in lower case";
  return port >= 1 && port <= 65535 ? undefined : "port: it is not between 1 and 65535";
};

/**
 * The beginnings of the addresses in a prefix, in hex, after the number of digits of their family. HAProxy can't create a list of
 * addresses for a route at run time, but it can look up text. None for an invalid prefix, which so allows nobody.
 */
export const hexPrefixes = (prefix: string): string[] =>
  attempt(() => {
    const { address, length } = splitPrefix(prefix);
    const bits = familyOf(address) === 4 ? 32 : 128;
    const digits = Math.ceil(length / 4);
    const freeBits = digits * 4 - length;
    const first = (parseAddress(address) >> BigInt(bits - length)) << BigInt(freeBits);
    const hex = (value: bigint): string => value.toString(16).toUpperCase().padStart(digits, "0").slice(0, digits);
    return Array.from({ length: 2 ** freeBits }, (_, i) => `${bits / 4}:${hex(first + BigInt(i))}`);
  }) ?? [];

/** The backend for requests with this scheme, if they need no further rule. */
const openBackend = ({ route, pool }: PlacedRoute, scheme: string): string | undefined => {
  const isOpen = route.scheme === scheme && !isRestricted(route) && route.sticky === "" && !route.stripPath;
  return isOpen && pool !== undefined ? backendsOf(pool)[0] : undefined;
};

/** Keys end with a slash, as the paths that are looked up do, so only whole segments match. */
export const routeEntries = (placed: PlacedRoute): Entry[] => {
  const { route, serviceId, pool } = placed;
  const key = `${routeKey(route)}/`;
  const sources = route.allowFrom.length > 0 && digest(key);
  const depth = String(route.path.split("/").length - 1);
  const fields: Record<RouteField, string | false | undefined> = {
    backend: pool !== undefined && backendsOf(pool, protocolOf(route))[0],
    scheme: ["http", "tls"].includes(route.scheme) ? route.scheme : "https",
    sources,
    depth,
    cookiePath: route.sticky !== "" && (route.path || "/"),
    http: openBackend(placed, "http"),
    https: openBackend(placed, "https"),
    redirect: route.redirect,
    prefix: route.stripPath && route.path,
    users: route.basicAuth && digest(route.basicAuthId ?? ""),
    poolKey: poolKey(serviceId, route),
  };
  const entries = route.allowFrom.flatMap(hexPrefixes).map((hex): Entry => ["sources", `${sources}:${hex}`, "1"]);
  entries.push(["routes", key, ROUTE_FIELDS.map((name) => fields[name] || "-").join("|")]);
  if (needsPathGuard([route])) entries.push(["restricted", key.toLowerCase(), depth]);
  return entries;
};

/** The keys and the numbers of the pools in the values of the map "routes". */
export const poolsIn = (values: Iterable<string>): Map<string, number> =>
  new Map([...values].filter((value) => poolOf(value) >= 0).map((value) => [value.split("|").at(-1)!, poolOf(value)]));

/** Says which rules the requests for a host need. With a single open route for all paths, one lookup is enough. */
export const hostEntries = (host: string, routes: readonly PlacedRoute[], isChallenged: boolean): Entry[] => {
  if (routes.length === 0) return [];
  if (needsPathGuard(routes.map(({ route }) => route))) return [["hosts", host, "guarded"]];
  if (isChallenged) return [["hosts", host, "challenged"]];
  const entries: Entry[] = [["hosts", host, "plain"]];
  const { route } = routes[0]!;
  const scheme = route.scheme === "http" ? "http" : "https";
  const backend = routes.length === 1 && route.path === "" && openBackend(routes[0]!, scheme);
  if (backend) entries.push([`simple-${scheme}`, host, backend]);
  return entries;
};

export const settingsEntries = ({ trusted, isLeaving }: ProxySettings): Entry[] => [
  ...trusted.filter((prefix) => hexPrefixes(prefix).length > 0).map((prefix): Entry => ["trusted", prefix, "1"]),
  ...(isLeaving ? [["node", LEAVING, "1"] as const] : []),
];

/** Tokens are base64url (RFC 8555, section 8.3). */
export const isValidChallenge = ({ token, keyAuthorization }: Challenge): boolean =>
  /^[\w-]{1,512}$/.test(token) && /^[\w.-]{1,1024}$/.test(keyAuthorization);

export const challengeEntry = ({ token, keyAuthorization }: Challenge): Entry => [
  "challenges",
  `/.well-known/acme-challenge/${token}`,
  keyAuthorization,
];
