// `tsctl route logs` and `tsctl route stats`: the requests that the proxies of all nodes have logged.

import { fieldError } from "#base/errors.ts";
import { naturalOrder } from "#base/text/natural-order.ts";
import { matchesWildcard } from "#base/text/wildcard.ts";
import { askNodes, chosenNodes, type Question } from "#control-plane/nodes/dispatcher/ask-nodes.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import { acceptRate, acceptTime } from "#control-plane/state/reports/node-report.ts";
import type { ReadTx, State } from "#control-plane/state/types.ts";
import {
  type RequestLogsRequest,
  RequestLogsResponse,
  type RouteStats,
  type RouteStatsRequest,
  type RouteStatsResponse,
  type RouteTraffic,
} from "#proto/gen/traffic.ts";
import type { Service } from "#proto/gen/types.ts";
import { isObserved } from "#proto/model/canary.ts";
import { wildcardOf } from "#proto/model/certificate.ts";
import { objectName, stackOf } from "#proto/model/object-names.ts";
import { isNot } from "#proto/model/reasons.ts";
import { isStatusPattern, percentile, REQUEST_LOG } from "#proto/model/requests.ts";
import { routeKey, routesOf, routeUrl } from "#proto/model/route.ts";

type Sources = { readonly state: ReadTx & Pick<State, "watch">; readonly broker: Pick<Broker, "follow" | "ask"> };

const isIn = (stacks: readonly string[], service: Service): boolean => {
  const stack = stackOf(service);
  return stacks.length === 0 || (stack !== "" && stacks.some((pattern) => matchesWildcard(pattern, stack)));
};

/** The host of the routes that serve this one, which may be a wildcard. Throws `not_found`, also for the hosts of other stacks. */
const routedHost = (state: ReadTx, host: string, stacks: readonly string[]): string => {
  const isRouted = (each: string): boolean => state.servicesByHost(each).some((service) => isIn(stacks, service));
  const found = [host, wildcardOf(host) ?? host].find(isRouted);
  if (host === "" || found !== undefined) return found ?? "";
  throw fieldError(
    "not_found",
    "host",
    `no route has the host ${JSON.stringify(host)}`,
    "Write it without a scheme or path. See `tsctl route ls`",
  );
};

/** The first answer of each node has past requests. Throws `invalid` and `not_found`. */
export async function* streamRequestLogs(
  { state, broker }: Sources,
  given: RequestLogsRequest,
  signal: AbortSignal,
): AsyncGenerator<RequestLogsResponse> {
  const request = { ...given, host: given.host.toLowerCase(), statuses: [...new Set(given.statuses)] };
  const wrong = request.statuses.find((status) => !isStatusPattern(status));
  if (wrong !== undefined)
    throw fieldError("invalid", "--status", isNot(wrong, "a status"), "Write it like 404 or 5xx");
  if (request.tail > REQUEST_LOG.answered)
    throw fieldError("invalid", "--tail", `${request.tail} is too high`, `Use at most ${REQUEST_LOG.answered}`);
  routedHost(state, request.host, request.stacks);
  const answered = new Set<string>();
  const question: Question<RequestLogsResponse> = {
    nodes: chosenNodes(state, []),
    watch: request.follow,
    withNewNodes: true,
    requestFor: (nodeId) => ({ $case: "requestLogs", value: answered.has(nodeId) ? { ...request, tail: 0 } : request }),
    toAnswer(frame, nodeId) {
      if (frame?.$case !== "requestLogs") return undefined;
      answered.add(nodeId);
      const requests = frame.value.requests
        .slice(0, REQUEST_LOG.answered)
        .map((each) => ({ ...each, at: acceptTime(each.at) }));
      return { ...frame.value, requests };
    },
    toFailure: (error) => RequestLogsResponse.fromPartial({ error }),
  };
  yield* askNodes(state, broker, question, signal);
}

const figuresOf = (
  parts: readonly RouteTraffic[],
): Omit<RouteStats, "url" | "serviceId" | "serviceName" | "version"> => {
  const durations = new Map<number, number>();
  for (const [ms, count] of parts.flatMap((part) => Object.entries(part.durations)))
    durations.set(Number(ms), (durations.get(Number(ms)) ?? 0) + acceptRate(count));
  const sum = (field: "requests" | "errors" | "requestsPerSecond"): number =>
    parts.reduce((total, part) => total + acceptRate(part[field]), 0);
  return {
    requests: sum("requests"),
    errors: sum("errors"),
    requestsPerSecond: sum("requestsPerSecond"),
    medianMs: percentile(durations, 50),
    p99Ms: percentile(durations, 99),
  };
};

type NodeAnswer = {
  readonly nodeId: string;
  readonly hostname: string;
  readonly routes: readonly RouteTraffic[];
  readonly error: string;
};

/** The last minute of each route, added up over all nodes. Throws `not_found`. */
export const getRouteStats = async (
  { state, broker }: Sources,
  request: RouteStatsRequest,
  signal: AbortSignal,
): Promise<RouteStatsResponse> => {
  const host = routedHost(state, request.host.toLowerCase(), request.stacks);
  const question: Question<NodeAnswer> = {
    nodes: state.hasRoutes() ? chosenNodes(state, []) : [],
    watch: false,
    withNewNodes: false,
    requestFor: () => ({ $case: "routeStats", value: { host, stacks: [] } }),
    toAnswer: (frame, nodeId) =>
      frame?.$case === "routeStats" ? { nodeId, hostname: "", routes: frame.value.routes, error: "" } : undefined,
    toFailure: (error, nodeId) => ({ nodeId, hostname: "", routes: [], error }),
  };
  const answers = await Array.fromAsync(askNodes(state, broker, question, signal));
  const byRoute = Map.groupBy(
    answers.flatMap(({ routes }) => routes),
    ({ serviceId, route }) => `${serviceId} ${route}`,
  );
  const services = state.routedServices().filter((service) => isIn(request.stacks, service));
  const routes = services.flatMap((service) =>
    routesOf(service)
      .filter((route) => route.scheme !== "tls" && (host === "" || route.host === host))
      .flatMap((route) => {
        const about = { url: routeUrl(route), serviceId: service.id, serviceName: objectName(service) };
        const parts = byRoute.get(`${service.id} ${routeKey(route)}`) ?? [];
        if (!isObserved(service) || route.redirect) return { ...about, version: "", ...figuresOf(parts) };
        const sides = Object.groupBy(parts, ({ isCanary }) => (isCanary ? "canary" : "former"));
        return (["former", "canary"] as const).map((version) => ({
          ...about,
          version,
          ...figuresOf(sides[version] ?? []),
        }));
      }),
  );
  const warnings = answers.flatMap(({ hostname, error }) =>
    error ? `the requests of ${hostname} are missing: ${error}` : [],
  );
  return { routes: routes.sort((a, b) => naturalOrder(a.url, b.url)), warnings };
};
