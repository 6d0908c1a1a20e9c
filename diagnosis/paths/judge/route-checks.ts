// The checks of a request that passes the proxies. Its two connections, to a proxy and from there to a task, are judged as paths.

import { firstFound } from "#diagnosis/paths/causes/cause.ts";
import { policyDenied } from "#diagnosis/paths/causes/cluster/policy.ts";
import { runningTasks } from "#diagnosis/paths/causes/cluster/tasks.ts";
import { withBackends } from "#diagnosis/paths/causes/connection.ts";
import { routeCertificate, taskHandshake } from "#diagnosis/paths/causes/routes/certificate.ts";
import { noHttpRoute, wrongScheme } from "#diagnosis/paths/causes/routes/match.ts";
import { routeName } from "#diagnosis/paths/causes/routes/name.ts";
import {
  accepting,
  allowFrom,
  headersRejected,
  pathRefused,
  proxyFailing,
  proxyHeaderMissing,
  routeRejected,
  seeNode,
} from "#diagnosis/paths/causes/routes/proxy.ts";
import { routeRedirect } from "#diagnosis/paths/causes/routes/redirects.ts";
import { proxyUntrusted } from "#diagnosis/paths/causes/server/rejections.ts";
import { bodyTruncated, httpError, tlsExpected } from "#diagnosis/paths/causes/server/replies.ts";
import { noUpgrade } from "#diagnosis/paths/causes/server/websocket.ts";
import { inTime } from "#diagnosis/paths/judge/path-checks.ts";
import { pathVerdict } from "#diagnosis/paths/judge/path-verdict.ts";
import {
  type Check,
  isProblem,
  isWarning,
  noteText,
  runChecks,
  type Test,
  type Verdict,
} from "#diagnosis/paths/judge/run-checks.ts";
import { type Evidence, emptyEvidence, type ProxyAnswer, type TaskAnswer } from "#diagnosis/paths/model/evidence.ts";
import type { Problem } from "#diagnosis/paths/model/problem.ts";
import { pathFromProxy, proxyProtocolRange } from "#diagnosis/paths/model/proxies.ts";
import {
  expectsGrpc,
  handshakeOf,
  hasBadBody,
  isBroken,
  isPassedThrough,
  isRedirected,
  isTurnedAway,
  needsPassword,
  type RouteExchange,
  routeExchangeOf,
  speaksHttp1,
  statusesOf,
  statusText,
  wrongAnswer,
} from "#diagnosis/paths/model/route-request.ts";
import { named, outcomeText } from "#diagnosis/paths/model/words.ts";
import { count } from "#diagnosis/records/text.ts";
import { isLoopback } from "#net/model/cidr.ts";
import { nodeName } from "#proto/model/object-names.ts";

/** With the verdicts of its connections that fail. */
type Judged = RouteExchange & { readonly toProxy: Verdict | undefined; readonly toTask: Verdict | undefined };

const seeLogs = ({ route }: Judged): string => `See \`tsctl service logs ${route.serviceName}\``;

const proxy: Test<Judged> = (judged) => [
  ...judged.answers.map((answer) => proxyFailing(judged, answer)),
  routeRejected(judged) ?? proxyHeaderMissing(judged) ?? judged.toProxy?.problem ?? accepting(judged),
];

const tasks: Test<Judged> = ({ cluster, route, answers, direct, toTask }) => {
  if (toTask?.check === "tasks") return toTask.problem;
  const found = answers[0] && runningTasks(emptyEvidence(pathFromProxy(cluster, answers[0].node, route)));
  if (typeof found === "object" || direct.length > 0) return found;
  const reason = `the tasks of ${route.serviceName} are older than the route, and not on the ingress network`;
  return { reason, remedy: `See \`tsctl service ps ${route.serviceName}\`` };
};

const backends: Test<Judged> = (judged) => {
  const { route, direct, toTask } = judged;
  const failing =
    direct.find((each) => isBroken(route, each)) ?? direct.find(({ result }) => result.outcome === "failed");
  const handshakes = direct.map((each) => taskHandshake(judged, each));
  // A lost packet may be why a handshake fails.
  const isLost = toTask?.problem?.code && toTask.check !== "serving";
  if (handshakes.some(isProblem)) return isLost ? toTask.problem : handshakes;
  const reached = `the proxies reach port ${route.port} of ${count(new Set(direct.map(({ task }) => task)).size, "task")}`;
  if (failing === undefined) return [reached, handshakes.find(Boolean)];
  const { node, task, result } = failing;
  const expectsTls = `${task.name} expects TLS on port ${route.port}, but the proxies send plain HTTP`;
  if (result.reply === "tls")
    return tlsExpected.report({
      subject: route.url,
      reason: expectsTls,
      remedy: "Give the route the option backend=https, or a port without TLS",
    });
  const isOpen = result.outcome === "answered";
  if (toTask?.problem && (toTask.problem.code || !isOpen)) return toTask.problem;
  const reason = `from the proxy of ${nodeName(node)}, port ${route.port} of ${task.name} ${isOpen ? `gives no HTTP answer${result.reply === "silent" ? " in time" : ""}` : outcomeText(result)}`;
  const wait = result.reply === "silent" ? ". If the page is only slow, raise --timeout" : "";
  return { reason, remedy: seeLogs(judged) + wait };
};

