// The TLS handshake with each server, and whether the client accepts the certificate.

import { causesIn, firstFound } from "#diagnosis/paths/causes/cause.ts";
import { namedServer } from "#diagnosis/paths/causes/server/exchange.ts";
import {
  byStatus,
  connectionClosed,
  httpError,
  noHttpAnswer,
  pageProblem,
  slowPageRemedy,
  unknownAnswer,
} from "#diagnosis/paths/causes/server/replies.ts";
import { noUpgrade } from "#diagnosis/paths/causes/server/websocket.ts";
import { type Evidence, seenAt, wasTried } from "#diagnosis/paths/model/evidence.ts";
import type { Server } from "#diagnosis/paths/model/parties.ts";
import type { Path } from "#diagnosis/paths/model/path.ts";
import { waitedMs } from "#diagnosis/paths/model/probes.ts";
import type { Problem } from "#diagnosis/paths/model/problem.ts";
import { seconds } from "#diagnosis/paths/model/words.ts";
import type { ProbeResult } from "#proto/gen/control.ts";
import type { TlsHandshake } from "#proto/gen/ends.ts";
import { isProxyId } from "#proto/model/route.ts";

const declareCause = causesIn("TLS");
export const UNKNOWN_ISSUER = /SELF_SIGNED|UNABLE_TO_GET_ISSUER|UNABLE_TO_VERIFY_LEAF/;

/** The target as it is named, if its servers can't be addressed one by one. */
export const tlsServersOf = (path: Path): Server[] => {
  // A proxy has no certificate for the name of its node.
  if (!path.tls || (path.tls === "likely" && path.servers.some(({ task }) => task && isProxyId(task.id)))) return [];
  const servers = path.servers.filter(({ address }) => address !== undefined);
  return servers.length > 0 ? servers : [namedServer(path, `the server at ${path.to.host}`)];
};

type Handshake = TlsHandshake & {
  readonly path: Path;
  readonly server: Server;
  /** "the TLS ClientHello for NAME" */
  readonly hello: string;
  /** `how` follows the words that the server accepts the connection. */
  fails(how: string, remedy: string): Problem;
  /** `flaw` is a predicate for the server's certificate. */
  isFlawed(flaw: string, remedy: string): Problem;
};

const filterRemedy = ({ seeLog }: Server): string =>
  `${seeLog}. If it has no such connection, look for a firewall that filters by server name`;

export const notTls = declareCause({
  code: "not_tls",
  meaning: "The server answers the handshake with another protocol.",
  find: ({ outcome, fails }: Handshake) =>
    outcome === "not_tls" && fails("does not answer with TLS", "Correct the port, or use http://"),
});

const tlsEnded = declareCause({
  code: "tls_ended",
  meaning: "The connection is closed or reset after the ClientHello.",
  log: "request",
  find: ({ outcome, hello, server, fails }: Handshake) =>
    outcome === "ended" && fails(`it is closed or reset after ${hello}`, filterRemedy(server)),
});

const tlsUnanswered = declareCause({
  code: "tls_unanswered",
  meaning: "The handshake does not end in time.",
  find: ({ outcome, hello, path, server, fails }: Handshake) =>
    outcome === "silent" &&
    fails(
      `the handshake is not complete ${seconds(waitedMs(path))} after ${hello}`,
      `${filterRemedy(server)} or drops large packets`,
    ),
});

/** This is only a note, because the real client may have one. */
const clientCertificate = ({ code, path, fails }: Handshake): Problem | undefined => {
  if (!/(CERTIFICATE_REQUIRED|ALERT_BAD_CERTIFICATE)$/.test(code)) return undefined;
  const remedy = "If requests fail, check that the client has one that the server trusts";
  const warning = `${path.client.name} gets an answer from ${path.text}, which demands a client certificate. Whether the client has one was not examined`;
  return { ...fails("demands a client certificate, which the probe does not have", remedy), isNote: true, warning };
};

