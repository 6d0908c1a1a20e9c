// Routes, their certificates, and the proxies of the nodes.

import { someOf } from "#base/text/some-of.ts";
import type { Cluster } from "#diagnosis/records/cluster.ts";
import {
  exampleUrl,
  hasExpired,
  isExpiring,
  isPublicOnLocalCa,
  lacksBackends,
  type RouteRecord,
} from "#diagnosis/records/routes.ts";
import { duration } from "#diagnosis/records/text.ts";
import { routeKey } from "#proto/model/route.ts";
import { commandLine } from "../command-line.ts";
import { declareKind, type Fault, joined, type Kind } from "../kind.ts";
import { serverHung } from "./connections.ts";
import { journal, NODE, onNode } from "./nodes.ts";
import { SERVICE_KINDS } from "./services.ts";

const ROUTE = { service: "web", urls: ["https://shop.example.com"] };
const CERTIFICATE = { hosts: ["shop.example.com"], secret: "shop_tls" };
const DAY_MS = 86_400_000;

const routesWhere = ({ records }: Cluster, test: (route: RouteRecord) => unknown): RouteRecord[] =>
  [...records.route.values()].filter(test);

const faultOf = <A>({ serviceId }: RouteRecord, args: A): Fault<A> => ({
  args,
  since: 0,
  about: ["routes"],
  concerns: [serviceId],
});

const ofRoute = <A>(route: RouteRecord, args: A): Fault<typeof ROUTE & A> =>
  faultOf(route, { service: route.serviceName, urls: [route.url], ...args });

const ofCertificate = <A>(route: RouteRecord, args: A): Fault<typeof CERTIFICATE & A> =>
  faultOf(route, { hosts: [route.host], secret: route.secret, ...args });

const byCertificate = <A extends typeof CERTIFICATE>(faults: Fault<A>[]): Fault<A>[] =>
  joined(faults, "hosts", ({ secret, hosts }) => secret || hosts.join());

const replaceCommand = ({ secret, hosts }: typeof CERTIFICATE): string =>
  secret
    ? commandLine`tsctl secret rotate ${secret} FILE`
    : commandLine`tsctl route ls --no-trunc --filter ${`host=${hosts[0]}`}`;

const whoRenews = ({ secret }: typeof CERTIFICATE): string =>
  secret ? `It comes from secret ${secret}, so the cluster does not renew it` : "The leader has not renewed it in time";

const proxyFailing = declareKind({
  code: "proxy_failing",
  severity: "wrong",
  example: { ...NODE, nodes: ["node2"], error: "haproxy is not installed" },
  title: ({ nodes }) => `The proxy fails on ${someOf(nodes, 3)}`,
  text: ({ error }) => error,
  remedy: journal,
  find: ({ nodes, records }) =>
    nodes.flatMap((node) => {
      if (!node.proxy?.error) return [];
      const concerns = [node.id, ...new Set([...records.route.values()].map(({ serviceId }) => serviceId))];
      return { ...onNode(node, 0, { nodes: [node.name], error: node.proxy.error }), concerns };
    }),
  join: (faults) => joined(faults, "nodes", ({ error }) => error),
});

const routeRejected = declareKind({
  code: "route_rejected",
  severity: "wrong",
  example: { ...ROUTE, nodes: ["node2"], error: "the key of its certificate is too small", secret: "shop_tls" },
  title: ({ urls, nodes }) => `The proxy rejects ${someOf(urls, 2)} on ${someOf(nodes, 3)}`,
  text: ({ error, secret }) => `${error}. Correct the route${secret && `, or secret ${secret}`}`,
  remedy: ({ service }) => commandLine`tsctl service inspect --pretty ${service}`,
  find: (cluster) =>
    // The proxy also rejects what the managers know to be no certificate.
    routesWhere(
      cluster,
      ({ rejections, secret, certificate }) => rejections.length > 0 && !(secret && certificate?.failure),
    ).map((route) => {
      const { rejections, secret, serviceId } = route;
      const fault = ofRoute(route, { nodes: rejections.map(({ node }) => node), error: rejections[0]!.error, secret });
      return { ...fault, concerns: [serviceId, ...rejections.map(({ nodeId }) => nodeId)] };
    }),
  join: (faults) => joined(faults, "urls", ({ service, nodes, error }) => `${service} ${nodes} ${error}`),
});

