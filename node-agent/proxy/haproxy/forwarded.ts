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

/** Each proxy appends its own client. So the list is read from its end, and only while the address so far is trusted. */
const hop = (count: number): string =>
  `http-request set-var(txn.hops) int(${count}) if { var(txn.hops) -m int ${count - 1} } ${isTrusted("var(txn.client)")} ${found(`req.hdr(x-forwarded-for,-${count}),${TO_ADDRESS},set-var(txn.client)`)}`;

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
 * its proxy appends behind one.
 */
export const behindProxies = (listener: Scheme): Forwarding => ({
  rules: `
  http-request set-var(txn.client) src
  http-request set-var(txn.scheme) str(${listener})
  http-request set-var(txn.hops) int(0) if ${isTrusted("src")}
  http-request del-header '^(${OF_CDNS})$' -m reg unless ${found("var(txn.hops)")}
  http-request set-var(txn.scheme) req.hdr(x-forwarded-proto,1),lower,regsub(^ws,http) if ${found("var(txn.hops)")} { req.hdr(x-forwarded-proto,1) -i -m str http https ws wss }
  http-request replace-header x-forwarded-for '^.*"(.*)' '\\1' if ${found("var(txn.hops)")}
  ${Array.from({ length: MOST_HOPS }, (_, i) => hop(i + 1)).join("\n  ")}
  ${REMOVE_FORGED}
  http-request add-header x-forwarded-for %[var(txn.client)]
  http-request add-header x-forwarded-proto %[var(txn.scheme)]
  ${TELL_HOST}`,
  address: "var(txn.client)",
  scheme: "%[var(txn.scheme)]",
  uses: (scheme) => `{ var(txn.scheme) -m str ${scheme} }`,
});
