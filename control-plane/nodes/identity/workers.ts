// A worker may manage the standalone containers and the bridge networks of its own node, so that `docker run` and
// `tsctl run` work there. Each request is checked here, before the handler that managers use gets it. References are
// replaced by ids, so that the handler can't find another object than the one that was checked.

import type { Clock } from "#base/clock.ts";
import { fieldError, type TswarmError } from "#base/errors.ts";
import { isSameName } from "#base/text/same-name.ts";
import { createCallLimit } from "#control-plane/nodes/identity/call-limit.ts";
import { hasRemovedNetwork } from "#control-plane/operations/container/connections.ts";
import { linkingTo } from "#control-plane/operations/container/links.ts";
import {
  checkAddressShare,
  checkWorkerNetwork,
  checkWorkerUpdate,
  isBridge,
} from "#control-plane/operations/networks/worker-limits.ts";
import { homeOf } from "#control-plane/state/keys.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { ControlDefinition, type Filter, type WatchEvent, type WatchSelector } from "#proto/gen/control.ts";
import { type ContainerSpec, type Network, NetworkAttachmentConfig, type Task } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import { isVpnClient } from "#proto/model/vpn.ts";
import type { Handlers, RpcContext } from "#proto/rpc/server.ts";
import { isDefaultNetwork } from "#specs/container/links.ts";

const ON_A_MANAGER = "Run the command on a manager";

const refused = (field: string, reason: string, remedy = ON_A_MANAGER): TswarmError =>
  fieldError("forbidden", field, reason, remedy);

const isOwnContainer = (task: Task, own: string): boolean => homeOf(task) === own && !isVpnClient(task);

/** The only element, or an error that reveals nothing about other nodes. */
const only = <O extends { readonly id: string }>(what: string, ref: string, found: readonly O[]): O => {
  if (found.length === 1) return found[0]!;
  if (found.length > 1)
    throw fieldError("invalid", what, `${JSON.stringify(ref)} matches several`, "Give more characters of the id");
  throw fieldError(
    "not_found",
    what,
    `this node has no ${what} ${JSON.stringify(ref)}`,
    "Workers only manage what belongs to their own node. For anything else, run the command on a manager",
  );
};

const startsWith = (ref: string) => (object: { readonly id: string }) => ref !== "" && object.id.startsWith(ref);

const findContainer = (state: ReadTx, ref: string, own: string): Task => {
  const exact = [state.get("task", ref) ?? state.containersByName(ref)]
    .flat()
    .find((task) => isOwnContainer(task, own));
  if (exact !== undefined) return exact;
  const containers = state.tasksOfNode(own).filter((task) => isOwnContainer(task, own));
  return only("container", ref, containers.filter(startsWith(ref)));
};

/** Whether standalone containers of the node can use the network. */
const isUsable = ({ spec }: Network, own: string): boolean => {
  if (spec === undefined || spec.node !== "") return spec?.node === own;
  return !spec.ingress && !spec.configOnly && (spec.attachable || !driverProperties(spec.driver).spansNodes);
};

const findNetwork = (state: ReadTx, ref: string, own: string): Network => {
  const usable = [...state.all("network")].filter((network) => isUsable(network, own));
  const exact = usable.find(({ id }) => id === ref);
  if (exact !== undefined) return exact;
  const named = usable.filter(({ spec }) => ref !== "" && isSameName(specName(spec), ref));
  const ofNode = named.filter(({ spec }) => spec?.node === own);
  const [found] = [ofNode, named].filter((networks) => networks.length > 0);
  return only("network", ref, found ?? usable.filter(startsWith(ref)));
};

/** Returns the node's id if `ref` names the node itself. Throws `forbidden` for all others. */
const ownNode = (state: ReadTx, ref: string, own: string): string => {
  const node = state.get("node", own);
  const names = [specName(node?.spec), node?.description?.hostname ?? ""];
  if (ref === own || (ref !== "" && names.some((name) => isSameName(name, ref)))) return own;
  const others = ref === "" ? "all nodes" : JSON.stringify(ref);
  throw refused("node", `a worker can only use its own node, not ${others}`, `Name node ${own}, or use a manager`);
};

