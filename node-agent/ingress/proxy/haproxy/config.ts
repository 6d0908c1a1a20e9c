// HAProxy's configuration. Routes are entries of maps (see entries.ts), and their tasks are servers of numbered backends. The
// only text of users is in basic-auth.ts.

import { CANARY_HEADER, PROXY_HEADERS, READY_PATH } from "#proto/model/route.ts";
import { authRules, authScripts, authSections, type UserLists } from "./basic-auth.ts";
import { behindProxies, direct, isTrusted, type Scheme } from "./forwarded.ts";
import { HOLD_CONNECTIONS, HOLD_REQUESTS, LOAD_HOLD } from "./hold.ts";
import { logRules, SAMPLING, SUCCESSOR } from "./request-lines.ts";
import { answer, field, found, inFolder, mapPath, ofRoute } from "./syntax.ts";
import type { ProxiedTask } from "./types.ts";
import { BAD_GATEWAY, LOAD_UNANSWERED, unansweredRules } from "./unanswered.ts";

export const CERTIFICATE_LIST = "certificates.list";

const COOKIE = "tswarm_task";
const GRPC = "-grpc";
const PASSED = "-tls";

/**
 * A table that counts, by backend, the answers with which tasks reject the form or the host of a request. HAProxy's own counter of
 * 4xx includes 401, 403 and 404, which a healthy route gives to scanners all day.
 */
export const REJECTIONS = "rejections";

/** The key in the map "node" while it is drained or shuts down. */
export const LEAVING = "leaving";

/** What the tasks of a pool speak. "tls" is passed through. */
export type PoolProtocol = "http" | "https" | "h2c" | "tls";

/** A pool is the tasks of one service with one port and protocol. gRPC has a backend of its own. */
export const backendsOf = (pool: number, protocol?: PoolProtocol): string[] =>
  protocol === "tls" ? [`pool${pool}${PASSED}`] : [`pool${pool}`, `pool${pool}${GRPC}`];
export const poolOf = (backend: string): number => Number(/^pool(\d+)/.exec(backend)?.[1]);
export const isPassedThrough = (backend: string): boolean => backend.endsWith(PASSED);

/**
 * Servers that are added at run time ignore `default-server`. An idle connection lasts three to about ten purge delays. With
 * HTTP/1.1, a request is lost if the task closes it at the same moment, which gunicorn does after 2 s.
 */
export const serverOptions = (backend: string, protocol: PoolProtocol): string => {
  if (protocol === "tls") return "";
  const isHttp2 = protocol === "h2c" || backend.endsWith(GRPC);
  const pooling = `pool-max-conn -1 pool-purge-delay ${isHttp2 ? "1s" : "150ms"}`;
  if (protocol !== "https") return isHttp2 ? `${pooling} proto h2` : pooling;
  return `${pooling} ssl verify none sni req.hdr(host),field(1,:),lower${isHttp2 ? " alpn h2" : ""}`;
};

export type HostSettings = { readonly threads: number; readonly ipv6: boolean };

/** What changes the rules, so that clusters without it don't pay for it. */
export type Features = {
  readonly hasTrusted: boolean;
  readonly proxyProtocol: boolean;
  readonly passesThrough: boolean;
  readonly userLists: UserLists;
};

export const NO_FEATURES: Features = { hasTrusted: false, proxyProtocol: false, passesThrough: false, userLists: {} };

const [BACKEND, SCHEME, SOURCES] = [ofRoute("backend"), ofRoute("scheme"), ofRoute("sources")];
const [DEPTH, COOKIE_PATH, PREFIX] = [ofRoute("depth"), ofRoute("cookiePath"), ofRoute("prefix")];

const CHALLENGE = `path,map_str(${mapPath("challenges")})`;
const ANSWER_CHALLENGE = `http-request return status 200 content-type text/plain lf-string %[${CHALLENGE}] if ${found(CHALLENGE)}`;

const ANSWER_READY = `
  http-request return ${answer(503, "503: this node is drained, or shuts down.")} if { path ${READY_PATH} } ${found(`str(${LEAVING}),map_str(${mapPath("node")})`)}
  http-request return ${answer(200, "ready")} if { path ${READY_PATH} }`;

/** Sets `txn.site`, the host of the routes for `txn.host`, which may be a wildcard. `txn.kind` stays unset if there is none. */
const FIND_SITE = `set-var(txn.kind) var(txn.host),regsub("'^[^.]+'",*),set-var(txn.site),map_str(${mapPath("hosts")}) unless ${found(`var(txn.host),set-var(txn.site),map_str(${mapPath("hosts")}),set-var(txn.kind)`)}`;

