import { TswarmError } from "#base/errors.ts";
import { limitFilter } from "#engine-api/http/limit-filter.ts";
import { requireSwarm } from "#engine-api/http/own-cluster.ts";
import { filtersOf, flagOf } from "#engine-api/http/query.ts";
import type { Api, Route } from "#engine-api/http/route.ts";
import { findContainer } from "#engine-api/routes/container/find-container.ts";
import { scopeWarnings } from "#engine-api/translate/container/ignored-settings.ts";
import { pruneEvent } from "#engine-api/translate/events.ts";
import { fieldsOf } from "#engine-api/translate/fields.ts";
import { pruneFilters } from "#engine-api/translate/filters.ts";
import { pickNamed } from "#engine-api/translate/image/references.ts";
import { filterByName } from "#engine-api/translate/name-filter.ts";
import { optionWarnings } from "#engine-api/translate/network-options.ts";
import {
  attachmentFromDocker,
  isVisible,
  networkDetails,
  networkFromDocker,
  networkToDocker,
} from "#engine-api/translate/networks.ts";
import { driverProperties } from "#net/model/drivers.ts";
import type { Network, Task } from "#proto/gen/types.ts";
import { isAtRest, isUp } from "#proto/model/container.ts";
import { containerId, isDockerIdPrefix, isOwnIdPrefix } from "#proto/model/container-id.ts";
import { dockerNetworkId, scopeOf } from "#proto/model/network.ts";
import { specName } from "#proto/model/object-names.ts";
import { isStandalone } from "#proto/model/task.ts";
import { apiFilters } from "#specs/filters.ts";

const FILTERS = ["dangling", "driver", "id", "label", "name", "scope", "type"];

/** Values of a container's NetworkMode with a fixed meaning. */
const PREDEFINED = ["bridge", "default", "host", "none"];

const nodeIdOf = async ({ local }: Api): Promise<string> => (await local.info({})).nodeId;

/** The networks that Docker's clients see on this node. */
const visibleNetworks = async (
  { control }: Api,
  nodeId: string,
  filters = apiFilters(new Map()),
): Promise<Network[]> => {
  const { networks } = await control.listNetworks({ filters });
  return networks.filter((network) => isVisible(network, nodeId));
};

/** Docker has the networks host and bridge a second time, for services. Clients compare their ids with those in services. */
const isForServices = ({ predefined, spec }: Network): boolean => predefined && spec?.driver !== "none";

/** Finds a network by name, or by its id in either form, or a prefix of that. Those of the node come before those of the cluster. */
const findNetwork = async (api: Api, ref: string, nodeId: string, scope = ""): Promise<Network> => {
  const isInScope = (network: Network): boolean =>
    scope === "" || scopeOf(network) === scope || (scope === "swarm" && isForServices(network));
  const networks = (await visibleNetworks(api, nodeId)).filter(isInScope);
  const exact = networks.find((network) => dockerNetworkId(network) === ref);
  if (exact !== undefined) return exact;
  const own = networks.filter(({ spec }) => spec?.node !== "" && specName(spec) === ref);
  const candidates = (own.length > 0 ? own : networks).map((network) => ({
    id: isOwnIdPrefix(ref, network.id) ? network.id : dockerNetworkId(network),
    network,
  }));
  return pickNamed("network", ref, candidates, ({ network }) => specName(network.spec)).network;
};

/**
 * The id of the removed network from which a client wants to disconnect a stopped container. Its name is not known any more. So with
 * `force`, each name that is not that of another network of the container stands for one of the removed ones.
 */
const removedNetworkOf = async (api: Api, task: Task, ref: string, force: boolean): Promise<string | undefined> => {
  if (!isAtRest(task)) return undefined;
  const ids = task.spec!.networks.map(({ target }) => target);
  const { networks } = await api.control.listNetworks({ filters: [] });
  const present = networks.filter(({ id }) => ids.includes(id));
  const isMeant = (network: Network): boolean =>
    specName(network.spec) === ref || isDockerIdPrefix(ref, network.id, dockerNetworkId(network));
  if (present.some(isMeant)) return undefined;
  const removed = ids.filter((id) => !present.some((network) => network.id === id));
  return removed.find((id) => isDockerIdPrefix(ref, id)) ?? (force ? removed[0] : undefined);
};

const taken = (name: string) => new TswarmError("name_conflict", `network with name ${name} already exists`);

