import { fieldError, type Issue, type TswarmError, throwIfInvalid } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { someOf } from "#base/text/some-of.ts";
import { subnetUsage } from "#control-plane/allocator/addresses.ts";
import { addSubnets, allocateSubnets, allocateVni } from "#control-plane/allocator/subnets.ts";
import { checkNetworkEnforceable } from "#control-plane/operations/policy/enforceable.ts";
import { checkVersion, resolveNetwork, resolveNode, store } from "#control-plane/operations/references.ts";
import { previousOnPresentNetworks } from "#control-plane/orchestrator/rollout/present-networks.ts";
import { withSameBridge } from "#control-plane/scheduler/bridge-names.ts";
import { countsForCluster } from "#control-plane/state/reports/counts-for-cluster.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import { bridgeOptions } from "#net/model/driver-options.ts";
import { driverProperties } from "#net/model/drivers.ts";
import type {
  CreateNetworkRequest,
  NetworkView,
  PruneNetworksRequest,
  RemoveNetworkRequest,
  UpdateNetworkRequest,
} from "#proto/gen/control.ts";
import { Network, type NetworkSpec, type Task, TaskState } from "#proto/gen/types.ts";
import { isOnlyCreated } from "#proto/model/container.ts";
import { isLost } from "#proto/model/node.ts";
import { nodeNameOr, objectName, specName } from "#proto/model/object-names.ts";
import { nameTaken } from "#proto/model/reasons.ts";
import { hasEnded, isLeaving, isStandalone, observed } from "#proto/model/task.ts";
import { isVpnClient } from "#proto/model/vpn.ts";
import { isPruned, PRUNE_FILTERS } from "#specs/filters.ts";
import { Issues } from "#specs/issues.ts";
import { applyConfigFrom, checkNetworkSpec } from "#specs/network/network.ts";
import { deniesByDefault, workloadIdOf } from "#specs/policy/workload.ts";
import { refuseFloatingIn } from "./floating-addresses.ts";
import { isBridge } from "./worker-limits.ts";

/**
 * The spec as it is stored: validated, and merged with the config-only network that it names. Throws TswarmError:
 * invalid, not_found.
 */
export const storedNetworkSpec = (tx: ReadTx, given: NetworkSpec | undefined): NetworkSpec => {
  if (given === undefined || given.configFrom === "") return checkNetworkSpec(given);
  const template = tx.networkByName(given.configFrom, given.node);
  const remedy = "Create it with `tsctl network create --config-only`";
  if (template?.spec === undefined)
    throw fieldError("not_found", "configFrom", `there is no network ${JSON.stringify(given.configFrom)}`, remedy);
  if (!template.spec.configOnly)
    throw fieldError("invalid", "configFrom", `network ${given.configFrom} is not a config-only network`, remedy);
  return checkNetworkSpec(applyConfigFrom(given, template.spec));
};

/**
 * Throws TswarmError `conflict` if the name of the network's bridge is used already. Nodes whose own network has it are
 * ignored if they are only a few workers. They get no tasks on the network.
 */
const checkBridgeName = (tx: ReadTx, spec: NetworkSpec): void => {
  const others = withSameBridge(tx, { id: "", spec });
  const onSameNodes = others.find(({ spec: other }) => other?.node === "" || other?.node === spec.node);
  const isDecisive = countsForCluster(tx.all("node"));
  const owners = others.map((other) => tx.get("node", other.spec!.node)).filter((node) => node !== undefined);
  const other = onSameNodes ?? (spec.node === "" && isDecisive(owners) ? others[0] : undefined);
  if (other !== undefined)
    throw fieldError(
      "conflict",
      "options.bridge-name",
      `the bridge of network ${objectName(other)} is already named ${bridgeOptions(spec.options).name}`,
      "Choose another name, or omit it",
    );
};

/** Whether both networks can exist at the same time, until the last task has left the old one. */
export const canCoexist = (old: Network, { ipam }: NetworkSpec): boolean =>
  !ipam.some(({ subnet }) => old.subnets.some((other) => other.subnet === subnet));

/** Frees the name of a network that is being removed for a new network. */
const giveUpName = (tx: Tx, network: Network): void => {
  const annotations = { labels: {}, ...network.spec?.annotations, name: "" };
  tx.put("network", { ...network, pendingDelete: true, spec: { ...network.spec!, annotations } });
};

/** The id of the node to which the network shall belong, or "". Throws TswarmError: not_found, invalid. */
const ownerOf = (tx: ReadTx, { node, driver, configOnly }: NetworkSpec): string => {
  if (node === "") return "";
  if (driverProperties(driver).spansNodes && !configOnly)
    throw fieldError(
      "invalid",
      "node",
      `networks of driver ${driver} connect all nodes, so they can't belong to one`,
      "Omit it, or use driver bridge",
    );
  return resolveNode(tx, node).id;
};