const RESTRICTED = `acl restricted ${SOURCES} -m len 16`;
const sourceOf = (client: string): string =>
  `set-var-fmt(txn.source) %[${SOURCES}]:%[${client},hex,length]:%[${client},hex] if restricted`;
const IS_REFUSED = `restricted !${found(`var(txn.source),map_beg(${mapPath("sources")})`)}`;

/** The proxy can't cut a text at a variable position, but an expression can refer back to the prefix. */
const STRIP_PATH = String.raw`
  http-request set-header x-forwarded-prefix %[${PREFIX}] if stripped
  http-request set-var(txn.path) ${PREFIX},concat(|,txn.path),regsub("'^([^|]*)[|]\\1/?'",/) if stripped
  http-request set-path %[var(txn.path)] if stripped`;

const WITHOUT_PARAMETERS = `regsub("';[^/]*'",,g)`;
const SINGLE_SLASHES = String.raw`regsub("'[/\\x5c]+'",/,g)`;

/** Refuses a path that leads to a restricted route below the chosen one, if a program reads it as `reading` does. */
const refuseDisguised = (reading: string): string => `
  http-request set-var(txn.reading) ${reading},${SINGLE_SLASHES},lower if guarded
  http-request return ${answer(403, "403: this is another spelling of a path that has allow_from or basic_auth.")} if guarded { var(txn.site),concat(,txn.reading,/),map_beg_int(${mapPath("restricted")},0),sub(txn.depth) gt 0 }`;

/** Paths reach tasks unchanged, and programs differ in how they read them. Only for hosts that need it (`needsPathGuard`). */
const GUARD_PATHS = String.raw`
  acl ambiguous path -m reg '%(00|(?![0-9a-fA-F]{2}))|#'
  acl ambiguous path,url_dec -m reg '[/\x5c][.][.]?([/\x5c;]|$)'
  http-request return ${answer(400, "400: the path has a dot segment or an invalid escape.")} if guarded ambiguous
  http-request set-var(txn.depth) ${DEPTH},add(0) if guarded
  ${refuseDisguised(`path,url_dec,${SINGLE_SLASHES},${WITHOUT_PARAMETERS}`)}
  ${refuseDisguised(`path,${WITHOUT_PARAMETERS},url_dec`)}`;

const TLS = `ssl crt-list ${inFolder(CERTIFICATE_LIST)} strict-sni alpn h2,http/1.1`;

const addresses = (port: number, { ipv6 }: HostSettings): string => `0.0.0.0:${port}${ipv6 ? `,:::${port}` : ""}`;

/** A load balancer with one socket for both families names IPv4 clients as ::ffff:192.0.2.7. */
const PROXY_PROTOCOL = `tcp-request connection expect-proxy layer4 if ${isTrusted("src")}
  tcp-request session set-src src,regsub(^::ffff:,) if { src,regsub(^::ffff:.*[.].*,mapped) -m str mapped }`;

const listeners = (all: string, options: string, { ipv6, proxyProtocol }: HostSettings & Features): string => `
  bind ${all} ${ipv6 ? "v6only" : ""} ${options}
  ${proxyProtocol ? PROXY_PROTOCOL : ""}`;

/** Waits for the first message of TLS, which may have several segments, and reads its server name. All other connections go on to the frontend for HTTPS. */
const passThrough = (settings: HostSettings & Features): string => `
frontend tls from connections
  ${listeners(addresses(443, settings), "", settings)}
  tcp-request inspect-delay 30s
  tcp-request content reject unless { req.len gt 0 }
  tcp-request content accept unless ${found("req.ssl_sni")}
  tcp-request content set-var(txn.host) req.ssl_sni,lower
  tcp-request content accept unless { var(txn.host) -m reg '^[a-z0-9._-]+$' }
  tcp-request content ${FIND_SITE}
  tcp-request content accept unless ${found("var(txn.kind)")} { var(txn.site),concat(/),map_str(${mapPath("routes")}),set-var(txn.route),${field("scheme")} -m str tls }
  ${RESTRICTED}
  tcp-request content ${sourceOf("src")}
  tcp-request content reject if ${IS_REFUSED}
  tcp-request content set-var(txn.backend) ${BACKEND}
  use_backend %[var(txn.backend,decrypt)]

backend decrypt from connections
  server https abns@decrypt send-proxy-v2`;

/**
 * TLS has one line, because each line has its own copy of the certificates. It always has the socket for `passThrough`, to which a
 * replaced process may still connect.
 */