const isUnserved = (judged: Judged, answer: ProxyAnswer): boolean => {
  const { httpStatus } = answer.result;
  if (isTurnedAway(judged, answer)) return false;
  if (needsPassword(judged)) return httpStatus !== 401;
  // An alert is the task's demand for a client certificate.
  const isPassed = isPassedThrough(judged) && ["completed", "alert"].includes(handshakeOf(answer.result) ?? "");
  return httpStatus >= 500 || (httpStatus === 0 && !isPassed);
};

/** What a route's options keep the probes from seeing. */
const unexamined = (judged: Judged): Problem[] =>
  [
    needsPassword(judged) &&
      "The proxies ask for a password, so no request has passed them, and no redirect was followed",
    judged.route.backend === "h2c" &&
      judged.direct.length > 0 &&
      "The probes don't speak HTTP/2, so each task got only a connection",
    isPassedThrough(judged) &&
      !statusesOf(judged).some(Boolean) &&
      "The tasks don't answer in HTTP/1.1, so only the TLS handshake was examined",
  ].flatMap((reason) => (reason ? { reason, remedy: "", isNote: true } : []));

const unaskedProxies = ({ answers }: Judged): Problem | undefined => {
  const names = [...new Set(answers.flatMap(({ node, isBorrowed }) => (isBorrowed ? nodeName(node) : [])))];
  if (names.length === 0) return undefined;
  const reason = `there was no time to try the routes and certificates of ${named(names)}`;
  return {
    reason,
    remedy: "Raise --timeout",
    isNote: true,
    warning: "the route works, but not all proxies were asked",
  };
};

const answer: Test<Judged> = (judged) => {
  const { url, route, direct, answers, toTask } = judged;
  const refused = pathRefused(judged) ?? firstFound(direct, (each) => headersRejected(judged, each));
  if (refused) return refused;
  // With a password, the client gets what the tasks answer. They may ask for it too.
  const statuses = needsPassword(judged)
    ? direct.map(({ result }) => result.httpStatus).filter((status) => status !== 401)
    : statusesOf(judged);
  const wrong = wrongAnswer(direct);
  const wrongStatus = wrong?.result.httpStatus ?? 0;
  // A program may reject the direct request for a reason that the real one does not have.
  // For a client outside, only the direct one has the client's address.
  const isCertain = wrongStatus >= 500 || (wrong && hasBadBody(wrong.result));
  const isForClient = judged.client.outside !== undefined && proxyUntrusted.is(toTask?.problem);
  const isReal = isCertain || isForClient || statuses.includes(wrongStatus);
  if (wrong && isReal && toTask?.check === "serving" && toTask.problem?.code) return toTask.problem;
  if (wrong && wrongStatus >= 500) {
    const reason = `${wrong.task.name} answers GET ${url.pathname} with HTTP status ${wrongStatus}`;
    return httpError.report({ subject: route.url, reason, remedy: `The route works. ${seeLogs(judged)}` });
  }
  const ofRoute = { subject: route.url, reason: route.url, remedy: "" };
  const notUpgraded = firstFound(statuses, (httpStatus) => noUpgrade(judged.path, { httpStatus }, ofRoute));
  if (notUpgraded) return notUpgraded;
  const error = statuses.find((status) => status >= 400);
  // Tests follow no redirects, and pass with any status below 500.
  if (judged.redirects && speaksHttp1(route) && wrong === undefined && (error === 400 || error === 421)) {
    const reason = `${route.serviceName} serves the request directly, but answers it with HTTP status ${error} as the proxies send it`;
    const remedy = `${seeLogs(judged)}. One difference is that the proxies send the names of headers in lower case`;
    return httpError.report({ subject: route.url, reason, remedy });
  }
  const failing = answers.find((each) => isUnserved(judged, each));
  if (failing === undefined) {
    const ofProxies = `${speaksHttp1(route) ? "only " : ""}the requests through the proxies are answered`;
    const who = isReal ? `${wrong?.task.name} itself answers` : ofProxies;
    const note =
      (isReal && toTask?.warned) ||
      (error !== undefined && { reason: `${who} with HTTP status ${error}`, remedy: seeLogs(judged) });
    const isGrpc = expectsGrpc(route, error);
    const warning = isGrpc ? undefined : `the route works, but ${judged.client.name} does not get the page ${url.href}`;
    const begun = { subject: route.url, reason: `${url.href} begins to answer, but`, remedy: seeLogs(judged) };
    return [
      // The body may fail only at times, or only through a proxy.
      [...direct, ...answers].map(({ result }) => bodyTruncated(judged.path, result, begun)).find(isProblem),
      note && { ...note, isNote: true, warning },
      routeRedirect(judged),
      unaskedProxies(judged),
      ...unexamined(judged),
      statusText(statusesOf(judged)),
    ];
  }
  const status = failing.result.httpStatus;
  const reason = `the request through the proxy of ${nodeName(failing.node)} gets ${status === 0 ? "no answer" : `HTTP status ${status}`}`;
  if (needsPassword(judged))
    return {
      reason: `${reason} instead of 401`,
      remedy: `The node may lack secret ${route.basicAuth}. ${seeNode(failing.node)}`,
    };
  if (route.backend === "h2c" && !isRedirected(judged))
    return {
      reason,
      remedy: `${seeLogs(judged)}. If port ${route.port} does not speak HTTP/2 without TLS, remove backend=h2c from the route`,
    };
  return { reason, remedy: `Try again if the service has just changed. ${seeNode(failing.node)}` };
};