export const networkRoutes: readonly Route[] = [
  {
    method: "GET",
    path: "/networks",
    async handle({ query }, api) {
      const { name, ...others } = Object.fromEntries(filtersOf(query, FILTERS));
      const networks = await visibleNetworks(api, await nodeIdOf(api), apiFilters(new Map(Object.entries(others))));
      const named = limitFilter(() => filterByName(networks, name, ({ spec }) => specName(spec)));
      return { body: named.map(networkToDocker) };
    },
  },
  {
    method: "GET",
    path: "/networks/{id}",
    async handle({ params, query }, api) {
      const nodeId = await nodeIdOf(api);
      const scope = query.get("scope") ?? "";
      const network = await findNetwork(api, params.id!, nodeId, scope);
      const { view } = await api.control.getNetwork({ ref: network.id });
      const nodes = scopeOf(network) === "swarm" ? (await api.control.listNodes({ filters: [] })).nodes : [];
      const options = { nodeId, nodes: nodes.flatMap(({ node }) => node ?? []), isVerbose: flagOf(query, "verbose") };
      return {
        body: { ...networkDetails(view!, options), ...(scope === "swarm" && { Id: network.id, Scope: scope }) },
      };
    },
  },
  {
    method: "POST",
    path: "/networks/create",
    async handle(call, api) {
      const body = await call.body();
      const spec = networkFromDocker(body, await nodeIdOf(api));
      if (PREDEFINED.includes(specName(spec)))
        throw new TswarmError("forbidden", `operation is not permitted on predefined ${specName(spec)} network`);
      if (driverProperties(spec.driver).spansNodes) await requireSwarm(api);
      try {
        const { network, warnings } = await api.control.createNetwork({ spec });
        const Warning = [
          ...scopeWarnings(fieldsOf(body), scopeOf(network!)),
          ...optionWarnings(spec),
          ...warnings,
        ].join("\n");
        return { status: 201, body: { Id: dockerNetworkId(network!), Warning } };
      } catch (error) {
        throw error instanceof TswarmError && error.code === "name_conflict" ? taken(specName(spec)) : error;
      }
    },
  },
  {
    method: "DELETE",
    path: "/networks/{id}",
    async handle({ params }, api) {
      const network = await findNetwork(api, params.id!, await nodeIdOf(api));
      if (network.predefined)
        throw new TswarmError("forbidden", `${specName(network.spec)} is a pre-defined network and cannot be removed`);
      try {
        await api.control.removeNetwork({ ref: network.id, whenLeft: true });
      } catch (thrown) {
        const error = TswarmError.from(thrown);
        if (error.code !== "conflict") throw error;
        const words = `network ${specName(network.spec)} id ${dockerNetworkId(network)} has active endpoints`;
        throw new TswarmError("forbidden", `error while removing network: ${words}: ${error.message}`, {
          cause: error,
        });
      }
      return {};
    },
  },
  {
    method: "POST",
    path: "/networks/prune",
    async handle({ query }, api) {
      const filters = pruneFilters(query, Date.now());
      const { removed } = await api.control.pruneNetworks({ filters, node: await nodeIdOf(api) });
      api.events.add(pruneEvent("network", 0, Date.now()));
      return { body: { NetworksDeleted: removed.map(({ spec }) => specName(spec)) } };
    },
  },
  {
    method: "POST",
    path: "/networks/{id}/connect",
    async handle(call, api) {
      const fields = fieldsOf(await call.body());
      const network = await findNetwork(api, call.params.id!, await nodeIdOf(api));
      const config = attachmentFromDocker(network.id, fields.object("EndpointConfig"));
      const { task } = await findContainer(api, fields.text("Container"));
      await api.control.connectNetwork({ network: network.id, task: task.id, config });
      return { status: 200 };
    },
  },
  {
    method: "POST",
    path: "/networks/{id}/disconnect",
    async handle(call, api) {
      const fields = fieldsOf(await call.body());
      const { task } = await findContainer(api, fields.text("Container"));
      const force = fields.flag("Force");
      const removed = await removedNetworkOf(api, task, call.params.id!, force);
      if (removed !== undefined) {
        await api.control.disconnectNetwork({ network: removed, task: task.id, force });
        return { status: 200 };
      }
      const network = await findNetwork(api, call.params.id!, await nodeIdOf(api));
      const request = { network: network.id, task: task.id, force };
      await api.control.disconnectNetwork(request).catch((error) => {
        const isConnected = !isStandalone(task) || task.spec!.networks.some(({ target }) => target === network.id);
        if (isConnected || TswarmError.from(error).code !== "conflict") throw error;
        const name = `${isUp(task) ? "" : "the "}network ${specName(network.spec)}`;
        throw new TswarmError("conflict", `container ${containerId(task.id)} is not connected to ${name}`, {
          cause: error,
        });
      });
      return { status: 200 };
    },
  },
];
