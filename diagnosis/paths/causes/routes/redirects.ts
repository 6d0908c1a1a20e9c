// Where the redirects of a route lead. Those to a host with routes pass the proxy again.

import { shellWord } from "#base/text/shell-word.ts";
import { certificateProblem } from "#diagnosis/paths/causes/routes/certificate.ts";
import { noHttpRoute, wrongScheme } from "#diagnosis/paths/causes/routes/match.ts";
import {
  CORRECT_REDIRECTS,
  lastRedirect,
  loopText,
  pageText,
  REDIRECTS,
  type Redirect,
  redirect,
  redirectLoop,
} from "#diagnosis/paths/causes/server/redirects.ts";
import { bodyTruncated, byStatus, httpError } from "#diagnosis/paths/causes/server/replies.ts";
import { cookieHeader } from "#diagnosis/paths/model/cookies.ts";
import { findEnd } from "#diagnosis/paths/model/ends.ts";
import type { RouteEvidence } from "#diagnosis/paths/model/evidence.ts";
import { nodeAt } from "#diagnosis/paths/model/path.ts";
import type { Problem } from "#diagnosis/paths/model/problem.ts";
import {
  handshakeOf,
  hostOf,
  matchRoute,
  nearestRoute,
  type RouteExchange,
  type RouteRequest,
  routesOfHost,
} from "#diagnosis/paths/model/route-request.ts";
import { outcomeText } from "#diagnosis/paths/model/words.ts";
import { contains, isLoopback } from "#net/model/cidr.ts";

/** Follows the first proxy's answer. */
export const lastRouteRedirect = (
  { url, routes }: RouteRequest,
  { answers: [first], redirects }: Pick<RouteEvidence, "answers" | "redirects">,
): Redirect | undefined =>
  first &&
  redirects &&
  lastRedirect(
    url.href,
    first.result,
    redirects,
    (next) => next.port !== "" || routesOfHost(routes, hostOf(next)).length === 0,
  );

export const routeRedirect = (exchange: RouteExchange): Problem | undefined => {
  const last = lastRouteRedirect(exchange, exchange);
  const end = last ? last.result : exchange.answers[0]?.result;
  const isOpen = exchange.redirects !== undefined && REDIRECTS.includes(end?.httpStatus ?? 0);
  const warning = `${exchange.client.name} may not get a page`;
  const open = isOpen
    ? { reason: "the redirects were not followed to their end", remedy: "", isNote: true, warning }
    : undefined;
  if (last === undefined) return open;
  const [{ cluster, client, route, routes }, { url, result }] = [exchange, last];
  const [host, page] = [hostOf(url), pageText(url)];
  const leads = `${pageText(exchange.url)} redirects to ${page}`;
  // A relative redirect is a program's.
  const previous = URL.parse(last.locations.at(-2) ?? exchange.url.href);
  const [from, next] = [previous && matchRoute(routes, previous), matchRoute(routes, url)];
  const redirecting = [from, last.isLoop ? next : undefined].find((each) => each?.redirect);
  const ofProgram = from?.stripPath
    ? `${CORRECT_REDIRECTS}, and let it begin paths with the header X-Forwarded-Prefix`
    : CORRECT_REDIRECTS;
  const correct = redirecting ? `Correct redirect=${redirecting.redirect} in the route ${redirecting.url}` : ofProgram;
  const problem = (how: string, remedy = correct): Problem => ({
    subject: route.url,
    reason: leads + how,
    remedy,
  });
  const trust = `Let the program take the scheme from the header X-Forwarded-Proto, because the proxies send it plain HTTP. Otherwise: ${CORRECT_REDIRECTS}`;
  const losesSession = route.backends > 1 && !route.sticky && cookieHeader(last.cookies, url) !== "";
  const sticky = `The requests return a cookie, but go to ${route.backends} tasks in turn. If each keeps its own sessions, give the route the option sticky=cookie. Otherwise: `;
  const [loop, remedy] = loopText(
    last,
    next?.scheme !== "tls" && route.scheme === "https" && !redirecting ? trust : correct,
  );
  if (last.isLoop) return redirectLoop.report(problem(loop, (losesSession ? sticky : "") + remedy));
  const unserved = (found: Problem): Problem => ({
    ...found,
    reason: `${leads}, but ${found.reason}`,
    remedy: `${correct}. Otherwise: ${found.remedy}`,
  });
  if (!last.isForeign) {
    const answers = result ? [{ ...exchange.answers[0]!, result }] : [];
    const unrouted = next
      ? (wrongScheme({ ...exchange, url }) ?? certificateProblem({ ...exchange, url, host, route: next, answers }))
      : noHttpRoute({ ...exchange, url });
    if (unrouted) return unserved(unrouted);
    const status = result?.httpStatus ?? 0;
    if (status === 401 && next?.basicAuth) return undefined;
    if (status === 0 && next?.scheme === "tls" && result && handshakeOf(result) === "completed") return undefined;
    const examine = `See \`tsctl net why ${shellWord(client.name)} ${shellWord(page)}\``;
    const { outside } = client;
    // The node that stands in for the client is turned away.
    if (status === 403 && outside && next?.allowFrom.some((prefix) => contains(prefix, outside)))
      return { ...problem(", which was not examined", examine), isNote: true };
    if (status === 0) return problem(", which gives no HTTP answer", examine);
    return status >= 400
      ? httpError.report(byStatus(exchange.path, status, problem(`, which has HTTP status ${status}`, examine)))
      : (bodyTruncated(exchange.path, result!, problem(", whose server", examine)) ?? open);
  }
  if (["80", "443"].includes(url.port) && routesOfHost(routes, host).length > 0)
    return redirect.report(
      problem(`, but port ${url.port} of the proxies is for ${url.port === "80" ? "plain HTTP" : "HTTPS"}`),
    );
  const isInner =
    !/[.:]/.test(host) || host === "0.0.0.0" || isLoopback(host) || findEnd(cluster, host).kind === "tasks";
  if (client.outside !== undefined && isInner)
    return redirect.report(problem(`, but a client outside can't reach the server at ${host}`));
  const addresses = result?.outcome === "failed" ? undefined : result?.addresses;
  const leadsHere = addresses?.some((address) => !isLoopback(address) && nodeAt(cluster, address));
  if (
    url.port === "" &&
    (leadsHere || (addresses?.length === 0 && !isInner && (redirecting || nearestRoute(routes, host))))
  )
    return unserved(noHttpRoute({ ...exchange, routes: routes.filter((each) => each !== redirecting), url }));
  // A route may redirect to another site on purpose.
  if (result === undefined || result.outcome === "failed" || (client.outside !== undefined && host !== exchange.host))
    return {
      ...problem("", "The way there was not examined"),
      isNote: true,
      warning: redirecting && addresses ? undefined : warning,
    };
  return result.outcome === "answered" ? undefined : redirect.report(problem(`, which ${outcomeText(result)}`));
};