/**
 * Creates a network and allocates its subnets and VNI. Throws TswarmError: invalid, name_conflict, conflict (subnet
 * overlap, second ingress network), exhausted, not_found (node, config-only network).
 */
export const createNetwork = (tx: Tx, ctx: WriteContext, input: CreateNetworkRequest): Network => {
  const checked = storedNetworkSpec(tx, input.spec);
  const spec = { ...checked, node: ownerOf(tx, checked) };
  const name = spec.annotations!.name;
  const same = tx.networkByName(name, spec.node);
  if (same?.pendingDelete) {
    if (!canCoexist(same, spec)) throw removalInProgress(tx, same);
    giveUpName(tx, same);
  } else if (same !== undefined)
    throw fieldError(
      "name_conflict",
      "annotations.name",
      nameTaken("network", objectName(same), same.id),
      "Choose another name",
    );
  const ingress = spec.ingress ? tx.ingressNetwork() : undefined;
  if (ingress !== undefined)
    throw fieldError(
      "conflict",
      "ingress",
      `network ${objectName(ingress)} is the cluster's ingress network`,
      `Remove it first (tsctl network rm ${objectName(ingress)})`,
    );
  checkBridgeName(tx, spec);
  const subnets = allocateSubnets(tx, spec);
  const network = Network.fromPartial({ id: ctx.newId(), spec, subnets, vni: allocateVni(tx, spec) });
  refuseFloatingIn(tx, network);
  return store(tx, "network", network);
};

/** Fields that can't be changed after the network was created. */
const FIXED = [
  "driver",
  "options",
  "internal",
  "ipv4",
  "ipv6",
  "ingress",
  "configOnly",
  "configFrom",
  "ipamOptions",
  "ipamDriver",
  "node",
] as const satisfies readonly (keyof NetworkSpec)[];

/** Why the network can't be changed from one spec to the other. Empty if it can. */
export const updateIssues = (before: NetworkSpec, after: NetworkSpec): readonly Issue[] => {
  const issues = new Issues();
  const remedy = "Create another network and move services to it; only labels can be changed and subnets added";
  issues.check(
    specName(before) === specName(after),
    "annotations.name",
    "a network can't be renamed",
    `Keep the name ${specName(before)}`,
  );
  for (const field of FIXED)
    issues.check(sameData(before[field], after[field]), field, "it can't be changed after creation", remedy);
  // Containers may be attached already.
  issues.check(after.attachable || !before.attachable, "attachable", "it can't be turned off", remedy);
  for (const [i, config] of before.ipam.entries())
    issues.check(
      sameData(config, after.ipam[i]),
      `ipam[${i}]`,
      `the subnet ${config.subnet} can't be changed or removed`,
      "Keep it, and add new subnets after the existing ones",
    );
  return issues.list;
};

/**
 * Changes the labels or the default policy of a network, adds subnets, or makes it attachable. Throws TswarmError: not_found, stale_version, invalid, conflict
 * (subnet overlap, predefined network).
 */
export const updateNetwork = (tx: Tx, _ctx: WriteContext, input: UpdateNetworkRequest): Network => {
  const network = resolveNetwork(tx, input.id);
  checkVersion("network", network.meta?.version ?? 0, input.version);
  if (network.predefined)
    throw fieldError(
      "conflict",
      "network",
      `${objectName(network)} is predefined and can't be changed`,
      "Name another network",
    );
  const spec = checkNetworkSpec(input.spec);
  throwIfInvalid("The update", updateIssues(network.spec!, spec));
  const known = network.spec!.ipam.length;
  const added = spec.configOnly ? [] : addSubnets(tx, spec, known);
  const next = { ...network, spec, subnets: [...network.subnets, ...added] };
  refuseFloatingIn(tx, next);
  tx.put("network", next);
  if (deniesByDefault(next) && !deniesByDefault(network)) checkNetworkEnforceable(tx, next.id);
  return next;
};

/** The error for a request that needs the name or the subnet of a network that is still being removed. */
export const removalInProgress = (tx: ReadTx, network: Network): TswarmError => {
  const withNode = (task: Task): string => {
    const node = tx.get("node", task.nodeId);
    return isLost(node) ? `${task.name} on node ${nodeNameOr(node, task.nodeId)}, which is down` : task.name;
  };
  const tasks = leavingTasks(tx, network).map(withNode);
  return fieldError(
    "name_conflict",
    "annotations.name",
    `network ${objectName(network)} is being removed${tasks.length === 0 ? "" : ` and waits for task ${someOf(tasks)}`}`,
    "Try again when it is gone (tsctl network ls), or choose another name",
  );
};