/** The authority's request takes the same way as that of any client. */
const OF_THE_WAY = ["name_not_found", "name_points_elsewhere", "port_80_closed"];

const certificateFailing = declareKind({
  code: "certificate_failing",
  severity: "wrong",
  example: {
    ...CERTIFICATE,
    secret: "",
    path: "",
    reason: "port_80_closed",
    error: "port 80 is closed",
    hint: "Open it in the firewall in front of the nodes",
    leftMs: 20 * DAY_MS,
    retryMs: 240_000,
  },
  title: ({ hosts, leftMs }) =>
    leftMs > 0
      ? `The cluster gets no new certificate for ${someOf(hosts, 2)}`
      : `There is no valid certificate for ${someOf(hosts, 2)}`,
  text: ({ error, hint, leftMs, retryMs }) =>
    [
      error,
      hint,
      leftMs > 0 && `The present one expires in ${duration(leftMs)}`,
      retryMs > 0 && `The next attempt is in ${duration(retryMs)}`,
    ]
      .filter(Boolean)
      .join(". "),
  remedy: (args) =>
    OF_THE_WAY.includes(args.reason)
      ? commandLine`tsctl net why outside ${`http://${args.hosts[0]}${args.path}`}`
      : replaceCommand(args),
  find: (cluster) =>
    routesWhere(cluster, ({ certificate }) => certificate?.failure).map((route) => {
      const { code: reason, message: error, remedy: hint, since, retryAt } = route.certificate!.failure!;
      const until = (at: number): number => Math.max(0, at - cluster.now);
      return {
        ...ofCertificate(route, {
          path: route.path,
          reason,
          hint,
          error,
          leftMs: until(route.certificate!.notAfter),
          retryMs: until(retryAt),
        }),
        since,
      };
    }),
  join: (faults) =>
    joined(
      faults.toSorted((a, b) => a.args.leftMs - b.args.leftMs),
      "hosts",
      ({ error, secret, leftMs }) => `${leftMs > 0} ${secret} ${error}`,
    ),
});

const certificateExpired = declareKind({
  code: "certificate_expired",
  severity: "wrong",
  example: CERTIFICATE,
  title: ({ hosts }) => `The certificate for ${someOf(hosts, 2)} has expired`,
  text: whoRenews,
  remedy: replaceCommand,
  find: (cluster) =>
    routesWhere(cluster, (route) => hasExpired(route, cluster.now) && !route.certificate!.failure).map((route) => ({
      ...ofCertificate(route, {}),
      since: route.certificate!.notAfter,
    })),
  join: byCertificate,
});

const certificateExpiring = declareKind({
  code: "certificate_expiring",
  severity: "advice",
  example: { ...CERTIFICATE, leftMs: 9 * DAY_MS },
  title: ({ hosts, leftMs }) => `The certificate for ${someOf(hosts, 2)} expires in ${duration(leftMs)}`,
  text: whoRenews,
  remedy: replaceCommand,
  find: (cluster) =>
    routesWhere(cluster, (route) => isExpiring(route, cluster.now) && !route.certificate!.failure).map((route) =>
      ofCertificate(route, { leftMs: route.certificate!.notAfter - cluster.now }),
    ),
  join: byCertificate,
});

const certificateOrdering = declareKind({
  code: "certificate_ordering",
  severity: "change",
  example: { hosts: CERTIFICATE.hosts },
  title: ({ hosts }) => `A certificate for ${someOf(hosts, 2)} is being ordered`,
  text: () => "HTTPS works as soon as it is issued",
  remedy: () => "tsctl route ls",
  find: (cluster) =>
    routesWhere(cluster, ({ certificate }) => certificate?.notAfter === 0 && !certificate.failure).map((route) =>
      faultOf(route, { hosts: [route.host] }),
    ),
  join: (faults) => joined(faults, "hosts", () => ""),
});

