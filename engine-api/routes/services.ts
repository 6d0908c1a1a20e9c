import type { Socket } from "node:net";
import { fieldError, TswarmError } from "#base/errors.ts";
import { versionOf, withObject } from "#engine-api/http/objects.ts";
import { readCluster } from "#engine-api/http/own-cluster.ts";
import { filtersOf, flagOf } from "#engine-api/http/query.ts";
import type { Api, Call, Route } from "#engine-api/http/route.ts";
import { takeMustResolve } from "#engine-api/routes/distribution.ts";
import { requireExternalVolumes } from "#engine-api/routes/external-volumes.ts";
import { jsonList } from "#engine-api/routes/json-list.ts";
import { noteListedServices, removeService } from "#engine-api/routes/stack-removal.ts";
import { checkServiceBody } from "#engine-api/translate/container/ignored-settings.ts";
import { fieldsOf } from "#engine-api/translate/fields.ts";
import { registryAuth } from "#engine-api/translate/image/registry-auth.ts";
import { repeatsImage, updatedService } from "#engine-api/translate/service-update.ts";
import {
  keepingForms,
  serviceFromDocker,
  serviceStatusToDocker,
  serviceToDocker,
} from "#engine-api/translate/services.ts";
import { withTaskDefaults } from "#engine-api/translate/swarm.ts";
import { taskToDocker } from "#engine-api/translate/tasks.ts";
import type { Network, RegistryAuthList, Service, ServiceSpec, Task } from "#proto/gen/types.ts";
import { registryOf } from "#proto/model/image.ts";
import { shownStatusOf, updateState } from "#proto/model/service.ts";
import { isStandalone } from "#proto/model/task.ts";
import { apiFilters } from "#specs/filters.ts";

const TASK_FILTERS = ["desired-state", "id", "label", "name", "node", "runtime", "service", "_up-to-date"];

/** The ids of the latest services of each connection. `docker stack deploy` uses one connection, and marks its requests in no other way. */
const createdOver = new WeakMap<Socket, string[]>();
const MOST_DEPLOYED = 1_000;

const networksById = async ({ control }: Api): Promise<ReadonlyMap<string, Network>> => {
  const { networks } = await control.listNetworks({ filters: [] });
  return new Map(networks.map((network) => [network.id, network]));
};

const taskDescriber = async (api: Api): Promise<(task: Task) => object> => {
  const filters = [{ key: "mode", values: ["replicated-job", "global-job"] }];
  const [{ services }, networks] = await Promise.all([api.control.listServices({ filters }), networksById(api)]);
  const jobs = new Set(services.map(({ service }) => service!.id));
  return (task) => taskToDocker(task, networks, jobs.has(task.serviceId));
};

const findService = (api: Api, ref: string): Promise<Service> =>
  withObject("service", ref, async () => {
    const { service } = await api.control.getService({ ref });
    // Clients wait until a removed service is gone.
    if (service!.pendingDelete) throw new TswarmError("not_found", `service ${ref} not found`);
    return service!;
  });

/**
 * Swarm clears the status of an update with each change of the service, and `docker` stops waiting as soon as it reads "completed".
 * The managers keep the status if no task is replaced, as in scaling, so it is left out here once the service has changed again.
 */
const withoutFormerUpdate = (service: Service): Service => {
  const isFormer =
    updateState(service) === "completed" && service.meta!.updatedAt > shownStatusOf(service)!.completedAt;
  return isFormer ? { ...service, updateStatus: undefined, rotation: undefined } : service;
};

/** The credentials for the registry of the service's image, if the client sends any. */
const registryAuthOf = ({ request }: Call, { task }: ServiceSpec): { registryAuth: RegistryAuthList } => {
  const image = task?.container?.image ?? "";
  const data = registryAuth(request.headers["x-registry-auth"], image);
  return { registryAuth: { items: data.length > 0 ? [{ registry: registryOf(image), data }] : [] } };
};

/** Tasks of services: clients don't expect standalone containers among them. */
const taskFilters = (query: URLSearchParams) => {
  const { runtime: _, "_up-to-date": upToDate, ...others } = Object.fromEntries(filtersOf(query, TASK_FILTERS));
  const given = Object.entries({ ...others, ...(upToDate && { "up-to-date": upToDate }) });
  return [...apiFilters(new Map(given)), { key: "is-task", values: ["true"] }];
};

const isRollback = (query: URLSearchParams): boolean => {
  const option = query.get("rollback") || "none";
  if (option === "previous" || option === "none") return option === "previous";
  throw fieldError("invalid", "rollback", `unrecognized rollback option ${option}`, "Use previous, or leave it out");
};

