// What a server does with a connection that it has accepted.

import { causesIn, firstFound } from "#diagnosis/paths/causes/cause.ts";
import type { Exchange } from "#diagnosis/paths/causes/server/exchange.ts";
import { answerOverTls, firstUrl } from "#diagnosis/paths/causes/server/exchange.ts";
import { reachedLimit, stuckProcess, withOomKill } from "#diagnosis/paths/causes/server/processes.ts";
import { notReading } from "#diagnosis/paths/causes/server/queues.ts";
import { lastRedirect, redirect, redirectLoop, redirectText } from "#diagnosis/paths/causes/server/redirects.ts";
import { isEnded, isServed, REJECTIONS } from "#diagnosis/paths/causes/server/rejections.ts";
import { isBlocked, withWait } from "#diagnosis/paths/causes/server/waits.ts";
import { noUpgrade } from "#diagnosis/paths/causes/server/websocket.ts";
import { isComplaint } from "#diagnosis/paths/model/complaints.ts";
import { type Evidence, isAnswered, seenAt, wasTried } from "#diagnosis/paths/model/evidence.ts";
import type { Server } from "#diagnosis/paths/model/parties.ts";
import type { Path } from "#diagnosis/paths/model/path.ts";
import { pathOf } from "#diagnosis/paths/model/path.ts";
import { dialogueWith, waitedMs } from "#diagnosis/paths/model/probes.ts";
import type { Problem } from "#diagnosis/paths/model/problem.ts";
import { outcomeText, seconds } from "#diagnosis/paths/model/words.ts";
import type { ProbeResult } from "#proto/gen/control.ts";

const declareCause = causesIn("The server's answer");

/** These say that a server can't serve any page. Others may be about the page that the probe has chosen. */
const OUTAGE_STATUSES = [502, 503, 504];

/** What these statuses often mean behind a route. */
const BEHIND_PROXY: Readonly<Record<number, string>> = {
  426: ". For a WebSocket, write the URL with wss://. Otherwise let a proxy in the container use HTTP/1.1 for its own requests",
  429: ". If it limits requests by address, all clients have that of a proxy: let it read the header X-Forwarded-For",
};

/** Servers that can't fork or open a file often accept a connection, only to close it. */
const exhaustion = ({ server, state }: Exchange, symptom: Problem): Problem | undefined => {
  const processes = isBlocked(state) ? [] : (state?.sockets.flatMap((socket) => socket.processes) ?? []);
  return firstFound(processes, (each) => stuckProcess(server, each)) ?? reachedLimit(server, state, symptom.reason);
};

/** Whether the kernel has killed a process during the request, or during its repetitions. */
const wasKilled = ({ aftermath, state }: Exchange): boolean =>
  (aftermath?.server?.limits?.oomKills ?? 0) > (state?.limits?.oomKills ?? Infinity);

export const tlsExpected = declareCause({
  code: "tls_expected",
  meaning: "The server expects TLS, and gets plain HTTP.",
  find({ path, server, result, program, problem }: Exchange) {
    const found = problem(`${program} expects TLS on port ${server.port}, not plain HTTP`, "Use https://");
    return result.reply === "tls" && { ...found, isNote: !path.httpPath && server.port !== 80 };
  },
});

const notHttp = declareCause({
  code: "not_http",
  meaning: "The server answers a request with another protocol, or shows no sign of HTTP.",
  /** `symptom`: it has closed the connection. An HTTP server whose handler fails still answers what it can't parse. */
  find({ path, server, result, variants, program, problem }: Exchange, symptom?: Problem) {
    const other = problem(
      `${program} answers on port ${server.port}, but not with HTTP/1`,
      `Correct the port. If the program speaks only HTTP/2 there, ${path.forwards ? "give the route the option backend=h2c" : "let it accept HTTP/1.1 too"}`,
    );
    if (symptom === undefined) return result.reply === "data" && Boolean(path.httpPath) && other;
    if (variants?.idle?.reply !== "silent" || variants.garbage?.program?.tls?.outcome !== "ended") return undefined;
    const reason = `${symptom.reason}. It shows no sign of HTTP: it waits for data, and also closes after a malformed request, which HTTP servers usually answer with status 400`;
    return problem(
      reason,
      `Use its HTTP port, or a client for its own protocol. ${server.seeLog} if it should speak HTTP here`,
    );
  },
});