const bindsOf = (scheme: Scheme, settings: HostSettings & Features): string => {
  if (scheme === "http") return listeners(addresses(80, settings), "", settings);
  return `tcp-request connection expect-proxy layer4 unless ${found("src")}
  ${listeners(`abns@decrypt${settings.passesThrough ? "" : `,${addresses(443, settings)}`}`, TLS, settings)}`;
};

/**
 * `allow` skips the remaining rules. After CONNECT or an upgrade to HTTP/2, further requests would pass no rule. A CDN may redirect
 * challenges to HTTPS. `redirect scheme` would keep a ":80".
 */
const frontend = (scheme: Scheme, settings: HostSettings & Features): string => {
  const client = settings.hasTrusted ? behindProxies(scheme) : direct(scheme);
  const cookie = `"${COOKIE}=%s; Path=%[${COOKIE_PATH}]; HttpOnly; SameSite=Lax%[var(txn.secure)]"`;
  return `
frontend ${scheme} from common
  ${bindsOf(scheme, settings)}
  bind abns@${scheme} accept-proxy
  ${logRules(client.address)}
  http-request allow if { stopping }
  http-request deny deny_status 400 if METH_CONNECT
  http-request del-header upgrade if { req.fhdr(upgrade) -i -m reg '\\bh2c?\\b' }
  ${scheme === "http" ? `${ANSWER_CHALLENGE}${ANSWER_READY}` : ""}
  ${client.rules}
  http-request allow if ${client.uses(scheme)} ${found(`req.fhdr(host),map_str(${mapPath(`simple-${scheme}`)}),set-var(txn.backend)`)}
  http-request allow if ${client.uses(scheme)} { req.fhdr(host),map_str(${mapPath("hosts")}) -m str plain } { base,concat(/),map_beg(${mapPath("routes")}),${field(scheme)},set-var(txn.backend) -m beg pool }

  ${scheme === "https" ? ANSWER_CHALLENGE : ""}
  http-request set-var(txn.host) req.fhdr(host),field(1,:),rtrim(.),lower if { req.fhdr(host) -m reg '^[A-Za-z0-9._-]+(:[0-9]*)?$' }
  http-request ${FIND_SITE}
  http-request return ${answer(404, "404: no route has this host and path. See tsctl route ls.")} unless ${found("var(txn.kind)")} { path,set-var(txn.path) -m beg / } ${found(`var(txn.site),concat(,txn.path,/),map_beg(${mapPath("routes")}),set-var(txn.route)`)}
  acl secure ${SCHEME} -m str https tls
  acl redirected ${ofRoute("redirect")} -m reg '^[^-]'
  http-request redirect location https://%[${ofRoute("redirect")}]%[pathq] code 308 if redirected secure
  http-request redirect location ${client.scheme}://%[${ofRoute("redirect")}]%[pathq] code 308 if redirected
  http-request redirect location https://%[var(txn.host)]%[pathq] code 308 if secure ${client.uses("http")}
  http-request return ${answer(421, "421: the route of this host passes TLS through, so it needs a connection of its own.")} if { ${SCHEME} -m str tls }
  http-request set-var(txn.backend) ${BACKEND}
  ${RESTRICTED}
  acl sticky ${COOKIE_PATH} -m beg /
  acl stripped ${PREFIX} -m beg /
  acl locked ${ofRoute("users")} -m len 16
  acl guarded var(txn.kind) -m str guarded
  http-request allow if !guarded !restricted !sticky !stripped !locked

  ${GUARD_PATHS}
  http-request ${sourceOf(client.address)}
  http-request return ${answer(403, `403: the allow_from of this route does not include %[${client.address}].`)} if ${IS_REFUSED}
  ${STRIP_PATH}
  http-request set-var(txn.task) str(none) if sticky
  http-request set-var(txn.task) req.fhdr(cookie),regsub("'^.*?${COOKIE}='",),bytes(0,16) if sticky
  http-request set-var-fmt(txn.secure) "; Secure" if sticky ${client.uses("https")}
  http-request allow unless locked
  ${authRules(settings.userLists, client.address)}
  http-response add-header set-cookie ${cookie} if ${found("var(txn.task)")} !{ srv_name,strcmp(txn.task) eq 0 }
  http-response track-sc0 be_name table ${REJECTIONS} if { status 400 421 }

  use_backend %[var(txn.backend,successor-${scheme})]${GRPC} if { req.fhdr(content-type) -i -m reg '^application/grpc($|[+;])' }
  use_backend %[var(txn.backend,successor-${scheme})]
${["", GRPC].map((suffix) => successor(scheme, suffix)).join("\n")}`;
};

