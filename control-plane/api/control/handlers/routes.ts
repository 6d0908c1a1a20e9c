// The calls of the Control API for routes. Viewers may list them, so the list has no keys.
import type { Clock } from "#base/clock.ts";
import { naturalOrder } from "#base/text/natural-order.ts";
import { requestRenewal } from "#control-plane/controllers/certificates/renew.ts";
import { routeCertificate } from "#control-plane/controllers/certificates/route-certificate.ts";
import { untilServed } from "#control-plane/controllers/certificates/until-served.ts";
import type { Dispatcher } from "#control-plane/nodes/dispatcher/dispatcher.ts";
import { endpointItem } from "#control-plane/nodes/view/items.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Route } from "#proto/gen/route.ts";
import type {
  ListRoutesRequest,
  ListRoutesResponse,
  ProxyFailure,
  RouteDenial,
  RouteStatus,
} from "#proto/gen/route_status.ts";
import type { Node, Service } from "#proto/gen/types.ts";
import { isReady } from "#proto/model/node.ts";
import { nodeName, objectName, stackOf } from "#proto/model/object-names.ts";
import { routeKey, routesOf } from "#proto/model/route.ts";
import { denialText } from "#specs/policy/denial.ts";
import { type Connection, PROXY_PARTY, verdictOf } from "#specs/policy/verdict.ts";
import { workloadOfService } from "#specs/policy/workload.ts";
import type { ControlHandlers, StateAccess } from "./state-access.ts";

/** Counts what the proxies find in their views. */
const countBackends = (tx: ReadTx, service: Service): number =>
  tx.tasksOfService(service.id).filter(({ id, attachments }) => {
    const ingress = attachments.find(({ networkId }) => tx.get("network", networkId)?.spec?.ingress);
    const item = ingress && endpointItem(tx, ingress.networkId, id)?.item;
    return item?.$case === "endpoint" && item.value.serviceId === service.id;
  }).length;

/** A rule may name addresses, so each proxy is judged. */
const denialOf = (tx: ReadTx, nodes: readonly Node[], service: Service, { port }: Route): RouteDenial | undefined => {
  const workload = workloadOfService(service, (id) => tx.get("network", id));
  if (workload.policy?.allowFrom === undefined) return undefined;
  for (const { ipv4, ipv6 } of nodes.flatMap(({ proxy }) => proxy ?? [])) {
    const from = { ...PROXY_PARTY, address: ipv4 || ipv6 };
    const connection: Connection = { from, to: { kind: "workload", workload }, protocol: "tcp", port };
    const verdict = verdictOf(connection);
    if (verdict.outcome === "denied") return denialText(connection, verdict, () => true);
  }
  return undefined;
};

const failureOf = (node: Node, error: string): ProxyFailure => ({ nodeId: node.id, node: nodeName(node), error });

export const listRoutes = (tx: ReadTx, { serviceIds }: ListRoutesRequest): ListRoutesResponse => {
  const nodes = [...tx.all("node")].filter(isReady).sort((a, b) => naturalOrder(nodeName(a), nodeName(b)));
  const rejections = Map.groupBy(
    nodes.flatMap((node) =>
      Object.entries(node.description?.proxy?.routeErrors ?? {}).map(([key, error]) => ({ key, node, error })),
    ),
    ({ key }) => key,
  );
  const statusesOf = (service: Service): RouteStatus[] => {
    const backends = countBackends(tx, service);
    return routesOf(service).map((route) => ({
      route,
      serviceId: service.id,
      serviceName: objectName(service),
      stack: stackOf(service),
      backends,
      certificate: routeCertificate(tx, route),
      rejections: rejections.get(routeKey(route))?.map(({ node, error }) => failureOf(node, error)) ?? [],
      denial: route.redirect ? undefined : denialOf(tx, nodes, service, route),
    }));
  };
  const services =
    serviceIds.length === 0
      ? tx.routedServices()
      : [...new Set(serviceIds)].flatMap((id) => tx.get("service", id) ?? []);
  return {
    routes: services.flatMap(statusesOf).sort((a, b) => naturalOrder(routeKey(a.route!), routeKey(b.route!))),
    localCaPem: tx.cluster()?.issuers?.localCa?.certificatePem ?? "",
    lateNodes: [],
    failedProxies: nodes.flatMap((node) =>
      node.description?.proxy?.error ? failureOf(node, node.description.proxy.error) : [],
    ),
  };
};

export const routeHandlers = (
  { read, state, writeInSteps }: StateAccess,
  dispatcher: Pick<Dispatcher, "caughtUp">,
  clock: Clock,
) =>
  ({
    async listRoutes(request, { signal }) {
      const list = (): Promise<ListRoutesResponse> => read((tx) => listRoutes(tx, request));
      if (!request.wait) return list();
      const routes = await read((tx) =>
        [...new Set(request.serviceIds)].flatMap((id) => routesOf(tx.get("service", id))),
      );
      const lateNodes = await untilServed(state, routes, dispatcher, clock, signal, new Set(request.awaited?.hosts));
      return { ...(await list()), lateNodes };
    },
    renewCertificates: (request, call) =>
      writeInSteps(call, (tx) => requestRenewal(tx, request), { isDivisible: true }),
  }) satisfies ControlHandlers;
