// What keeps a service from having a spec, because of the routes of the cluster. Users' changes and automatic rollbacks obey
// the same rules.
import { type Issue, issueOf } from "#base/errors.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Route } from "#proto/gen/route.ts";
import { type PortConfig, PortProtocol, type Service, type ServiceSpec } from "#proto/gen/types.ts";
import { objectName, specName } from "#proto/model/object-names.ts";
import { coded } from "#proto/model/reasons.ts";
import { PROXY_PORTS, routeKey, routesOf } from "#proto/model/route.ts";
import { hostConflict, isProxyPort } from "#specs/route/check.ts";

/** The ids of the services whose stored specs don't count: the one that changes, and those that change with it. */
type Changing = ReadonlySet<string>;

type Claimed = { readonly route: Route; readonly service: Service };

/** The routes of other services on the hosts of a spec: by their keys, and one on port 443 for each host. */
const claimsNear = (tx: ReadTx, { routes }: ServiceSpec, changing: Changing) => {
  const hosts = [...new Set(routes.map(({ host }) => host))];
  const services = new Set(hosts.flatMap((host) => tx.servicesByHost(host)).filter(({ id }) => !changing.has(id)));
  const [byKey, secured] = [new Map<string, Claimed>(), new Map<string, Claimed>()];
  for (const service of services)
    for (const route of routesOf(service)) {
      byKey.set(routeKey(route), { route, service });
      if (route.scheme !== "http") secured.set(route.host, { route, service });
    }
  return { byKey, secured };
};

const sourceOf = ({ certificate }: Route): string => (certificate === "" ? "the cluster" : `secret ${certificate}`);

const certificateIssue = (field: string, name: string, route: Route, other: Claimed): Issue => {
  const holder = objectName(other.service);
  const has = `service ${holder} has the certificate of ${route.host} from`;
  if (route.certificate === other.route.certificate)
    return issueOf(
      field,
      `${has} another version of ${sourceOf(route)} than service ${name}`,
      `Deploy ${holder} again, or repeat its route with --publish-add`,
    );
  return issueOf(
    field,
    `${has} ${sourceOf(other.route)}, and service ${name} from ${sourceOf(route)}`,
    "Use the same one for all routes of a host. A stack file can change them together",
  );
};

const claimIssues = (tx: ReadTx, spec: ServiceSpec, changing: Changing): Issue[] => {
  const { byKey, secured } = claimsNear(tx, spec, changing);
  return spec.routes.flatMap((route, i) => {
    const holder = byKey.get(routeKey(route))?.service;
    if (holder !== undefined)
      return issueOf(
        `routes[${i}]`,
        `services ${objectName(holder)} and ${specName(spec)} both claim the route ${routeKey(route)}`,
        "Use another host or path, or remove the route from one of them",
      );
    const other = route.scheme === "http" ? undefined : secured.get(route.host);
    if (other === undefined) return [];
    const conflict = hostConflict(route, other.route);
    if (conflict) {
      const reason = `${conflict.reason} (see service ${objectName(other.service)})`;
      return issueOf(`routes[${i}].${conflict.field}`, reason, conflict.remedy);
    }
    if (other.route.certificateId === route.certificateId) return [];
    return certificateIssue(`routes[${i}].certificate`, specName(spec), route, other);
  });
};

const publisherIssues = (tx: ReadTx, spec: ServiceSpec, changing: Changing): Issue[] => {
  for (const port of PROXY_PORTS) {
    const services = [...tx.servicesByPort(PortProtocol.TCP, port), ...tx.servicesByHostPort(PortProtocol.TCP, port)];
    const holder = services.find(({ id, pendingDelete }) => !pendingDelete && !changing.has(id));
    if (holder === undefined) continue;
    const reason = `service ${objectName(holder)} publishes tcp port ${port}, which the routes of service ${specName(spec)} need`;
    return [issueOf("routes", reason, `Give ${objectName(holder)} a route instead, or another port`)];
  }
  return [];
};

/** The published ports that the proxies have. @param user such as "service web" */
export const proxyPortIssues = (
  tx: ReadTx,
  user: string,
  ports: readonly PortConfig[],
  changing: Changing = new Set(),
): Issue[] =>
  ports.flatMap((port, i) => {
    const holder = isProxyPort(port) ? tx.routedServices().find(({ id }) => !changing.has(id)) : undefined;
    if (holder === undefined) return [];
    const args = { service: objectName(holder), port: port.published, mode: "ingress" };
    const text = `the routes of service ${args.service} need tcp port ${args.port} on all nodes, so ${user} can't publish it`;
    const remedy = "Publish another port, or use a route too (see `tsctl route ls`)";
    return issueOf(`ports[${i}].published`, coded("port_taken", args, text), remedy);
  });

export const routeConflicts = (tx: ReadTx, spec: ServiceSpec, changing: Changing): Issue[] => {
  if (spec.routes.length === 0) return proxyPortIssues(tx, `service ${specName(spec)}`, spec.ports, changing);
  if (tx.ingressNetwork()?.pendingDelete !== false) {
    const remedy = "Create one with `tsctl network create --ingress ingress`";
    return [issueOf("routes", "there is no ingress network for routes", remedy)];
  }
  return [...claimIssues(tx, spec, changing), ...publisherIssues(tx, spec, changing)];
};

/** A previous spec for a rollback. Hosts that it shares with other services keep their version of the secret, and former passwords don't return. */
export const withSharedCertificates = (tx: ReadTx, spec: ServiceSpec, changing: Changing): ServiceSpec => {
  const { secured } = claimsNear(tx, spec, changing);
  const routes = spec.routes.map((route) => {
    const other = secured.get(route.host)?.route;
    const { certificateId } = other?.certificate === route.certificate ? other : route;
    const users = route.basicAuth && tx.fileByName("secret", route.basicAuth);
    return { ...route, certificateId, ...(users && { basicAuthId: users.id }) };
  });
  return { ...spec, routes };
};