const isBeingRemoved = (tx: ReadTx, task: Task): boolean =>
  isLeaving(task) || (workloadIdOf(task) !== task.id && tx.get("service", workloadIdOf(task))?.pendingDelete !== false);

const describeUser = (kind: string, task: Task): string =>
  isVpnClient(task) ? `VPN client ${task.name} (tsctl vpn rm ${task.name})` : `${kind} ${task.name}`;

const leavingTasks = (tx: ReadTx, network: Network): Task[] =>
  tx.tasksOfNetwork(network.id).filter((task) => !hasEnded(task) && isBeingRemoved(tx, task));

/**
 * Describes what prevents the removal of a network: services and containers that are not being removed themselves, and
 * networks created from it.
 */
const usersOf = (tx: ReadTx, network: Network): string[] => {
  const services = tx
    .servicesOfNetwork(network.id)
    .filter((s) => !s.pendingDelete)
    .map((s) => `service ${specName(s.spec)}`);
  const published = network.spec?.ingress
    ? tx.publishedServices().map((s) => `service ${specName(s.spec)}, which publishes ports`)
    : [];
  const routed = network.spec?.ingress ? tx.routedServices() : [];
  const tasks = tx
    .tasksOfNetwork(network.id)
    .filter((t) => !hasEnded(t) && !isOnlyCreated(t) && !isBeingRemoved(tx, t))
    .map((t) => describeUser("task", t));
  return [
    ...new Set([
      ...services,
      ...published,
      ...routed.map((s) => `service ${specName(s.spec)}, which has routes`),
      ...tasks,
      ...createdFrom(tx, network).map((n) => `network ${objectName(n)}`),
    ]),
  ];
};

const createdFrom = (tx: ReadTx, template: Network): Network[] =>
  template.spec?.configOnly ? [...tx.all("network")].filter((n) => n.spec?.configFrom === objectName(template)) : [];

const refuseUsed = (network: Network, users: readonly string[]): void => {
  if (users.length === 0) return;
  throw fieldError(
    "conflict",
    "network",
    `${objectName(network)} is in use by ${someOf(users)}`,
    "Remove them or disconnect them from the network, and wait until their tasks have ended",
  );
};

/**
 * Removes an unused network and its quarantined addresses. With `whenLeft`, tasks that are ending may still use it: then
 * it is deleted after the last one. Throws TswarmError: not_found, conflict (in use, predefined).
 */
export const removeNetwork = (tx: Tx, _ctx: WriteContext, input: RemoveNetworkRequest): Network => {
  const network = resolveNetwork(tx, input.ref);
  const name = objectName(network);
  if (network.predefined)
    throw fieldError("conflict", "network", `${name} is predefined and can't be removed`, "Name another network");
  if (input.whenLeft) retireNetwork(tx, network);
  else {
    refuseUsed(network, [...usersOf(tx, network), ...leavingTasks(tx, network).map((task) => `task ${task.name}`)]);
    dropNetwork(tx, network.id);
  }
  return network;
};

/**
 * Begins the removal of a network. New tasks can't use it any more. The leader deletes it when its last tasks have
 * ended. Throws TswarmError `conflict` if anything uses it that is not being removed too.
 */
export const retireNetwork = (tx: Tx, network: Network): void => {
  refuseUsed(network, usersOf(tx, network));
  if (isLeft(tx, network)) dropNetwork(tx, network.id);
  else if (!network.pendingDelete) tx.put("network", { ...network, pendingDelete: true });
};

/**
 * Creates a network that takes over the name of `old`, which is deleted when its last tasks have ended. The caller must
 * move its services to the new one, and then call `refuseLeftBehind`. `restoreNetwork` undoes this.
 */
export const replaceNetwork = (tx: Tx, ctx: WriteContext, old: Network, spec: NetworkSpec): Network => {
  // Only one former network is known for each. Services whose previous spec has an earlier one return to `old` instead.
  for (const service of old.former === undefined ? [] : [...tx.all("service")]) {
    const previousSpec = previousOnPresentNetworks(tx, service);
    if (previousSpec !== undefined && !sameData(previousSpec, service.previousSpec))
      tx.put("service", { ...service, previousSpec });
  }
  giveUpName(tx, old);
  return store(tx, "network", { ...createNetwork(tx, ctx, { spec }), former: { id: old.id, spec: old.spec } });
};

/**
 * Brings back the network that this one has replaced, under its former id. It may get another free subnet. The caller must
 * move all services to it. Throws TswarmError: conflict (containers use this network, or others use its subnet now),
 * exhausted.
 */