/** Secrets and configs would be sent to the node with the container. */
const refuseFiles = ({ secrets, configs, registryAuth }: ContainerSpec): void => {
  const used = { secrets: secrets.length > 0, configs: configs.length > 0, registryAuth: registryAuth !== undefined };
  for (const [field, isUsed] of Object.entries(used))
    if (isUsed)
      throw refused(`task.container.${field}`, "containers that a worker creates can't use secrets and configs");
};

/** Each value is compared with each network. */
const MOST_FILTERS = 100;

const checkFilters = (filters: readonly Filter[]): void => {
  const count = filters.reduce((sum, { values }) => sum + Math.max(values.length, 1), 0);
  if (count > MOST_FILTERS) throw refused("filters", `there are ${count}, and workers can use at most ${MOST_FILTERS}`);
};

const refusedWatch = (): TswarmError =>
  refused("selectors", "workers can only watch their own node and single containers on it");

const ownSelector = (selector: WatchSelector, own: string): WatchSelector => {
  if (selector.table === "node") return { ...selector, id: own };
  if (selector.table === "task" && selector.id !== "") return selector;
  throw refusedWatch();
};

const isOwnEvent = ({ object, previous }: WatchEvent, own: string): boolean => {
  const changed = (object ?? previous)?.object;
  if (changed?.$case === "task") return isOwnContainer(changed.value, own);
  return changed?.$case === "node" && changed.value.id === own;
};