const rejection = ({ code, path: { to }, server, hello, fails }: Handshake, otherwise: string): Problem => {
  if (code.endsWith("UNRECOGNIZED_NAME"))
    return fails(
      `answers ${hello} that it does not serve this name (${code})`,
      `Add ${to.host} to its server names, or use one of them`,
    );
  if (/PROTOCOL_VERSION|UNSUPPORTED_PROTOCOL/.test(code))
    return fails(`speaks neither TLS 1.2 nor 1.3 (${code})`, "Turn on one of these versions in the server");
  return fails(
    `${otherwise} (${code})`,
    `${server.seeLog}. Check its server names and TLS versions, and whether it demands a client certificate`,
  );
};

const tlsAlert = declareCause({
  code: "tls_alert",
  meaning: "The server rejects the handshake, for example for its server name or TLS version.",
  log: "request",
  find: (seen: Handshake) => seen.outcome === "alert" && rejection(seen, `the answer to ${seen.hello} is an alert`),
});

export const tlsFailed = declareCause({
  code: "tls_failed",
  meaning: "The handshake fails in another way.",
  find: (seen: Handshake) => seen.outcome !== "completed" && rejection(seen, "the TLS handshake fails"),
});

const outOfDate = ({ validFrom, validTo, path, isFlawed }: Handshake, state: string): Problem =>
  isFlawed(
    `, or one in its chain, ${state}. It is valid from ${validFrom} to ${validTo}`,
    `Replace the certificate, or correct the clock of ${path.client.place.node}`,
  );

export const certificateExpired = declareCause({
  code: "certificate_expired",
  meaning: "A certificate of the chain has expired, by the clock of the client's node.",
  find: (seen: Handshake) => seen.code === "CERT_HAS_EXPIRED" && outOfDate(seen, "has expired"),
});

const certificateEarly = declareCause({
  code: "certificate_early",
  meaning: "A certificate of the chain is not valid yet, by the clock of the client's node.",
  find: (seen: Handshake) => seen.code === "CERT_NOT_YET_VALID" && outOfDate(seen, "is not valid yet"),
});

export const certificateName = declareCause({
  code: "certificate_name",
  meaning: "The certificate is for other names.",
  find: ({ wrongName, names, path: { to }, isFlawed }: Handshake) =>
    wrongName &&
    isFlawed(` is for ${names}, not for ${to.host}`, `Use one of its names, or issue a certificate for ${to.host}`),
});

export const certificateInvalid = declareCause({
  code: "certificate_invalid",
  meaning: "The certificate has another defect.",
  find: ({ code, isFlawed }: Handshake) =>
    code && !UNKNOWN_ISSUER.test(code) && isFlawed(` is invalid (${code})`, "Replace the certificate"),
});

const filesOf = ({ trustStore }: Handshake): string =>
  trustStore.map(({ path, state }) => (state === "read" ? path : `${path} is ${state}`)).join(", ");

const noTrustStore = declareCause({
  code: "no_trust_store",
  meaning: "The client has no trust store.",
  find(seen: Handshake) {
    const [{ server, issuer }, { client }, files] = [seen, seen.path, filesOf(seen)];
    const reason = `${client.name} has no trust store to verify the TLS certificate of ${server.name}, whose issuer is ${issuer}${files && `: ${files}`}`;
    const remedy =
      "Install the package ca-certificates, or set SSL_CERT_FILE to a readable file with the issuer's certificate";
    return !seen.trustStore.some(({ state }) => state === "read") && client.problem("", reason, remedy);
  },
});

const certificateUntrusted = declareCause({
  code: "certificate_untrusted",
  meaning: "The issuer of the certificate is not in the client's trust store.",
  explainedBy: [noTrustStore],
  find(seen: Handshake) {
    const [{ server, issuer, code }, { client }] = [seen, seen.path];
    const reason = `${client.name} does not trust the TLS certificate of ${server.name}: its issuer ${issuer} leads to no certificate in the trust store (${filesOf(seen)})`;
    const remedy = "Add the issuer's certificate there, or let the server send its intermediate certificates";
    // The node's trust store says nothing about a client outside.
    return code && client.outside === undefined && client.problem(issuer, reason, remedy);
  },
});

