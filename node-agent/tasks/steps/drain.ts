// Decides how long a task that should stop is drained. It is stopped when no load balancer and no DNS name leads to it
// any more and its connections have ended, or when its drain time is over.

import type { Backend, Drained, PublishedService, ServiceEndpoint } from "#proto/gen/dispatcher.ts";
import type { RoutedService } from "#proto/gen/route_view.ts";
import { type NetworkAttachment, type Task, TaskState } from "#proto/gen/types.ts";
import { isStandalone } from "#proto/model/task.ts";
import { backendsKey, fullKey, publishKey, routesKey, serviceKey, type ViewKey } from "#proto/node-view/keys.ts";
import { acceptsWhileStarting } from "#proto/node-view/starting-backends.ts";

export const DEFAULT_DRAIN_MS = 10_000;
/** For long polls and transfers. It costs nothing while the successor serves, because no rollout waits for the end. */
const ROUTED_DRAIN_MS = 60_000;

/** The parts of the node view that say who may connect to a task. */
type Services = {
  readonly services: ReadonlyMap<ViewKey<"service">, ServiceEndpoint>;
  readonly published: ReadonlyMap<ViewKey<"publish">, PublishedService>;
  readonly routes: ReadonlyMap<ViewKey<"routes">, RoutedService>;
  /** By `backendsKey`, then by task id. */
  readonly backends: ReadonlyMap<string, ReadonlyMap<string, Pick<Backend, "slot">>>;
  /** By task id. */
  readonly drained: ReadonlyMap<string, Drained>;
};

/** The ports that the task's service publishes in mode ingress. */
export const publishedOf = (
  { serviceId, attachments }: Task,
  published: Services["published"],
): PublishedService | undefined =>
  attachments.map(({ networkId }) => published.get(fullKey(networkId, publishKey(serviceId)))).find(Boolean);

/** The routes that lead to the task's service. */
export const routedOf = ({ serviceId, attachments }: Task, routes: Services["routes"]): RoutedService | undefined =>
  attachments.map(({ networkId }) => routes.get(fullKey(networkId, routesKey(serviceId)))).find(Boolean);

/**
 * Whether clients may connect to this task through its service. This is not the case when the service was removed, or
 * when it has no network, published port or route.
 */
export const hasClients = (task: Task, { services, published, routes, drained }: Services): boolean => {
  if (isStandalone(task)) return false;
  // The view has no item for a service with only ports in mode host. If that service still exists, the leader reports
  // the task as drained in the message that stops it.
  if (task.ports.length > 0 && drained.has(task.id)) return true;
  const hasName = task.attachments.some(({ networkId }) =>
    services.has(fullKey(networkId, serviceKey(task.serviceId))),
  );
  return hasName || publishedOf(task, published) !== undefined || routedOf(task, routes) !== undefined;
};

const hasOtherBackend = ({ id, serviceId, attachments }: Task, { backends }: Services): boolean =>
  attachments.some(({ networkId }) =>
    backends
      .get(backendsKey(networkId, serviceId))
      ?.keys()
      .some((other) => other !== id),
  );

const routedAttachmentOf = ({ serviceId, attachments }: Task, { routes }: Services): NetworkAttachment | undefined =>
  attachments.find(({ networkId }) => routes.has(fullKey(networkId, routesKey(serviceId))));

const hasRoutedSuccessor = (task: Task, services: Services): boolean => {
  const routed = routedAttachmentOf(task, services);
  const backends = routed && services.backends.get(backendsKey(routed.networkId, task.serviceId));
  return backends?.entries().some(([id, { slot }]) => id !== task.id && slot === task.slot) ?? false;
};

/**
 * The addresses of the task whose connections hold it up. Undefined: all. After the usual time, only the requests of proxies do,
 * because other clients may keep an idle connection for ever.
 */
export const drainedAddresses = (task: Task, sinceMs: number, services: Services): string[] | undefined => {
  if (task.spec?.drainMs !== undefined || sinceMs < DEFAULT_DRAIN_MS) return undefined;
  const { ipv4 = "", ipv6 = "" } = routedAttachmentOf(task, services) ?? {};
  return [ipv4, ipv6].flatMap((prefix) => prefix.split("/")[0] || []);
};

/**
 * The longest time that a task is drained. A short drain timeout begins when all nodes have removed the backend, because a
 * busy node sends it new requests until then. That prolongs no drain beyond the default, and no outage.
 * @param removalMs how long the removal has taken. Undefined: it is not confirmed yet
 */
export const drainLimitMs = (task: Task, services: Services, removalMs = Number.POSITIVE_INFINITY): number => {
  const timeoutMs = task.spec?.drainMs ?? (hasRoutedSuccessor(task, services) ? ROUTED_DRAIN_MS : DEFAULT_DRAIN_MS);
  if (timeoutMs === 0 || timeoutMs >= DEFAULT_DRAIN_MS || !hasOtherBackend(task, services)) return timeoutMs;
  return Math.min(removalMs + timeoutMs, DEFAULT_DRAIN_MS);
};

/** Whether to drain a task that should stop, `sinceMs` after it was asked to. */
export const shouldDrain = (
  task: Task,
  state: TaskState,
  sinceMs: number,
  services: Services,
  removalMs?: number,
): boolean =>
  (state === TaskState.TASK_RUNNING || (state === TaskState.TASK_STARTING && acceptsWhileStarting(task, services))) &&
  sinceMs < drainLimitMs(task, services, removalMs) &&
  hasClients(task, services);