const TO_PROXY: readonly Check<Judged>[] = [
  [
    "route",
    ({ route: { url, redirect, port, serviceName } }) =>
      redirect ? `${url} redirects to ${redirect}` : `${url} leads to port ${port} of ${serviceName}`,
  ],
  ["name", routeName],
  ["proxy", proxy],
  ["certificate", routeCertificate],
];

const TO_TASKS: readonly Check<Judged>[] = [
  ["allow_from", allowFrom],
  ["tasks", tasks],
  ["policy", ({ route: { denial } }) => denial && policyDenied.report({ ...denial, subject: denial.reason })],
  ["backends", backends],
];

/** Judges the way to a proxy. That gives no answer to a trusted node whose probes lack the PROXY protocol. */
const entryVerdict = (evidence: Evidence): Verdict => {
  const [{ cluster, client }, verdict] = [evidence.path, pathVerdict(evidence)];
  return verdict.check === "serving" && proxyProtocolRange(cluster, client.node)
    ? { ...verdict, problem: undefined }
    : verdict;
};

const failing = (verdicts: readonly Verdict[] = []): Verdict | undefined => {
  return verdicts.find(({ problem }) => problem?.code) ?? verdicts.find(({ problem }) => problem) ?? verdicts[0];
};

/** Says which tasks fail like the one that is blamed, unless all do. */
const withTasks = (direct: readonly TaskAnswer[], found: Problem): Problem => {
  const blamed = direct.find(({ task }) => task.name === found.place?.task)?.result;
  const alike = direct.filter(({ result }) => result.httpStatus === blamed?.httpStatus);
  const [backends, tasks] = [direct, alike].map((answers) => [...new Set(answers.map(({ task }) => task))]);
  return withBackends({ backends: backends! }, tasks!, found);
};

export const routeVerdict = (evidence: Evidence): Verdict => {
  const exchange = routeExchangeOf(evidence);
  if (exchange === undefined) {
    const checked = runChecks(
      [["route", (request) => wrongScheme(request) ?? noHttpRoute(request)]],
      evidence.path.viaProxy!,
    );
    return { ...checked, summary: checked.problem!.reason, stations: [], advice: [] };
  }
  const { client, url, route, front, back } = exchange;
  const [toProxy, toTask] = [failing(front?.map(entryVerdict)), back && pathVerdict(back)];
  const checks: Check<Judged>[] = [...TO_PROXY, ...(isRedirected(exchange) ? [] : TO_TASKS), ["answer", answer]];
  // The way in may only have run out of time, which must not hide a cause behind it.
  const isOpen = evidence.isCutShort && toProxy?.problem?.code === undefined;
  const judged = { ...exchange, toProxy: isOpen ? undefined : toProxy, toTask };
  const { notes, ...checked } = runChecks([...checks, ["proxy", () => toProxy?.problem]], judged);
  // A probe that the deadline has ended is no failure of its station.
  const isLate = evidence.isCutShort && checked.problem !== undefined && checked.problem.code === undefined;
  const late = isLate ? runChecks([["time", inTime]], evidence) : undefined;
  const { check, problem: found } = late ?? checked;
  const steps = late ? [...checked.steps.slice(0, -1), ...late.steps] : checked.steps;
  const traced = found && [toProxy, toTask].find((verdict) => verdict?.problem === found);
  const problem = found && withTasks(exchange.direct, found);
  const warned = problem ? undefined : notes.find(isWarning);
  const advice = [
    ...(evidence.notes ?? []),
    ...notes.filter((note) => note !== warned).map(noteText),
    ...(traced?.advice ?? []),
  ];
  if (!problem && isRedirected(exchange) && !exchange.redirects)
    advice.push(`The proxies redirect to ${route.redirect ?? route.url}, which was not examined`);
  const isUnresolved = exchange.lookup?.addresses.every(isLoopback);
  const ifInside = isUnresolved ? ", if it is given a node's address for that name" : "";
  const condition = client.outside === undefined ? ifInside : ", if its packets get as far as the nodes";
  const page = exchange.redirects?.at(-1)?.httpStatus;
  const gets = `${client.name} gets ${steps.at(-1)!.found} from ${url.href}${page ? `, and ${page} after the redirects` : ""}${condition}`;
  const summary = problem?.reason.replace(/\.$/, "") ?? (warned ? `${warned.warning}: ${noteText(warned)}` : gets);
  return { steps, check, problem, warned, summary, stations: traced?.stations ?? [], advice: [...new Set(advice)] };
};