const endOfConnection = ({ path, server, result, program, problem }: Exchange): Problem => {
  const how = result.reply === "reset" ? "it is reset" : "closes it";
  const when = path.page === undefined ? "at once, without any data" : `without an answer to GET ${path.page}`;
  const remedy = `${server.seeLog}. Look for another protocol on this port, limits of connections, lists of allowed clients, and a failing server behind it`;
  return problem(`${program} accepts the connection on port ${server.port}, and ${how} ${when}`, remedy);
};

export const connectionClosed = declareCause({
  code: "connection_closed",
  meaning: "The server closes the connection before it has sent anything, or after an error message.",
  log: "request",
  explainedBy: [...REJECTIONS, notHttp],
  // A server that only receives may close its own direction.
  find: (exchange: Exchange) =>
    !(exchange.path.page === undefined && exchange.state?.halfClosed) && endOfConnection(exchange),
});

const connectionReset = declareCause({
  code: "connection_reset",
  meaning: "The connection is reset before the server has sent anything.",
  log: "request",
  explainedBy: [...REJECTIONS, notHttp],
  find: (exchange: Exchange) => ({
    ...endOfConnection(exchange),
    probe: dialogueWith(exchange.path, exchange.server),
  }),
});

const ended = (exchange: Exchange): Problem | undefined => {
  const cause = exchange.result.reply === "reset" ? connectionReset : connectionClosed;
  if (wasKilled(exchange)) return cause.report(withOomKill(exchange.server, endOfConnection(exchange)));
  const found = cause(exchange);
  return (found && cause.is(found) ? exhaustion(exchange, found) : undefined) ?? found;
};

const hanging = ({ server, program, problem }: Exchange, how: string): Problem =>
  problem(
    `${program} accepts connections on port ${server.port}${how}`,
    `${server.seeLog}, and restart it if it hangs`,
  );

export const slowPageRemedy = ({ seeLog }: Server): string =>
  `If the page is only slow, raise --timeout. Otherwise: ${seeLog}, and restart it if it hangs`;

const noAnswer = declareCause({
  code: "no_answer",
  meaning: "The server keeps connections whose clients have given up without an answer.",
  find(exchange: Exchange) {
    const { server, state } = exchange;
    if (!state?.unanswered) return undefined;
    const how = `, but does not answer: clients sent a request and gave up, and it still holds ${state.unanswered} of their connections`;
    return { ...withWait(server, state, hanging(exchange, how)), isNote: !state.ignoresClose };
  },
});

export const noHttpAnswer = declareCause({
  code: "no_http_answer",
  meaning: "The server reads the request, and does not answer in time. The answer says what its processes wait for.",
  find({ path, server, state, garbage, abandoned }: Exchange, symptom: Problem) {
    // The sockets were read before the wait ended, so a later answer may have been lost. An idle connection shows that, and spares the server.
    const probe = path.isObserved ? undefined : { ...dialogueWith(path, server), httpPath: "" };
    // An HTTP server whose handler hangs still rejects what is no HTTP. One that hangs as a whole does not notice that clients leave.
    if (garbage?.program?.tls?.outcome !== "silent" || abandoned?.server?.unanswered !== 0)
      return { ...withWait(server, state, symptom), probe };
    const remedy = `It ignores other bytes too, and closes when its client does, like a server of another protocol. If it should speak HTTP, ask for http://${path.authority}/`;
    const warning = `${path.client.name} delivers data to ${path.text}. The server reads it and sends no answer, which is a fault only if it should speak HTTP`;
    return { ...withWait(server, state, { ...symptom, remedy }), isNote: true, warning };
  },
});

