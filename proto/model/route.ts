// Routes, their certificates, and the proxies that serve them.
import type { Route } from "#proto/gen/route.ts";
import type { Service } from "#proto/gen/types.ts";

/** The TCP ports that the proxy has on every node while the cluster has routes. */
export const PROXY_PORTS: readonly number[] = [80, 443];

export const isProxyPort = (protocol: string, port: number): boolean =>
  protocol === "tcp" && PROXY_PORTS.includes(port);

const PROXY_PREFIX = "proxy-";

/** What a node's proxy has in place of a task id. The ids of tasks have no hyphen. */
export const proxyIdOf = (nodeId: string): string => `${PROXY_PREFIX}${nodeId}`;

/** For example "shop.example.com/api". Only one route in a cluster has it, whatever its scheme. */
export const routeKey = ({ host, path }: Pick<Route, "host" | "path">): string => `${host}${path}`;

/** The id of the route's certificate in node views: that of its secret, or its host. Empty for plain HTTP. */
export const certificateIdOf = ({ scheme, certificateId, host }: Route): string =>
  scheme === "https" ? certificateId || host : "";

/** The ids of the secrets that the proxies need for a route. */
export const secretIdsOf = ({ certificateId, basicAuthId }: Route): string[] =>
  [certificateId, basicAuthId].flatMap((id) => id || []);

/** The ports of containers to which the routes lead. A redirect has none. */
export const routedPorts = (routes: readonly Route[]): number[] => routes.flatMap(({ port }) => port || []);

type Restriction = Pick<Route, "path" | "allowFrom" | "basicAuth">;

export const isRestricted = ({ allowFrom, basicAuth }: Restriction): boolean =>
  allowFrom.length > 0 || Boolean(basicAuth);

/** Whether a path such as "//admin" or "/open/../secret" could lead past a restriction among these routes of one host. */
export const needsPathGuard = (routes: readonly Restriction[]): boolean =>
  routes.some((route) => isRestricted(route) && (route.path !== "" || routes.length > 1));

/** The proxies answer it on port 80, for load balancers. */
export const READY_PATH = "/.tswarm/ready";

/** The routes that nodes serve for a service. They become free when its removal begins. */
export const routesOf = (service: Service | undefined): readonly Route[] =>
  service?.pendingDelete ? [] : (service?.spec?.routes ?? []);

export const isRouted = (service: Service | undefined): boolean => routesOf(service).length > 0;

export const isProxyId = (id: string): boolean => id.startsWith(PROXY_PREFIX);

/** The inverse of `proxyIdOf`. Undefined for the id of a task. */
export const nodeOfProxy = (id: string): string | undefined =>
  isProxyId(id) ? id.slice(PROXY_PREFIX.length) : undefined;

export const routeUrl = (route: Pick<Route, "scheme" | "host" | "path">): string =>
  `${route.scheme}://${routeKey(route)}`;

/** The name of all proxies in network policies. In flows it is the id and the name of an end of the kind "node". */
export const PROXY_PEER = "system:proxy";

/** How large the headers of a request or an answer may be. The proxy's buffer has 1 KiB more, for those that it adds. */
export const PROXY_HEADERS = { bytes: 31 * 1_024, count: 256 } as const;

/** With the value 1, a request goes to the canary of its service. */
export const CANARY_HEADER = "x-tswarm-canary";
