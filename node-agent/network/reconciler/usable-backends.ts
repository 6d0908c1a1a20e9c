// Leaves backends out of the node view that this node knows to be dead. The managers remove them too, but only after a
// round trip, and not at all while none of them answers.

import { isDeepStrictEqual } from "node:util";
import { ingressOf, type View } from "#node-agent/cluster/session/view.ts";
import type { PathTarget } from "#node-agent/network/reconciler/path-states.ts";
import type { Backend, PublishedService, ServiceEndpoint } from "#proto/gen/dispatcher.ts";
import { HealthState, type Task, TaskState, type TaskStatus } from "#proto/gen/types.ts";
import { isOfCanary } from "#proto/model/canary.ts";
import { isStartingUp } from "#proto/model/task.ts";
import { backendsKey, endpointKey, fullKey } from "#proto/node-view/keys.ts";
import { acceptsWhileStarting } from "#proto/node-view/starting-backends.ts";

/** Whether a task of this node accepts connections. As for the managers, the health of a standalone container is ignored. */
export const isServing = ({ serviceId }: Task, status: TaskStatus | undefined, whileStarting = false): boolean =>
  status?.state === TaskState.TASK_RUNNING
    ? serviceId === "" || status.health?.state !== HealthState.HEALTH_UNHEALTHY
    : whileStarting && isStartingUp(status);

const isBackend = ({ endpoints }: View, { id, attachments }: Task): boolean =>
  attachments.some(({ networkId }) => endpoints.get(fullKey(networkId, endpointKey(id)))?.serviceId);

const addressOn = (networkId: string, address: string): string => `${networkId} ${address}`;

type Excluded = {
  /** The ids of tasks of this node. */
  readonly dead: ReadonlySet<string>;
  /** Containers of other nodes, as in `addressOn`. */
  readonly silent: ReadonlySet<string>;
};

type Service = ServiceEndpoint | PublishedService;

/** Silent backends are kept if no replica answers, because they may only refuse pings. */
const usableOf = (
  { networkId, backends }: Pick<Service, "networkId" | "backends">,
  { dead, silent }: Excluded,
): Backend[] => {
  const alive = backends.filter(({ taskId }) => !dead.has(taskId));
  const answering = alive.filter(({ ipv4, ipv6 }) => !silent.has(addressOn(networkId, ipv4 || ipv6)));
  return answering.some((backend) => !isOfCanary(backend)) ? answering : alive;
};

/** Returns a function that filters views. Unchanged parts stay the same objects, because users of views compare them. */
const filterWithout = (excluded: Excluded): ((view: View) => View) => {
  if (excluded.dead.size + excluded.silent.size === 0) return (view) => view;
  const results = new WeakMap<object, object>();
  const cached = <T extends object>(given: T, compute: () => T): T => {
    if (!results.has(given)) results.set(given, compute());
    return results.get(given) as T;
  };
  const filterService = <S extends Service>(service: S): S =>
    cached(service, () => {
      const backends = usableOf(service, excluded);
      return backends.length === service.backends.length ? service : { ...service, backends };
    });
  const filterAll = <K, S extends Service>(services: ReadonlyMap<K, S>): ReadonlyMap<K, S> =>
    cached(services, () => {
      let next: Map<K, S> | undefined;
      for (const [key, service] of services) {
        const filtered = filterService(service);
        if (filtered === service) continue;
        next ??= new Map(services);
        // The name of a single container goes with it.
        if (excluded.dead.has(service.serviceId)) next.delete(key);
        else next.set(key, filtered);
      }
      return next ?? services;
    });
  const filterBackends = (networkId: string, all: ReadonlyMap<string, Backend>): ReadonlyMap<string, Backend> =>
    cached(all, () => {
      const usable = usableOf({ networkId, backends: [...all.values()] }, excluded);
      return usable.length === all.size ? all : new Map(usable.map((backend) => [backend.taskId, backend]));
    });
  /** Only the proxy reads these. */
  const filterRouted = ({ routes, networks, backends }: View): View["backends"] => {
    const ingress = routes.size > 0 && ingressOf({ networks });
    if (!ingress) return backends;
    const prefix = backendsKey(ingress.id, "");
    return cached(backends, () => {
      const next = new Map(backends);
      for (const [key, all] of backends) if (key.startsWith(prefix)) next.set(key, filterBackends(ingress.id, all));
      return next;
    });
  };
  return (view) => ({
    ...view,
    services: filterAll(view.services),
    published: filterAll(view.published),
    backends: filterRouted(view),
  });
};

export type UsableBackendsOptions = {
  /** Whether a task of this node accepts connections. With `whileStarting`, it need not be healthy yet. */
  readonly isServing: (task: Task, whileStarting: boolean) => boolean;
  /** The containers of other nodes that should get no connections. */
  readonly silent: () => readonly Pick<PathTarget, "networkId" | "address">[];
};

export const createUsableBackends = (options: UsableBackendsOptions) => {
  let excluded: Excluded = { dead: new Set(), silent: new Set() };
  let filter = filterWithout(excluded);
  const isDead = (view: View, task: Task | undefined): boolean =>
    task !== undefined && !options.isServing(task, acceptsWhileStarting(task, view)) && isBackend(view, task);
  return {
    /** Returns the view without the backends that are dead now. */
    filter(view: View): View {
      const next: Excluded = {
        dead: new Set(view.tasks.keys().filter((id) => isDead(view, view.tasks.get(id)))),
        silent: new Set(options.silent().map(({ networkId, address }) => addressOn(networkId, address))),
      };
      if (!isDeepStrictEqual(next, excluded)) {
        excluded = next;
        filter = filterWithout(next);
      }
      return filter(view);
    },
    /** Whether `filter` would now decide otherwise about this task than in its last call. */
    hasChanged: (view: View, taskId: string): boolean =>
      isDead(view, view.tasks.get(taskId)) !== excluded.dead.has(taskId),
  };
};