/** A replaced process gets no more changes, so it passes new requests on its connections to the current process. */
const successor = (scheme: Scheme, suffix: string): string => `
backend successor-${scheme}${suffix} from common
  http-reuse never
  ${unansweredRules(suffix === GRPC)}
  server ${SUCCESSOR} abns@${scheme} send-proxy-v2${suffix === GRPC ? " proto h2" : ""}`;

const CONNECTIONS = `
  balance roundrobin
  option redispatch 1
  retries 5
  timeout connect 1200ms
  timeout client 1h
  timeout server 1h
  timeout tunnel 24h
  timeout client-fin 30s
.if version_atleast(2.9)
  timeout client-hs 30s
.endif
  option tcpka
  clitcpka-idle 60s
  srvtcpka-idle 10s
  srvtcpka-intvl 5s
  srvtcpka-cnt 3`;

/** A request is lost if it crosses the close, so a proxy in front must close first. Google's waits for 600 s, and Cloudflare for 900 s. */
const idleTimeout = ({ hasTrusted }: Features): string => (hasTrusted ? "20m" : "2m");

/**
 * All but the pools. The runtime API listens on descriptor 3. It must wait for the command of an agent that stalls, because a
 * closed connection looks like a process that is ending.
 */
export const commonConfig = (settings: HostSettings & Features): string => `
global
  nbthread ${settings.threads}
  fd-hard-limit 131072
  stats socket fd@3 level admin expose-fd listeners
  stats timeout 1h
  ssl-default-bind-options ssl-min-ver TLSv1.2
  ssl-default-bind-ciphers ECDHE+AESGCM:ECDHE+CHACHA20
  ssl-load-extra-files none
  tune.bufsize ${PROXY_HEADERS.bytes + 1_024}
  tune.http.maxhdr ${PROXY_HEADERS.count}
  tune.pattern.cache-size 0
  tune.h2.initial-window-size 262144
  ${LOAD_UNANSWERED}
  ${LOAD_HOLD}
  ${authScripts(settings.userLists)}

defaults connections
  mode tcp${CONNECTIONS}

defaults common
  mode http${CONNECTIONS}
  option idle-close-on-response
  option abortonclose
  option http-no-delay
  timeout http-request 30s
  timeout http-keep-alive ${idleTimeout(settings)}
  http-error ${answer(502, BAD_GATEWAY)}
  http-error ${answer(503, "503: no task of this route accepts connections. See tsctl status.")}
${frontend("http", settings)}
${frontend("https", settings)}
${settings.passesThrough ? passThrough(settings) : ""}
${authSections(settings.userLists)}

backend ${REJECTIONS} from common
  stick-table type string len 32 size 1m store http_req_cnt
`;

const CANARY_SERVER = `var(txn.backend),map_str(${mapPath("canaries")})`;

/** With `http-reuse safe`, an HTTP/2 connection serves one client at a time, so a stream that is not read blocks no other client. */
const FOR_REQUESTS = `
  http-reuse safe
  ${SAMPLING}
  use-server %[${CANARY_SERVER}] if { req.fhdr(${CANARY_HEADER}) -m str 1 } ${found(CANARY_SERVER)}
  use-server %[var(txn.task)] if ${found("var(txn.task)")}`;

const rulesOf = (backend: string): string => {
  if (isPassedThrough(backend)) return `from connections\n  ${HOLD_CONNECTIONS}`;
  return `from common\n  ${HOLD_REQUESTS}\n  ${unansweredRules(backend.endsWith(GRPC))}${FOR_REQUESTS}`;
};

/** `target` is an address with a port. Previews have a second server for a task of the canary, so that they are counted apart. */
export type Server = {
  readonly target: string;
  readonly weight: number;
  readonly task: ProxiedTask;
  readonly isPreview?: true;
};

/** All backends of a pool. @param servers by name */
export const poolConfig = (
  number: number,
  { passesThrough }: Features,
  pool?: { readonly protocol: PoolProtocol; readonly servers: ReadonlyMap<string, Server> },
): string => {
  const backends = [...backendsOf(number), ...(passesThrough ? backendsOf(number, "tls") : [])];
  const serversOf = (backend: string): string[] =>
    pool && backendsOf(number, pool.protocol).includes(backend)
      ? [...pool.servers].map(
          ([name, { target, weight }]) =>
            `  server ${name} ${target} weight ${weight} ${serverOptions(backend, pool.protocol)}\n`,
        )
      : [];
  return backends.map((backend) => `\nbackend ${backend} ${rulesOf(backend)}\n${serversOf(backend).join("")}`).join("");
};