export const restoreNetwork = (tx: Tx, network: Network): Network => {
  refuseUsed(network, containersOn(tx, network));
  const { id, spec } = network.former!;
  // It still exists if it has tasks that the deployment has not replaced yet.
  const left = tx.get("network", id);
  const subnets = left?.subnets ?? allocateSubnets(tx, spec!);
  const vni = left?.vni ?? allocateVni(tx, spec!);
  const restored = { ...(left ?? Network.fromPartial({ id })), spec, subnets, vni, pendingDelete: false };
  giveUpName(tx, network);
  return store(tx, "network", restored);
};

/** The standalone containers that use a network. */
const containersOn = (tx: ReadTx, network: Network): string[] =>
  tx
    .tasksOfNetwork(network.id)
    .filter((task) => isStandalone(task) && !hasEnded(task) && !isLeaving(task))
    .map((task) => describeUser("container", task));

/** Throws TswarmError `conflict` if services or standalone containers still use a network that was replaced. */
export const refuseLeftBehind = (tx: ReadTx, old: Network): void => {
  const services = tx.servicesOfNetwork(old.id).filter(({ pendingDelete }) => !pendingDelete);
  refuseUsed(old, [...services.map((service) => `service ${objectName(service)}`), ...containersOn(tx, old)]);
};

/**
 * Whether the last users of the network are gone. A service that is being removed exists until its tasks have ended.
 */
export const isLeft = (tx: ReadTx, { id }: Network): boolean =>
  tx.servicesOfNetwork(id).length === 0 && tx.tasksOfNetwork(id).every(hasEnded);

/**
 * Deletes the networks that are being removed and whose last users are gone. `tx` must not contain writes yet: the
 * decision has to be based on committed state.
 */
export const deleteRetiredNetworks = (tx: Tx): void => {
  for (const network of tx.leavingNetworks()) if (isLeft(tx, network)) dropNetwork(tx, network.id);
};

/**
 * Removes unused networks that users created. Keeps the ingress network and config-only networks.
 * @param input.node keep the networks of all other nodes; empty: of none
 * @param input.onlyOfNode keep those of the cluster too, and all that a worker may not remove
 */
export const pruneNetworks = (tx: Tx, ctx: WriteContext, input: PruneNetworksRequest): Network[] => {
  for (const { key, values } of input.filters) {
    if (!PRUNE_FILTERS.includes(key))
      throw fieldError(
        "invalid",
        `filter ${key}`,
        "there is no such filter",
        `Use one of: ${PRUNE_FILTERS.join(", ")}`,
      );
    for (const value of key === "until" ? values : [])
      if (!/^\d+$/.test(value))
        throw fieldError(
          "invalid",
          "filter until",
          `${JSON.stringify(value)} is not a time`,
          "Use milliseconds since 1970",
        );
  }
  const removed: Network[] = [];
  const only = input.node ? resolveNode(tx, input.node).id : "";
  const isElsewhere = (node = ""): boolean =>
    only !== "" && node !== only && (node !== "" || input.onlyOfNode === true);
  for (const network of [...tx.all("network")]) {
    if (isElsewhere(network.spec?.node) || (input.onlyOfNode && !isBridge(network.spec!))) continue;
    if (network.predefined || network.spec?.ingress || network.spec?.configOnly) continue;
    if (!isPruned(input.filters, network, network.spec?.annotations?.labels) || usersOf(tx, network).length > 0)
      continue;
    if (leavingTasks(tx, network).length > 0) continue;
    removed.push(removeNetwork(tx, ctx, { ref: network.id }));
  }
  return removed;
};

/**
 * Whether the task has an address on the network or will get one. The spec doesn't tell: the task may have been
 * disconnected from a network of its service.
 */
const isOn = (task: Task, networkId: string): boolean =>
  observed(task) === TaskState.TASK_NEW || task.attachments.some((attachment) => attachment.networkId === networkId);

/** A network with the tasks and services that use it and the number of used addresses. */
export const viewNetwork = (tx: ReadTx, network: Network): NetworkView => ({
  network,
  tasks: tx.tasksOfNetwork(network.id).filter((t) => !hasEnded(t) && isOn(t, network.id)),
  services: [...tx.servicesOfNetwork(network.id)],
  usage: network.subnets.map((subnet) => subnetUsage(tx, network, subnet)),
});

/** Deletes the network with its virtual IPs and quarantined addresses. */
const dropNetwork = (tx: Tx, id: string): void => {
  tx.delete("network", id);
  for (const service of tx.servicesOfNetwork(id))
    tx.put("service", { ...service, vips: service.vips.filter((v) => v.networkId !== id) });
  for (const lease of [...tx.all("lease")]) if (lease.networkId === id) tx.delete("lease", lease.id);
};