const acmeUnset = declareKind({
  code: "acme_unset",
  severity: "advice",
  example: { hosts: CERTIFICATE.hosts },
  title: ({ hosts }) => `Browsers don't trust the certificate for ${someOf(hosts, 2)}`,
  text: () => "It comes from the local CA, because the cluster has no email address for an authority",
  remedy: () => "tsctl cluster update --acme-email EMAIL",
  find: (cluster) => routesWhere(cluster, isPublicOnLocalCa).map((route) => faultOf(route, { hosts: [route.host] })),
  join: (faults) => joined(faults, "hosts", () => ""),
});

const routeWithoutBackends = declareKind({
  code: "route_without_backends",
  severity: "wrong",
  example: { ...ROUTE, isScaledToZero: true as boolean },
  explainedBy: SERVICE_KINDS,
  title: ({ urls }) => `No task serves ${someOf(urls, 2)}`,
  text: ({ service, isScaledToZero }) =>
    `${service} ${isScaledToZero ? "is scaled to 0" : "has no running task that the proxies can reach"}, so requests fail`,
  remedy: ({ service, isScaledToZero }) =>
    isScaledToZero ? commandLine`tsctl service scale ${`${service}=1`}` : commandLine`tsctl service ps ${service}`,
  find: (cluster) =>
    routesWhere(cluster, lacksBackends).map((route) => {
      const service = cluster.records.service.get(route.serviceId);
      const isScaledToZero = service?.mode === "replicated" && service.desired === 0;
      return {
        ...ofRoute(route, { isScaledToZero }),
        needs: [route.serviceId],
        breaks: [route.url],
        affected: isScaledToZero ? [] : [route.url],
      };
    }),
  join: (faults) => joined(faults, "urls", ({ service }) => service),
});

/** The routes of each loop. Only follows routes with the same path, because no other route can then take the request. */
const redirectLoops = (cluster: Cluster, hasWildcard: boolean) => {
  const redirects = new Map(routesWhere(cluster, ({ redirect }) => redirect).map((each) => [routeKey(each), each]));
  const hosts = new Set(routesWhere(cluster, () => true).map(({ host }) => host));
  return [...redirects.values()].flatMap((route) => {
    const passed = new Set([route]);
    for (const { redirect, path } of passed) {
      const host = hosts.has(redirect!) ? redirect! : redirect!.replace(/^[^.]+/, "*");
      const next = redirects.get(routeKey({ host, path }));
      if (next === route && [...passed].some((each) => each.host.startsWith("*")) === hasWildcard)
        return faultOf(route, { urls: [...passed].map(({ url }) => url).sort() });
      if (next) passed.add(next);
    }
    return [];
  });
};

const routeRedirectLoop = declareKind({
  code: "route_redirect_loop",
  severity: "wrong",
  example: { urls: ["https://example.com", "https://www.example.com"] },
  title: ({ urls }) => `The redirects of ${someOf(urls, 2)} never end`,
  text: () => "These routes redirect to each other. Give one of the hosts a route with a port",
  remedy: () => "tsctl route ls",
  find: (cluster) => redirectLoops(cluster, false),
  join: (faults) => joined(faults, "urls", ({ urls }) => urls.join()),
});

/** Only advice, because the target may have a record of its own that leads to another site. */
const wildcardRedirectLoop = declareKind({
  code: "wildcard_redirect_loop",
  severity: "advice",
  example: { urls: ["https://*.example.com"] },
  title: ({ urls }) => `The redirects of ${someOf(urls, 2)} may never end`,
  text: () =>
    "They lead to a host that only the wildcard covers. If that host points to this cluster, give it a route with a port",
  remedy: () => "tsctl route ls",
  find: (cluster) => redirectLoops(cluster, true),
  join: (faults) => joined(faults, "urls", ({ urls }) => urls.join()),
});

const routeDenied = declareKind({
  code: "route_denied",
  severity: "wrong",
  example: {
    ...ROUTE,
    reason: "system:proxy to web on port 8000/tcp is denied by the policy of web (allow_from)",
    line: "Run `tsctl service update --allow-from-add system:proxy,port=8000 web`",
  },
  title: ({ urls }) => `A network policy blocks ${someOf(urls, 2)}`,
  text: ({ reason, line }) => `${reason}. ${line}`,
  remedy: () => "tsctl policy ls",
  find: (cluster) =>
    routesWhere(cluster, ({ denial }) => denial).map((route) => ({
      ...ofRoute(route, { reason: route.denial!.reason, line: route.denial!.remedy }),
      breaks: [route.url],
    })),
  join: (faults) => joined(faults, "urls", ({ reason }) => reason),
});