const silent = (exchange: Exchange): Problem | undefined => {
  const { path, server, program, state } = exchange;
  const unread = hanging(exchange, ", but does not read the requests that have arrived, and never answers");
  if (state?.unread && (path.page === undefined ? state.ignoresClose : state.overdue))
    return exhaustion(exchange, unread) ?? notReading(withWait(server, state, unread));
  if (path.page === undefined) return noAnswer(exchange);
  const request = `GET ${path.page} within ${seconds(waitedMs(path, exchange.result))}`;
  const starved = state?.waitingMs ? reachedLimit(server, state, `${program} does not answer ${request}`) : undefined;
  const unanswered = {
    ...hanging(exchange, ` and reads the request, but does not answer ${request}`),
    remedy: slowPageRemedy(server),
  };
  if (starved || state?.overdue)
    return starved ?? exhaustion(exchange, unanswered) ?? noHttpAnswer(exchange, unanswered);
  // Without a socket that shows the request, it may have been lost, or its answer.
  const remedy = `The program may be slow (raise --timeout), or a firewall or NAT on the way may lose the request or forget the idle connection. ${server.seeLog}: if it has answered, check the idle timeouts on the way`;
  return {
    reason: `${server.name} completes the handshake, but no answer arrives to ${request}`,
    remedy,
    probe: dialogueWith(path, server),
  };
};

const BODY_FAULTS: Readonly<Record<string, string>> = {
  ended: "closes the connection before the last chunk of the body",
  stalled: "does not send the rest of the body in time",
  malformed: "announces chunks (Transfer-Encoding) and sends none",
};

export const bodyTruncated = declareCause({
  code: "body_truncated",
  meaning: "Within its first 256 KiB, the body ends early, stalls, or has malformed chunks.",
  log: "request",
  /** Completes the sentence in the reason of `begun`. */
  find(path: Path, { page }: ProbeResult, begun: Problem) {
    const how = page?.missing
      ? `closes the connection after ${page.length - page.missing} of ${page.length} bytes (Content-Length)`
      : BODY_FAULTS[page?.bodyFault ?? ""];
    const found = { ...begun, reason: `${begun.reason} ${how}` };
    // Without a length, it may be a stream.
    const warning = `${path.client.name} reaches ${path.text}, but the page does not end`;
    return how && { ...found, isNote: page!.bodyFault === "stalled" && !(path.httpPath && page!.length), warning };
  },
});

/** For an error on a page that the user has named. Below 500, the server may be right, so that is a warning. */
export const byStatus = ({ client, text }: Path, status: number, found: Problem): Problem =>
  status >= 500
    ? found
    : {
        ...found,
        isNote: true,
        warning: `${client.name} reaches ${text}, but does not get the page: HTTP status ${status}`,
      };

export const httpError = declareCause({
  code: "http_error",
  meaning:
    "The status is 502, 503 or 504. If the target is a URL, it is any from 500, and behind a route also 400 and 421. Other errors of a URL are warnings.",
  log: "request",
  explainedBy: REJECTIONS,
  find(exchange: Exchange) {
    const [{ path, server, program, problem }, { httpStatus, page }] = [exchange, exchange.result];
    if (httpStatus < 400 || (!path.httpPath && httpStatus === 404)) return undefined;
    const found = problem(
      `${program} answers GET ${path.page} with HTTP status ${httpStatus}${page?.excerpt ? ` ("${page.excerpt}")` : ""}`,
      `The request reaches the program. ${server.seeLog}${path.forwards ? (BEHIND_PROXY[httpStatus] ?? "") : ""}`,
    );
    if (isServed(exchange.variants?.same)) {
      const remedy = `${found.remedy}. If it passes requests on, look for two servers with one name or alias`;
      return byStatus(path, httpStatus, {
        ...found,
        reason: `${found.reason}, but serves the same request at other times`,
        remedy,
      });
    }
    if (wasKilled(exchange)) return withOomKill(server, found);
    const remedy = `${found.remedy}. A port for WebSockets, or a page that needs parameters, may be right to answer so`;
    if (path.forwards && [400, 421].includes(httpStatus)) return { ...found, remedy };
    return path.httpPath
      ? byStatus(path, httpStatus, found)
      : { ...found, isNote: !OUTAGE_STATUSES.includes(httpStatus) };
  },
});

