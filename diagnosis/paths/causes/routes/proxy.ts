// Why the proxies don't pass a request on.

import { someOf } from "#base/text/some-of.ts";
import { declareCause } from "#diagnosis/paths/causes/routes/match.ts";
import { proxyProtocol } from "#diagnosis/paths/causes/server/rejections.ts";
import type { ProxyAnswer, TaskAnswer } from "#diagnosis/paths/model/evidence.ts";
import { taskParty } from "#diagnosis/paths/model/path.ts";
import type { Problem } from "#diagnosis/paths/model/problem.ts";
import { proxyErrorOf, proxyProtocolRange } from "#diagnosis/paths/model/proxies.ts";
import {
  handshakeOf,
  isRefusal,
  isTurnedAway,
  portOf,
  type RouteExchange,
  routesOfHost,
} from "#diagnosis/paths/model/route-request.ts";
import { outcomeText } from "#diagnosis/paths/model/words.ts";
import { contains } from "#net/model/cidr.ts";
import type { Node } from "#proto/gen/types.ts";
import { nodeName } from "#proto/model/object-names.ts";
import { needsPathGuard, PROXY_HEADERS } from "#proto/model/route.ts";

const nodesOf = (answers: readonly ProxyAnswer[]): string =>
  someOf([...new Set(answers.map(({ node }) => nodeName(node)))], 3);

export const seeNode = (node: Node): string => `See \`tsctl describe node ${nodeName(node)}\``;

/** A node without a proxy forwards to the others, and one may have lost only the other port. */
const isServedAnyway = ({ result }: ProxyAnswer, all: readonly ProxyAnswer[]): boolean =>
  result.program?.tls?.outcome === "completed"
    ? !result.program.tls.wrongName
    : all.some(
        (other) =>
          !proxyErrorOf(other.node) && result.outcome === "answered" && other.result.httpStatus === result.httpStatus,
      );

export const proxyFailing = declareCause({
  code: "proxy_failing",
  meaning: "The proxy of a node does not run, or lacks one of its ports.",
  find({ answers }: RouteExchange, answer: ProxyAnswer) {
    const [node, error] = [nodeName(answer.node), proxyErrorOf(answer.node)];
    const reason = `the proxy of ${node} fails: ${error}`;
    if (error && isServedAnyway(answer, answers))
      return { reason: `This request is answered, but ${reason}`, remedy: "", isNote: true };
    return error && { place: { node }, reason, remedy: seeNode(answer.node) };
  },
});

export const routeRejected = declareCause({
  code: "route_rejected",
  meaning: "A proxy rejects the route or its certificate, and serves the other routes.",
  find({ route: { rejections, url, secret } }: RouteExchange) {
    const [first] = rejections;
    const remedy = `Correct the route${secret && `, or secret ${secret}`}`;
    const reason = `the proxy of ${first?.node} rejects the route: ${first?.error}`;
    return first && { place: { node: first.node }, subject: url, reason, remedy };
  },
});

export const proxyHeaderMissing = ({ cluster, client, answers }: RouteExchange): Problem | undefined => {
  const range = proxyProtocolRange(cluster, client.node);
  const isIgnored = ({ result }: ProxyAnswer): boolean =>
    result.outcome === "answered" && result.httpStatus === 0 && handshakeOf(result) !== "completed";
  if (range === undefined || !answers.some(isIgnored)) return undefined;
  return proxyProtocol.report({
    subject: range,
    reason: `the proxies expect the PROXY protocol from ${client.name}, because the trusted range ${range} includes ${nodeName(client.node!)}`,
    remedy: "List only the load balancers with `tsctl cluster update --trusted-proxy CIDR`, or connect through them",
  });
};

export const accepting = ({ answers, direct, url }: RouteExchange): Problem | string => {
  const closed = answers.find(({ result }) => result.outcome !== "answered");
  if (closed)
    return {
      reason: `port ${portOf(url)} of ${nodeName(closed.node)} ${outcomeText(closed.result)}`,
      remedy: seeNode(closed.node),
    };
  if (answers.length === 0 && direct.length > 0) return "got no request, because a task does not answer";
  return answers[0]
    ? `accepts on port ${portOf(url)} of ${nodesOf(answers)}`
    : { reason: "no node is ready", remedy: "See `tsctl node ls`" };
};