/** The methods of the Control API that workers may call. All others are refused. */
export const controlForWorkers = (
  control: Handlers<ControlDefinition>,
  { state, barrier }: Pick<ReplicatedState, "state" | "barrier">,
  clock: Clock,
) => {
  const admit = createCallLimit(clock);
  /** Replaces the reference to a container by its id. */
  const withId = async <R extends { readonly ref: string }>(request: R, { peer }: RpcContext): Promise<R> => {
    await barrier();
    return { ...request, ref: findContainer(state, request.ref, peer!.nodeId).id };
  };
  const changeOf = async <R extends { readonly ref: string }>(request: R, context: RpcContext): Promise<R> => {
    await admit(request, context);
    return withId(request, context);
  };
  /** Other networks are shared with other nodes, whose addresses a worker could use up by connecting again and again. */
  const connectionOf = async (request: { readonly network: string; readonly task: string }, context: RpcContext) => {
    await admit(request, context);
    await barrier();
    const own = context.peer!.nodeId;
    const task = findContainer(state, request.task, own);
    if (hasRemovedNetwork(state, task, request.network)) return { network: request.network, task };
    const network = findNetwork(state, request.network, own);
    if (network.spec!.node !== own && !isDefaultNetwork(network))
      throw refused("network", `${specName(network.spec)} is neither the default network nor one of this node`);
    return { network: network.id, task };
  };
  /** The object of a repeated removal is gone, so it can't be checked. Without a reference, only the earlier result is left. */
  const isRepeated = ({ requestId }: RpcContext): boolean => requestId !== undefined && state.hasApplied(requestId);
  return {
    getRepeatWindow: async (request, context) => {
      await admit(request, context);
      return control.getRepeatWindow(request, context);
    },
    // The handler knows which images a worker may get.
    async findImage(request, context) {
      if (request.copy || !request.onlyNewer) await admit(request, context);
      return control.findImage(request, context);
    },
    async runContainer(request, context) {
      await admit(request, context);
      await barrier();
      const own = context.peer!.nodeId;
      if (request.spec?.container) refuseFiles(request.spec.container);
      return control.runContainer({ ...request, node: ownNode(state, request.node || own, own) }, context);
    },
    startContainer: async (request, context) => control.startContainer(await changeOf(request, context), context),
    stopContainer: async (request, context) => control.stopContainer(await changeOf(request, context), context),
    restartContainer: async (request, context) => control.restartContainer(await changeOf(request, context), context),
    async updateContainer(given, context) {
      const request = await changeOf(given, context);
      const task = state.get("task", request.ref);
      // A new name is written to all containers with a link, so a small request can cause a large entry in the log.
      const linking = task === undefined || request.name === "" ? [] : linkingTo(state, task);
      if (linking.length > 0) await admit(linking, context);
      return control.updateContainer(request, context);
    },
    async removeContainer(request, context) {
      const checked = isRepeated(context) ? { ...request, ref: "" } : await changeOf(request, context);
      return control.removeContainer(checked, context);
    },
    getTask: async (request, context) => control.getTask(await withId(request, context), context),

    // Only the managers know whether another node has the volume.
    async createVolume(request, context) {
      await admit(request, context);
      return control.createVolume({ ...request, node: ownNode(state, request.node, context.peer!.nodeId) }, context);
    },

    async createNetwork({ spec }, context) {
      await admit(spec, context);
      await barrier();
      if (spec === undefined || !isBridge(spec))
        throw refused("driver", "workers can only create networks of driver bridge, for their own node");
      const node = ownNode(state, spec.node, context.peer!.nodeId);
      const own = { ...spec, node };
      checkWorkerNetwork(state, own);
      return control.createNetwork({ spec: own }, context);
    },
    async removeNetwork(request, context) {
      if (isRepeated(context)) return control.removeNetwork({ ...request, ref: "" }, context);
      await admit(request, context);
      await barrier();
      const own = context.peer!.nodeId;
      const { id, spec } = findNetwork(state, request.ref, own);
      if (!isBridge(spec!) || spec!.node !== own)
        throw refused("network", `${specName(spec)} is not a network of driver bridge that belongs to this node`);
      return control.removeNetwork({ ...request, ref: id }, context);
    },
    async connectNetwork(request, context) {
      const { network, task } = await connectionOf(request, context);
      const config = NetworkAttachmentConfig.fromPartial({ ...request.config, target: network });
      const connected = { ...task, spec: { ...task.spec!, networks: [...task.spec!.networks, config] } };
      checkWorkerUpdate(connected);
      checkAddressShare(state, connected);
      return control.connectNetwork({ ...request, network, task: task.id, config }, context);
    },
    async disconnectNetwork(request, context) {
      const { network, task } = await connectionOf(request, context);
      return control.disconnectNetwork({ ...request, network, task: task.id }, context);
    },
    async pruneNetworks({ filters }, context) {
      checkFilters(filters);
      await admit(filters, context);
      return control.pruneNetworks({ filters, node: context.peer!.nodeId, onlyOfNode: true }, context);
    },
    async listNetworks(request, context) {
      checkFilters(request.filters);
      const { networks } = await control.listNetworks(request, context);
      return { networks: networks.filter((network) => isUsable(network, context.peer!.nodeId)) };
    },
    async getNetwork({ ref }, context) {
      await barrier();
      const own = context.peer!.nodeId;
      const { view } = await control.getNetwork({ ref: findNetwork(state, ref, own).id }, context);
      const tasks = view!.tasks.filter((task) => isOwnContainer(task, own));
      return { view: { ...view!, tasks, services: [] } };
    },

    async getNode({ ref }, context) {
      return control.getNode({ ref: ownNode(state, ref, context.peer!.nodeId) }, context);
    },
    async *watch(request, context) {
      const own = context.peer!.nodeId;
      // Without selectors, the client would watch everything.
      if (request.selectors.length === 0) throw refusedWatch();
      const selectors = request.selectors.map((selector) => ownSelector(selector, own));
      await admit(request, context);
      for await (const response of control.watch({ ...request, selectors }, context)) {
        const events = response.events.filter((event) => isOwnEvent(event, own));
        if (events.length > 0 || response.events.length === 0) yield { ...response, events };
      }
    },
  } satisfies Partial<Handlers<ControlDefinition>>;
};

type Handler = (request: unknown, context: RpcContext) => unknown;
type HandlersByName = Readonly<Record<string, Handler>>;

/** The Control API for all nodes. Workers get only the handlers `forWorkers`. */
export const controlByRole = (
  control: Handlers<ControlDefinition>,
  forWorkers: Partial<Handlers<ControlDefinition>>,
): Handlers<ControlDefinition> =>
  Object.fromEntries(
    Object.keys(ControlDefinition.methods).map((name) => [
      name,
      (request: unknown, context: RpcContext) => {
        const handlers = context.peer?.role === "manager" ? control : forWorkers;
        return (handlers as unknown as HandlersByName)[name]!(request, context);
      },
    ]),
  ) as unknown as Handlers<ControlDefinition>;
