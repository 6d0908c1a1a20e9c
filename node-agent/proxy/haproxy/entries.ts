// Translates routes and challenges to the entries of the maps that the rules in config.ts read.
import { createHash } from "node:crypto";
import { attempt } from "#base/attempt.ts";
import { familyOf, parseAddress, splitPrefix } from "#net/model/cidr.ts";
import type { Challenge } from "#proto/gen/certificate.ts";
import type { Route } from "#proto/gen/route.ts";
import { routeKey } from "#proto/model/route.ts";
import { backendsOf, type MapName, poolOf } from "./config.ts";

export type Entry = readonly [map: MapName, key: string, value: string];
export type PlacedRoute = { readonly route: Route; readonly serviceId: string; readonly pool: number };

/** 16 hex digits. */
export const digest = (text: string): string => createHash("sha256").update(text).digest("hex").slice(0, 16);

export const poolKey = (serviceId: string, port: number): string => digest(`${serviceId}:${port}`);

/** Why HAProxy can't be given a route. Managers refuse more than this, which only keeps text from becoming syntax. */
export const routeProblem = ({ host, path, port }: Route): string | undefined => {
  if (!/^(\*\.)?[a-z0-9_][a-z0-9._-]{0,252}$/.test(host)) return "host: it is not a DNS name in lower case";
  if (path.length > 2048 || !/^(\/[\w.~@+=-]+)*$/.test(path)) return "path: it is too long or has a special character";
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

const isRestricted = (route: Route): boolean => route.allowFrom.length > 0;
const isGuarded = (route: Route): boolean => isRestricted(route) && route.path !== "";
const isOpen = (route: Route): boolean => !isRestricted(route) && route.sticky === "";

/** Keys end with a slash, as the paths that are looked up do, so only whole segments match. */
export const routeEntries = ({ route, serviceId, pool }: PlacedRoute): Entry[] => {
  const key = `${routeKey(route)}/`;
  const sources = isRestricted(route) ? digest(key) : "-";
  const depth = String(route.path.split("/").length - 1);
  const cookiePath = route.sticky === "" ? "-" : route.path || "/";
  const scheme = route.scheme === "http" ? "http" : "https";
  const [backend] = backendsOf(pool);
  const open = ["http", "https"].map((other) => (other === scheme && isOpen(route) ? backend : "-"));
  const fields = [backend, scheme, sources, depth, cookiePath, ...open, poolKey(serviceId, route.port)];
  const entries = route.allowFrom.flatMap(hexPrefixes).map((hex): Entry => ["sources", `${sources}:${hex}`, "1"]);
  entries.push(["routes", key, fields.join("|")]);
  if (isGuarded(route)) entries.push(["restricted", key.toLowerCase(), depth]);
  return entries;
};

/** The key and the number of the pool in a value of the map "routes". */
export const poolIn = (value: string): [string, number] => [value.split("|").at(-1)!, poolOf(value)];

/** Says which rules the requests for a host need. With a single open route for all paths, one lookup is enough. */
export const hostEntries = (host: string, routes: readonly PlacedRoute[], isChallenged: boolean): Entry[] => {
  if (routes.length === 0) return [];
  if (routes.some(({ route }) => isGuarded(route))) return [["hosts", host, "guarded"]];
  if (isChallenged) return [["hosts", host, "challenged"]];
  const entries: Entry[] = [["hosts", host, "plain"]];
  const { route, pool } = routes[0]!;
  if (routes.length === 1 && route.path === "" && isOpen(route))
    entries.push([route.scheme === "http" ? "simple-http" : "simple-https", host, backendsOf(pool)[0]]);
  return entries;
};

/** Tokens are base64url (RFC 8555, section 8.3). */
export const isValidChallenge = ({ token, keyAuthorization }: Challenge): boolean =>
  /^[\w-]{1,512}$/.test(token) && /^[\w.-]{1,1024}$/.test(keyAuthorization);

export const challengeEntry = ({ token, keyAuthorization }: Challenge): Entry => [
  "challenges",
  `/.well-known/acme-challenge/${token}`,
  keyAuthorization,
];
