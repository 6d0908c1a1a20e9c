// Routes as text. Flags and stack files share the short form, which is Uncloud's with an optional path.
import type { Problem } from "#base/errors.ts";
import { Route } from "#proto/gen/route.ts";
import { joinFields, splitFields } from "#specs/flags/csv.ts";
import { splitPair } from "#specs/quantities.ts";
import { routeDefaults } from "./defaults.ts";

export const SCHEME_PORTS: Readonly<Record<string, number>> = { https: 443, http: 80, tls: 443 };

const REMEDY = 'Write it like "shop.example.com:8000/https" or "shop.example.com/api:9000/http"';
/** As in stack files. Flags have dashes. */
export const ROUTE_KEYS = [
  "host",
  "path",
  "port",
  "protocol",
  "allow_from",
  "sticky",
  "certificate",
  "redirect",
  "strip_path",
  "backend",
  "basic_auth",
  "issuer",
] as const;
const dashed = (key: string): string => key.replace("_", "-");
const KEYS = ROUTE_KEYS.map(dashed);
/** The key of flags that removes an option from an existing route. */
const UNSET = "unset";
const OPTIONS = KEYS.filter((key) => !["host", "path", "port", "redirect"].includes(key));
const REPEATABLE = ["allow-from", UNSET];
/** HOST[/PATH][[:PUBLISHED]:PORT[/PROTOCOL]] */
const SHORT = /^([^:/]*)(\/[^:]*)?(?:(?::(\d{1,5}))?:(\d{1,5})(?:\/(\w+))?)?$/;

const isLong = (text: string): boolean => /^"?[\w-]+=/.test(text);

/** Tells routes from published ports. Without a protocol, a host needs a dot, so that a mistyped port is no route. */
export const isRouteText = (text: string): boolean => {
  if (isLong(text)) return splitFields(text).some((field) => /^(host=|protocol=(https?|tls)$)/.test(field));
  const [first = ""] = text.split(/[:/]/, 1);
  return /^https?:\/\/|\/(https?|tls)$/i.test(text) || (first.includes(".") && /\p{L}/u.test(first));
};

const problem = (text: string, what: string, remedy: string = REMEDY): Problem => ({
  reason: `${JSON.stringify(text)} ${what}`,
  remedy,
});

/** Corrects "a.org:80/api", which has the order of a URL. Undefined if no path follows the port. */
const withPathFirst = (text: string): string | undefined => {
  const [, host, port, rest] = /^([^:/]+)(:\d+)(\/[^:]+)$/.exec(text) ?? [];
  if (rest === undefined || /^\/(https?|tls|tcp|udp|sctp)$/i.test(rest)) return undefined;
  const scheme = /^\/https?(?=\/)|\/https?$/;
  return `${host}${rest.replace(scheme, "")}${port}${scheme.exec(rest)?.[0] ?? ""}`;
};

const parseShort = (text: string): Route | Problem => {
  if (text.includes("://")) return problem(text, "is a URL, not a route");
  if (text.endsWith("@host")) return problem(text, "has a host name, which mode host can't have", "Remove @host");
  const meant = withPathFirst(text);
  if (meant !== undefined)
    return problem(text, "can only have /https or /http after the port", `For a path, write ${JSON.stringify(meant)}`);
  const [, host, path = "", published, port = "0", scheme = ""] = SHORT.exec(text) ?? [];
  if (host === undefined) return problem(text, "is not a route");
  if (/^\d*$/.test(host)) return problem(text, "has no host, and the cluster has no domain of its own");
  const route = routeDefaults(Route.fromPartial({ host, path, port: Number(port), scheme }));
  if (published === undefined || Number(published) === SCHEME_PORTS[route.scheme]) return route;
  const why = `asks for port ${published}, but routes use 443 for https and tls, and 80 for http`;
  return problem(text, why, `Remove ":${published}"`);
};

const parseLong = (text: string): Route | Problem => {
  const given = Map.groupBy(splitFields(text).map(splitPair), ([key]) => dashed(key));
  for (const [key, fields] of given) {
    if (!KEYS.includes(key) && key !== UNSET)
      return problem(key, "is not a key of a route", `Use ${KEYS.join(", ")}. Repeat allow-from for each source`);
    if (fields.length > 1 && !REPEATABLE.includes(key))
      return problem(text, `has ${key} twice`, "Use a flag for each route");
    if (key !== "path" && fields.some(([, value]) => value === ""))
      return problem(text, `has no value for ${key}`, `Write ${key}=VALUE`);
  }
  const all = (key: string): string[] => (given.get(key) ?? []).map(([, value]) => value);
  const one = (key: string): string => all(key)[0] ?? "";
  for (const key of all(UNSET).map(dashed)) {
    if (!OPTIONS.includes(key)) return problem(key, "is not an option of a route", `Use ${OPTIONS.join(", ")}`);
    if (given.has(key)) return problem(text, `sets and unsets ${key}`, "Remove one of them");
  }
  if (!/^\d{0,5}$/.test(one("port"))) return problem(one("port"), "is not a port", "Write it like port=8000");
  if (!/^(true|false|)$/.test(one("strip-path")))
    return problem(one("strip-path"), "is no value of strip-path", "Write strip-path=true or strip-path=false");
  return routeDefaults({
    host: one("host"),
    path: one("path"),
    port: Number(one("port")),
    scheme: one("protocol"),
    allowFrom: all("allow-from"),
    sticky: one("sticky"),
    certificate: one("certificate"),
    certificateId: "",
    redirect: one("redirect"),
    stripPath: one("strip-path") === "true",
    backend: one("backend"),
    basicAuth: one("basic-auth"),
    issuer: one("issuer"),
  });
};

/** Like `parseRoute`, but the port may be left out, and is then 0. */
export const parseRoutePattern = (text: string): Route | Problem => (isLong(text) ? parseLong(text) : parseShort(text));

/** Parses "shop.example.com/api:9000/https" or "host=shop.example.com,port=9000,sticky=cookie". */
export const parseRoute = (text: string): Route | Problem => {
  const route = parseRoutePattern(text);
  if ("reason" in route || route.port !== 0 || route.redirect) return route;
  return problem(text, "has no port of the container", isLong(text) ? "Add it like port=8000" : REMEDY);
};

/** The keys that a valid route sets or unsets, with dashes. */
export const namedKeys = (text: string): ReadonlySet<string> => {
  if (!isLong(text)) {
    const [, , , published, , scheme] = SHORT.exec(text) ?? [];
    return new Set(published || scheme ? ["protocol"] : []);
  }
  const fields = splitFields(text).map(splitPair);
  return new Set(fields.map(([key, value]) => dashed(key === UNSET ? value : key)));
};

/** The short form, which leaves out the options. */
const shortRoute = ({ host, path, port, scheme }: Route): string => `${host}${path}:${port}/${scheme}`;

/** The inverse of `parseRoute`. */
export const renderRoute = (route: Route): string => {
  const { host, path, port, scheme, allowFrom, sticky, certificate, redirect, backend, issuer } = route;
  const options = {
    sticky,
    certificate,
    redirect,
    "strip-path": route.stripPath,
    backend,
    "basic-auth": route.basicAuth,
    issuer,
  };
  if (allowFrom.length === 0 && !Object.values(options).some(Boolean)) return shortRoute(route);
  const given = Object.entries({ host, path, port, protocol: scheme, ...options });
  const fields = given.filter(([, value]) => value).map((pair) => pair.join("="));
  return joinFields([...fields, ...allowFrom.map((source) => `allow-from=${source}`)]);
};