const backendsFailing = declareKind({
  code: "route_backends_failing",
  severity: "wrong",
  example: { ...ROUTE, port: 8000, reason: "refused" },
  explainedBy: SERVICE_KINDS,
  title: ({ urls }) => `Requests for ${someOf(urls, 2)} don't reach all tasks`,
  text: ({ service, port, reason }) => `Connections from the proxies to port ${port} of ${service} fail: ${reason}`,
  remedy: ({ urls }) => commandLine`tsctl net why outside ${exampleUrl(urls[0]!)}`,
  find(cluster) {
    const flows = [...cluster.records.flow.values()].filter(
      ({ proxyEnd, failed }) => proxyEnd === "from" && failed > 0,
    );
    return routesWhere(cluster, ({ backends, denial }) => backends > 0 && !denial).flatMap((route) => {
      const { serviceId, port, closedPort } = route;
      const flow = flows.find((each) => each.to === serviceId && each.port === port);
      const reason = (closedPort ?? flow)?.reason;
      if (reason === undefined) return [];
      return {
        ...ofRoute(route, { port, reason }),
        since: flow?.since ?? 0,
        mayBeOlder: true,
        needs: [serviceId],
        breaks: [route.url],
      };
    });
  },
  join: (faults) => joined(faults, "urls", ({ service, port }) => `${service} ${port}`),
});

/** The proxies count by service and port, so all routes to that port are named. */
const requestsFailing = declareKind({
  code: "route_requests_failing",
  severity: "wrong",
  example: { ...ROUTE, port: 8000, statusClass: "5xx", percent: 100, requests: 40, nodes: ["node2"] },
  explainedBy: [routeWithoutBackends, routeDenied, backendsFailing, serverHung, ...SERVICE_KINDS],
  title: ({ urls }) => `Requests for ${someOf(urls, 2)} fail`,
  text: ({ service, port, statusClass, percent, requests, nodes }) =>
    `On ${someOf(nodes, 3)}, ${percent}% of the last ${requests} requests to port ${port} of ${service} got status ${statusClass === "4xx" ? "400 or 421" : "5xx or no answer"}`,
  remedy: ({ urls }) => commandLine`tsctl net why outside ${exampleUrl(urls[0]!)}`,
  find({ nodes, records }) {
    const reports = nodes.flatMap(({ id, name, isReady, drift }) =>
      isReady ? (drift?.failingRequests ?? []).map((report) => ({ ...report, node: name, nodeId: id })) : [],
    );
    return [...records.route.values()].flatMap((route) => {
      const { serviceId, port, url } = route;
      const own = reports.filter((report) => report.serviceId === serviceId && report.port === port);
      return [...Map.groupBy(own, ({ statusClass }) => statusClass)].map(([statusClass, same]) => {
        const sum = (field: "failed" | "requests"): number => same.reduce((total, each) => total + each[field], 0);
        const requests = sum("requests");
        const percent = Math.round((100 * sum("failed")) / requests);
        return {
          ...ofRoute(route, { port, statusClass, percent, requests, nodes: same.map(({ node }) => node) }),
          since: Math.min(...same.map(({ since }) => since)),
          mayBeOlder: true,
          needs: [serviceId, url],
          seenBy: same.length === 1 ? same[0]!.nodeId : undefined,
        };
      });
    });
  },
  join: (faults) => joined(faults, "urls", ({ service, port, statusClass }) => `${service} ${port} ${statusClass}`),
});

export const ROUTE_KINDS: readonly Kind[] = [
  proxyFailing,
  routeRejected,
  certificateFailing,
  certificateExpired,
  routeWithoutBackends,
  routeRedirectLoop,
  routeDenied,
  backendsFailing,
  requestsFailing,
  certificateOrdering,
  certificateExpiring,
  wildcardRedirectLoop,
  acmeUnset,
];