const redirected = (exchange: Exchange): Problem | undefined => {
  const { path, result, redirects, problem } = exchange;
  const last = lastRedirect(firstUrl(path), result, redirects);
  const status = last?.result?.httpStatus ?? 0;
  if (last === undefined) return undefined;
  const saying = (more: string): Problem => problem(redirectText(exchange, last) + more, "See the log of the program");
  const cut = last.result && path.httpPath ? bodyTruncated(path, last.result, saying(", and then")) : undefined;
  if (path.httpPath && status === 0 && !last.isForeign && last.result?.outcome === "answered") {
    const warning = `${path.client.name} reaches ${path.text}, but gets no page after the redirect`;
    const remedy = slowPageRemedy(exchange.server);
    return { ...saying(", which gives no HTTP answer"), remedy, isNote: last.result.reply === "silent", warning };
  }
  if (status < 400) return redirectLoop(exchange, last) ?? redirect(exchange, last) ?? cut;
  const found = saying(`, which has HTTP status ${status}`);
  return httpError.report(path.httpPath ? byStatus(path, status, found) : { ...found, isNote: true });
};

const badBody = ({ path, server, result, program, problem }: Exchange): Problem | undefined =>
  bodyTruncated(path, result, problem(`${program} answers GET ${path.page}, but`, server.seeLog));

/** For an answer over TLS with a status below 400. */
export const pageProblem = (evidence: Evidence, server: Server, handshake: ProbeResult): Problem | undefined => {
  const { httpsPath } = evidence.path;
  if (httpsPath === undefined) return undefined;
  const exchange: Exchange = {
    ...seenAt(evidence, server),
    evidence,
    server,
    path: pathOf({ ...evidence.path, httpPath: httpsPath }),
    result: answerOverTls(handshake),
    state: undefined,
    program: server.name,
    problem: (reason, remedy) => server.problem(server.port, reason, remedy),
  };
  return badBody(exchange) ?? redirected(exchange);
};

/** A variant that is accepted says more than the status. */
const notUpgraded = (exchange: Exchange): Problem | undefined => {
  const symptom = noUpgrade(exchange.path, exchange.result, exchange.problem(exchange.program, ""));
  return symptom && (firstFound(REJECTIONS, (cause) => cause(exchange, symptom)) ?? symptom);
};

/** Only a warning, because a healthy server may send a report with such words, and close. */
const turnedAway = ({ server, result: { lastWords = "" }, program, problem }: Exchange): Problem | undefined => {
  const reason = `${program} accepts the connection on port ${server.port}, says "${lastWords}", and closes it`;
  const remedy = `The network works. Correct what the program names. ${server.seeLog}`;
  if (!isComplaint(lastWords)) return undefined;
  return connectionClosed.report({ ...problem(reason, remedy), isNote: true, warning: reason });
};

export const unknownAnswer = (page: string, { error }: ProbeResult): Problem => ({
  reason: `the answer to GET ${page} is unknown: ${error}`,
  remedy: "Try again, and see `tsctl node ls`",
});

/** Other connections may have passed, but the page that the user has named was not seen. */
const unsent = ({ path, server, result }: Exchange): Problem | undefined => {
  if (!path.httpPath || path.isObserved || isAnswered(result)) return undefined;
  if (!wasTried(result)) return unknownAnswer(path.httpPath, result);
  const reason = `GET ${path.httpPath} was not sent, because ${server.name} ${outcomeText(result)} at times`;
  return { reason, remedy: `Try again. ${server.seeLog}` };
};

/** The causes of an answer, in their order. */
const OF_ANSWER = [unsent, turnedAway, tlsExpected, notHttp, notUpgraded, badBody, httpError, redirected];

export const replyProblem = (exchange: Exchange): Problem | undefined => {
  if (isEnded(exchange.result)) return ended(exchange);
  return exchange.result.reply === "silent" ? silent(exchange) : firstFound(OF_ANSWER, (cause) => cause(exchange));
};