const OF_HANDSHAKE = [notTls, tlsEnded, tlsUnanswered, clientCertificate, tlsAlert, tlsFailed];
const OF_CERTIFICATE = [certificateExpired, certificateEarly, certificateName, certificateInvalid];

/** The causes to look for, by how much the client verifies. */
const VERIFYING = {
  nothing: OF_HANDSHAKE,
  certificate: [...OF_HANDSHAKE, ...OF_CERTIFICATE],
  issuer: [...OF_HANDSHAKE, ...OF_CERTIFICATE, certificateUntrusted],
};

export const handshakeProblem = (
  path: Path,
  server: Server,
  seen: TlsHandshake,
  verifies: keyof typeof VERIFYING,
): Problem | undefined => {
  const { name, port } = server;
  const subject = server.address === undefined ? path.text : port;
  const handshake: Handshake = {
    ...{ ...seen, path, server, hello: `the TLS ClientHello for ${path.to.host}` },
    fails: (how, remedy) =>
      server.problem(subject, `${name} accepts the connection on port ${port}, but ${how}`, remedy),
    isFlawed: (flaw, remedy) => server.problem(subject, `the TLS certificate of ${name}${flaw}`, remedy),
  };
  return firstFound(VERIFYING[verifies], (cause) => cause(handshake));
};

const unanswered = (path: Path, server: Server, result: ProbeResult): Problem | undefined => {
  const [reply, request] = [result.program?.tls?.reply, `GET ${path.httpsPath}`];
  const saying = (how: string, remedy: string): Problem =>
    server.problem(server.port, `${server.name} completes the TLS handshake, but ${how}`, remedy);
  if (reply === undefined) return undefined;
  const late = saying(`does not answer ${request} within ${seconds(waitedMs(path, result))}`, slowPageRemedy(server));
  const ofSlowPage = `${path.client.name} reaches ${path.text}, but the server does not answer in time`;
  if (reply === "silent") return noHttpAnswer.report({ ...late, isNote: !path.isWebSocket, warning: ofSlowPage });
  const closes = saying(`closes the connection without an answer to ${request}`, server.seeLog);
  // So does a server of gRPC, or of another protocol.
  const warning = `${path.client.name} reaches ${path.text}, but gets no answer in HTTP/1.1`;
  return connectionClosed.report({ ...closes, isNote: !path.isWebSocket, warning });
};

/** Only notes without `https://`: the program may bring its own trust store, or speak another protocol. */
export const tlsProblems = (evidence: Evidence): (Problem | undefined)[] =>
  tlsServersOf(evidence.path).map((server) => {
    const [{ path }, { handshake }] = [evidence, seenAt(evidence, server)];
    const seen = handshake?.program?.tls;
    if (path.httpsPath && handshake && !wasTried(handshake)) return unknownAnswer(path.httpsPath, handshake);
    if (seen === undefined) return undefined;
    const [{ name, port, seeLog }, status = 0] = [server, seen.httpStatus];
    const error = server.problem(
      port,
      `${name} answers GET ${path.httpsPath} with HTTP status ${status}${seen.page?.excerpt ? ` ("${seen.page.excerpt}")` : ""}`,
      `The network and TLS work. ${seeLog}`,
    );
    const ofRequest =
      noUpgrade(path, { httpStatus: status }, { ...error, reason: name }) ?? unanswered(path, server, handshake!);
    if (ofRequest && !ofRequest.isNote) return ofRequest;
    if (status >= 400) return httpError.report(byStatus(path, status, error));
    const found = handshakeProblem(path, server, seen, "issuer");
    if (found && !found.isNote && path.tls === "required") return found;
    const ofPage = ofRequest ?? pageProblem(evidence, server, handshake!);
    if (ofPage) return ofPage;
    return found && { ...found, isNote: true };
  });