/** As in Docker, the services and nodes in the filters of tasks must exist. Throws `not_found`. */
const checkTaskFilters = async (api: Api, query: URLSearchParams): Promise<void> => {
  const filters = filtersOf(query, TASK_FILTERS);
  for (const ref of filters.get("service") ?? []) await findService(api, ref);
  for (const ref of filters.get("node") ?? []) await withObject("node", ref, () => api.control.getNode({ ref }));
};

export const serviceRoutes: readonly Route[] = [
  {
    method: "GET",
    path: "/services",
    async handle(call, api) {
      const { query } = call;
      const { runtime, ...given } = Object.fromEntries(filtersOf(query, ["id", "label", "mode", "name", "runtime"]));
      if (runtime?.includes("container") === false) return { body: [] };
      const filters = apiFilters(new Map(Object.entries(given)));
      const [{ services }, networks] = await Promise.all([api.control.listServices({ filters }), networksById(api)]);
      const ids = services.map(({ service }) => service!.id);
      noteListedServices(call, ids);
      const hasStatus = flagOf(query, "status");
      return jsonList(services, (view) => ({
        ...serviceToDocker(withoutFormerUpdate(view.service!), networks),
        ...(hasStatus && { ServiceStatus: serviceStatusToDocker(view) }),
      }));
    },
  },
  {
    method: "GET",
    path: "/services/{id}",
    isPolled: true,
    async handle({ params, query }, api) {
      const [service, networks] = await Promise.all([findService(api, params.id!), networksById(api)]);
      return { body: serviceToDocker(withoutFormerUpdate(service), networks, flagOf(query, "insertDefaults")) };
    },
  },
  {
    method: "POST",
    path: "/services/create",
    async handle(call, { control }) {
      const body = await call.body();
      const ignored = checkServiceBody(fieldsOf(body));
      const cluster = await readCluster({ control });
      const spec = withTaskDefaults(keepingForms(serviceFromDocker(body), body), cluster.spec!);
      await requireExternalVolumes({ control }, body, spec);
      const ids = createdOver.get(call.request.socket) ?? [];
      const request = {
        spec,
        allowMissingImage: true,
        mustResolve: takeMustResolve(call, spec.task?.container?.image),
        deployedWith: { ids },
        ...registryAuthOf(call, spec),
      };
      const { service, warnings } = await control.createService(request);
      createdOver.set(call.request.socket, [...ids, service!.id].slice(-MOST_DEPLOYED));
      const Warnings = [...ignored, ...warnings];
      return { status: 201, body: { ID: service!.id, ...(Warnings.length > 0 && { Warnings }) } };
    },
  },
  {
    method: "POST",
    path: "/services/{id}/update",
    async handle(call, api) {
      const { id, spec: stored } = await findService(api, call.params.id!);
      const body = await call.body();
      const ignored = checkServiceBody(fieldsOf(body));
      const cluster = await readCluster(api);
      const sent = serviceFromDocker(body);
      const mustResolve = takeMustResolve(call, sent.task?.container?.image);
      const updated = updatedService(stored!, body);
      const spec = withTaskDefaults(keepingForms(updated, body), cluster.spec!, stored);
      await requireExternalVolumes(api, body, spec, stored);
      const request = {
        id,
        version: versionOf("service", call.query),
        spec,
        ...registryAuthOf(call, spec),
        rollback: isRollback(call.query),
        allowMissingImage: true,
        mustResolve,
        noResolveImage: !mustResolve && repeatsImage(stored!, sent),
      };
      const { warnings } = await withObject("service", id, () => api.control.updateService(request));
      const Warnings = [...ignored, ...warnings];
      return { body: { Warnings: Warnings.length > 0 ? Warnings : null } };
    },
  },
  {
    method: "DELETE",
    path: "/services/{id}",
    async handle(call, api) {
      const { id } = await findService(api, call.params.id!);
      await removeService(call, api, id);
      return { status: 200 };
    },
  },
  {
    method: "GET",
    path: "/tasks",
    isPolled: true,
    async handle({ query }, api) {
      const { tasks } = await api.control.listTasks({ filters: taskFilters(query) });
      if (tasks.length === 0) await checkTaskFilters(api, query);
      return jsonList(tasks, await taskDescriber(api));
    },
  },
  {
    method: "GET",
    path: "/tasks/{id}",
    async handle({ params }, api) {
      const { task } = await withObject("task", params.id!, () => api.control.getTask({ ref: params.id! }));
      // `docker inspect` asks for a task if no container has the name.
      if (isStandalone(task!)) throw new TswarmError("not_found", `task ${params.id} not found`);
      const describe = await taskDescriber(api);
      return { body: describe(task!) };
    },
  },
];
