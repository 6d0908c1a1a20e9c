// The rules that find a request's client, and tell the task about it.
import { found, mapPath } from "./syntax.ts";

export type Scheme = "http" | "https";

export type Forwarding = {
  readonly rules: string;
  /** The sample with the client's address. */
  readonly address: string;
  /** The client's scheme, in the format of logs. */
  readonly scheme: string;
  /** The condition that the client uses this scheme. */
  readonly uses: (scheme: Scheme) => string;
};

/** So many trusted proxies may be in a row. */
const MOST_HOPS = 5;

/** CGI and PHP read other punctuation in a name as "-". */
const FORGED = "^x(_|[^a-z0-9](forwarded|real[^a-z0-9]ip$))";

/** The expression is tried on each header. Browsers send a dozen, and usually no name has an "x". */
const REMOVE_FORGED = `http-request del-header forwarded
  http-request del-header '${FORGED}' -m reg if { req.hdr_names -m sub x }`;

/** A program behind a CDN may believe these. */
const OF_CDNS = [
  "cf.connecting.ip(v6)?",
  "(true.|fastly.|fly.|x.|x.cluster.|x.azure.)?client.?ip",
  "cloudfront.viewer.address",
  "do.connecting.ip",
  "x.original.forwarded.for",
].join("|");

export const isTrusted = (address: string): string => found(`${address},map_ip(${mapPath("trusted")})`);

/** Some proxies add a port and brackets, or write an IPv4 address as IPv6. The result is absent if the text is no address. */
const TO_ADDRESS = String.raw`regsub("'^\\x5b|\\x5d.*'",,g),regsub("'^(::ffff:)?([0-9.]{7,15})(:[0-9]+)?\$'","\\2",i),ipmask(32,128)`;

/** 1 for a trusted address, and else 0. */
const TRUST = `map_ip_int(${mapPath("trusted")},0)`;

/** The peer of the connection is a trusted proxy. */
const PROXIED = found("var(txn.hop)");

/**
 * Each proxy appends its own client. So the list is read from its end, and only while the address so far is trusted. `txn.hop` is the
 * position to read next, or 0.
 */
const hop = (position: number, address: string): string =>
  `http-request set-var(txn.hop) ${address},set-var(txn.client),${TRUST},mul(${position + 1}) if { var(txn.hop) -m int ${position} }`;

/** The first rule spares a plain IPv4 address the expressions of `TO_ADDRESS`. */
const HOPS = [
  `${hop(1, "req.hdr_ip(x-forwarded-for,-1)")} !{ req.hdr(x-forwarded-for,-1) -m sub : }`,
  ...Array.from({ length: MOST_HOPS }, (_, i) => hop(i + 1, `req.hdr(x-forwarded-for,-${i + 1}),${TO_ADDRESS}`)),
].join("\n  ");

const TELL_HOST = "http-request add-header x-forwarded-host %[req.fhdr(host,1)]";

/** For a cluster without trusted proxies. */
export const direct = (listener: Scheme): Forwarding => ({
  rules: `
  ${REMOVE_FORGED}
  option forwardfor
  http-request add-header x-forwarded-proto ${listener}
  ${TELL_HOST}`,
  address: "src",
  scheme: listener,
  uses: (scheme) => (scheme === listener ? "" : "FALSE"),
});

/**
 * Traefik calls the scheme of a WebSocket "ws" or "wss". HAProxy does not split a list after a quote, so a client could hide what
 * its proxy appends behind one. Expressions are expensive, so cheaper rules and conditions come before them.
 */
export const behindProxies = (listener: Scheme): Forwarding => {
  const other = listener === "http" ? "https" : "http";
  const usedScheme = `var(txn.scheme,${listener})`;
  return {
    rules: `
  http-request set-var(txn.hop) src,set-var(txn.client),map_ip_int(${mapPath("trusted")})
  http-request del-header '^(${OF_CDNS})$' -m reg if !${PROXIED} { req.hdr_names -m reg '${OF_CDNS}' }
  http-request set-var(txn.scheme) str(${other}) if ${PROXIED} { req.hdr(x-forwarded-proto,1) -i -m str ${other} ${other.replace("http", "ws")} }
  http-request replace-header x-forwarded-for '^.*"(.*)' '\\1' if ${PROXIED} { req.fhdr(x-forwarded-for) -m sub '"' }
  ${HOPS}
  http-request del-header x-forwarded- -m beg
  ${REMOVE_FORGED}
  http-request add-header x-forwarded-for %[var(txn.client)]
  http-request add-header x-forwarded-proto %[${usedScheme}]
  ${TELL_HOST}`,
    address: "var(txn.client)",
    scheme: `%[${usedScheme}]`,
    uses: (scheme) => `${scheme === listener ? "!" : ""}${found("var(txn.scheme)")}`,
  };
};
