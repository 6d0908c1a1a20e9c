// The items of the ingress network from which the proxies of nodes serve routes.

import { servedPem } from "#base/node/key-and-chain.ts";
import { detoursOf } from "#control-plane/operations/routes/moved-ports.ts";
import { findsNoNode } from "#control-plane/orchestrator/classify.ts";
import { slotKey } from "#control-plane/state/keys.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { deriveMac } from "#net/model/mac.ts";
import type { Assignment } from "#proto/gen/dispatcher.ts";
import type { ServedCertificate } from "#proto/gen/route_view.ts";
import { NodeAvailability, type Service, type Task } from "#proto/gen/types.ts";
import { specName, stackOf } from "#proto/model/object-names.ts";
import { certificateIdOf, isRouted, proxyIdOf, routesOf } from "#proto/model/route.ts";
import { isLeaving } from "#proto/model/task.ts";
import { isNotListening } from "#proto/model/task-error.ts";
import { readUsers } from "#specs/route/htpasswd.ts";
import { memberItem, shared } from "./items.ts";

const isIngress = (state: ReadTx, networkId: string): boolean => state.ingressNetwork()?.id === networkId;

/** A replacement that has failed to listen, or for which no node will have room, is not worth waiting for. */
const isOnItsWay = (state: ReadTx, task: Task): boolean => {
  if (!findsNoNode(task)) return !isNotListening(task);
  return task.replacesRunning || state.changingTasks(slotKey(task)).some(isLeaving);
};

export const routesItem = (state: ReadTx, networkId: string, serviceId: string): Assignment | undefined => {
  const service = state.get("service", serviceId);
  if (service?.spec === undefined || !isRouted(service) || !isIngress(state, networkId)) return undefined;
  const { routes, requestLog, task } = service.spec;
  const stack = stackOf(service);
  const forwarding = requestLog && { logging: task?.container?.logging, withQuery: requestLog === "query" };
  const detours = detoursOf(state, service);
  const value = {
    serviceId,
    name: specName(service.spec),
    routes,
    ...(stack && { stack }),
    ...(service.spec.loadBalancing === "site-first" && { prefersSite: true }),
    ...(state.plannedReplacements(serviceId).some((one) => isOnItsWay(state, one)) && { isHeld: true }),
    ...(forwarding && { forwarding }),
    ...(detours.length > 0 && { detours: { items: detours } }),
  };
  return shared({ $case: "routes", value });
};

/** The ids of the certificates and lists of users that the routes of a service need. */
export const certificatesOf = (service: Service | undefined): string[] =>
  routesOf(service).flatMap((route) => [certificateIdOf(route), route.basicAuthId].flatMap((id) => id || []));

const servedCertificate = (state: ReadTx, id: string): ServedCertificate | undefined => {
  // The index decides, because a host may look like the id of any secret.
  if (state.isRouteSecret(id)) {
    const data = state.get("file", id)?.spec?.data;
    if (data === undefined) return undefined;
    // No secret is valid in both formats.
    const users = readUsers(data);
    return { id, challenges: [], ...("reason" in users ? { pem: servedPem(data) } : { pem: "", users: { users } }) };
  }
  const stored = state.needsCertificate(id) ? state.get("certificate", id) : undefined;
  if (stored === undefined) return undefined;
  const { issued, order } = stored;
  const pem = issued === undefined ? "" : `${issued.keyPem.trimEnd()}\n${issued.chainPem}`;
  return { id, pem, challenges: order?.challenges ?? [] };
};

/** Nodes get a key only while a route needs it, and never the key of an order in progress. */
export const certificateItem = (state: ReadTx, networkId: string, id: string): Assignment | undefined => {
  const value = isIngress(state, networkId) ? servedCertificate(state, id) : undefined;
  return value && shared({ $case: "certificate", value });
};

/** The endpoint of a node's proxy, which is like that of a task. It exists only while the node has its own endpoint. */
export const proxyItem = (state: ReadTx, networkId: string, nodeId: string): Assignment | undefined => {
  const { proxy: address, spec } = state.get("node", nodeId) ?? {};
  if (address?.networkId !== networkId) return undefined;
  const member = memberItem(state, networkId, nodeId)?.item;
  if (member?.$case !== "endpoint") return undefined;
  const { ipv4, ipv6 } = address;
  const taskId = proxyIdOf(nodeId);
  const mac = ipv4 === "" ? deriveMac(`${taskId} ${networkId}`) : "";
  const drained = spec?.availability === NodeAvailability.DRAIN && { drained: true };
  return shared({ $case: "endpoint", value: { ...member.value, taskId, nodeId: "", ipv4, ipv6, mac, ...drained } });
};