export const sourceDenied = declareCause({
  code: "source_denied",
  meaning: "The route's `allow_from` does not have the client's address.",
  find: ({ route: { url, allowFrom } }: RouteExchange, who: string, remedy: string) => ({
    subject: url,
    reason: `${url} allows only ${someOf(allowFrom, 4)}, so ${who}`,
    remedy,
  }),
});

export const allowFrom = (exchange: RouteExchange): Problem | string | false => {
  const [{ name, outside, node }, { route, answers }] = [exchange.client, exchange];
  if (route.allowFrom.length === 0) return false;
  const refusal = route.scheme === "tls" ? "a closed connection" : "status 403";
  if (outside !== undefined) {
    const range = route.allowFrom.find((prefix) => (outside ? contains(prefix, outside) : prefix.endsWith("/0")));
    if (range) return `allowed by ${range}`;
    const trusted = outside && exchange.cluster.trustedProxies?.sources.find((prefix) => contains(prefix, outside));
    if (trusted) {
      const remedy =
        "The clients of a trusted proxy are judged by their own addresses. To test one, write outside:ADDRESS";
      return sourceDenied(exchange, `${outside} itself gets ${refusal}, although ${trusted} is trusted`, remedy);
    }
    if (outside)
      return sourceDenied(exchange, `${outside} gets ${refusal}`, "Add the address to the route's allow_from");
    return sourceDenied(exchange, `others get ${refusal}`, "To test one client, write outside:ADDRESS");
  }
  const refusing = answers.filter((answer) => isTurnedAway(exchange, answer));
  if (refusing.length === 0) return !answers.some((answer) => isRefusal(exchange, answer)) && `includes ${name}`;
  const address = node?.status?.addr ?? "";
  const isListed = address === "" || route.allowFrom.some((prefix) => contains(prefix, address));
  const source = isListed ? "the address from which it reaches these nodes" : `${address}, the address of its node,`;
  const remedy = `Add ${source} to the route's allow_from, or connect to the service on a common network`;
  return sourceDenied(exchange, `${name} gets ${refusal} from ${nodesOf(refusing)}`, remedy);
};

const PATH_REFUSALS: Readonly<Record<number, string>> = {
  400: "has a dot segment or an invalid escape",
  403: "is another spelling of a path that has allow_from or basic_auth",
};

export const pathRefused = declareCause({
  code: "path_refused",
  meaning: "The proxies refuse a path that a program could read as one that has `allow_from` or `basic_auth`.",
  find({ routes, route, host, url, answers, direct }: RouteExchange) {
    const status = answers[0]?.result.httpStatus ?? 0;
    const isGuarded = needsPathGuard(routesOfHost(routes, host));
    if (route.scheme === "tls" || !/[%;\\A-Z]|\/\//.test(url.pathname)) return undefined;
    const isOwn =
      direct.every(({ result }) => result.httpStatus !== status) && (status === 400 || route.allowFrom.length === 0);
    const reason = `the proxies refuse ${url.pathname} with HTTP status ${status}, because it ${PATH_REFUSALS[status]}`;
    const remedy = "Write the path without doubled slashes, dot segments and needless escapes";
    return isGuarded && isOwn && status in PATH_REFUSALS && { subject: host, reason, remedy };
  },
});

export const headersRejected = declareCause({
  code: "headers_rejected",
  meaning: "The proxies answer 502, because the task's headers are too large, too many or malformed.",
  find({ cluster, route, answers }: RouteExchange, { task, result }: TaskAnswer) {
    const { headBytes = 0, headers = 0, badHeader } = result.page ?? {};
    // The proxy stores some bytes more for the answer, and for each header.
    const [flaw] = [
      badHeader !== undefined && `its header "${badHeader}" is malformed, contradictory or not supported`,
      headBytes + 200 + 8 * headers > PROXY_HEADERS.bytes &&
        `its headers have ${headBytes} bytes, and about ${PROXY_HEADERS.bytes} fit`,
      headers >= PROXY_HEADERS.count && `it has ${headers} headers, and fewer than ${PROXY_HEADERS.count} fit`,
    ].filter(Boolean);
    if (!flaw || !answers.some((answer) => answer.result.httpStatus === 502)) return undefined;
    const reason = `${task.name} answers with HTTP status ${result.httpStatus}, but the proxies reject that answer with 502: ${flaw}`;
    return taskParty(cluster, task).problem(route.url, reason, "Correct the headers in the program");
  },
});
