// Chooses the published ports that containers translate themselves, so that policies see both ends of the connection
// (docs/design/policy-names.md). Pure.

import { familyOf, isLoopback } from "#net/model/cidr.ts";
import { connectsContainers } from "#net/model/driver-options.ts";
import { driverProperties } from "#net/model/drivers.ts";
import type { Shortcut, ShortcutGroup } from "#net/model/host-networks.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import { balancingOf } from "#node-agent/network/desired/balancing.ts";
import { hostPortOf } from "#node-agent/network/desired/desired-networks.ts";
import type { AddressOwner } from "#proto/gen/policy_view.ts";
import type { Network, PortConfig, Task } from "#proto/gen/types.ts";
import { workloadIdOf } from "#specs/policy/workload.ts";

export type ShortcutView = Pick<
  View,
  | "tasks"
  | "site"
  | "networks"
  | "services"
  | "published"
  | "guarded"
  | "owners"
  | "workloads"
  | "portOwners"
  | "nodes"
  | "floating"
>;

/** A published port. `taskId`: its only backend, in mode host. */
export type Entrance = {
  readonly port: PortConfig;
  readonly addresses: readonly string[];
  readonly workloadId: string;
  readonly taskId?: string;
};

type Backends = Pick<Shortcut, "balancing"> & { readonly owners: readonly AddressOwner[] };

/** Undefined if containers of this node don't share that network with the port's owner. */
type BackendsOn = (network: Network, entrance: Entrance) => Backends | undefined;

const FIELDS = { 4: "ipv4", 6: "ipv6" } as const;

const isPerNode = ({ spec }: Network): boolean => driverProperties(spec?.driver).isPerNode;
const spansNodes = ({ spec }: Network): boolean => driverProperties(spec?.driver).spansNodes;

/** By node id. An address that this node has too, such as that of Docker's bridge, leads to no other node. */
export const nodeAddresses = (
  { nodes, networks, floating }: ShortcutView,
  self: string,
): Map<string, readonly string[]> => {
  const gateways = [...networks.values()].filter(isPerNode).flatMap(({ subnets }) => subnets.map((s) => s.gateway));
  const { addresses = [], lanAddresses = [] } = nodes.get(self) ?? {};
  const own = new Set([...addresses, ...lanAddresses, ...gateways.filter((gateway) => gateway !== "")]);
  const others = nodes.values().map((node) => [node.nodeId, node.addresses.filter((a) => !own.has(a))] as const);
  // Floating addresses are also under the id "", because their holder may be unknown.
  const elsewhere = floating.values().flatMap(({ addresses }) => addresses.filter((a) => !own.has(a)));
  return new Map([...others, ["", [...elsewhere]], [self, [...own]]]);
};

/** Each address and port has one owner: a task before the routing mesh, and a backend before a task that it replaces. */
export const entrancesOf = (view: ShortcutView, self: string): Entrance[] => {
  const byNode = nodeAddresses(view, self);
  const taken = new Map<string, Set<string>>();
  const take = ({ protocol, published, hostIp }: PortConfig, all: readonly string[]): string[] => {
    if (published === 0 || isLoopback(hostIp)) return [];
    const key = `${published}/${protocol}`;
    const used = taken.get(key) ?? new Set();
    taken.set(key, used);
    const free = (hostIp === "" ? all : [hostIp]).filter((address) => !used.has(address));
    for (const address of free) used.add(address);
    return free;
  };
  const serving = new Set(view.services.values().flatMap(({ backends }) => backends.map(({ taskId }) => taskId)));
  const ofTasks = [...view.portOwners.values()]
    .sort((a, b) => Number(serving.has(b.taskId)) - Number(serving.has(a.taskId)))
    .flatMap(({ taskId, workloadId, nodeId, ports }) =>
      ports.map((port) => ({ port, workloadId, taskId, addresses: take(port, byNode.get(nodeId) ?? []) })),
    );
  const everywhere = [...new Set([...byNode.values()].flat())].sort();
  const ofMesh = [...view.published.values()].flatMap(({ serviceId, ports }) =>
    ports.map((port) => ({ port, workloadId: serviceId, addresses: take(port, everywhere) })),
  );
  return [...ofTasks, ...ofMesh];
};

const backendsIn = (view: ShortcutView, self: string): BackendsOn => {
  const owners = new Map(view.owners.values().map((owner) => [`${owner.networkId} ${owner.taskId}`, owner]));
  const services = new Map(view.services.values().map((each) => [`${each.networkId} ${each.serviceId}`, each]));
  const published = new Map(view.published.values().map((each) => [each.serviceId, each]));
  return (network, { workloadId, taskId }) => {
    const service = network.spec?.ingress ? published.get(workloadId) : services.get(`${network.id} ${workloadId}`);
    const tasks = taskId === undefined ? service?.backends : [{ taskId }];
    const backends = tasks
      ?.flatMap((task) => owners.get(`${network.id} ${task.taskId}`) ?? [])
      .filter(({ nodeId }) => nodeId === self || !isPerNode(network));
    if (taskId !== undefined) return backends?.length ? { owners: backends } : undefined;
    return service && backends && { owners: backends, ...balancingOf(service, view) };
  };
};

/** For each family, the first network with backends is used. */
const shortcutsTo = (entrance: Entrance, networks: readonly Network[], backendsOn: BackendsOn): Shortcut[] => {
  const shared = networks.map((network) => backendsOn(network, entrance)).filter((found) => found !== undefined);
  if (shared.length === 0) return [];
  const { protocol, port } = hostPortOf(entrance.port);
  return [...Map.groupBy(entrance.addresses, familyOf)].map(([family, addresses]) => {
    const { owners = [], balancing } = shared.find((on) => on.owners.some((owner) => owner[FIELDS[family]])) ?? {};
    const backends = owners.flatMap((owner) => owner[FIELDS[family]] || []);
    return { addresses, protocol, port, target: entrance.port.target, backends, ...(balancing && { balancing }) };
  });
};

/** Overlays come first, because they lead to the tasks of all nodes. */
const usableNetworks = ({ attachments }: Task, { networks, guarded }: ShortcutView): Network[] =>
  attachments
    .flatMap(({ networkId }) => networks.get(networkId) ?? [])
    .filter(({ id, spec }) => guarded.has(id) && !spec?.ingress && connectsContainers(spec?.options ?? {}))
    .sort((a, b) => Number(spansNodes(b)) - Number(spansNodes(a)));

/** The shortcuts of the view's tasks, which are on the node `self`. */
export const desiredShortcuts = (view: ShortcutView, self: string): ShortcutGroup[] => {
  if (view.guarded.size === 0 || view.published.size + view.portOwners.size === 0) return [];
  const entrances = entrancesOf(view, self);
  const restricted = entrances.filter(({ workloadId }) => view.workloads.get(workloadId)?.policy?.allowFrom);
  const backendsOn = backendsIn(view, self);
  const servers = new Set(entrances.map(({ workloadId }) => workloadId).filter((id) => view.workloads.get(id)?.policy));
  const ingress = [...view.networks.values()].filter(({ spec }) => spec?.ingress);
  const clients = view.tasks.values().map((task) => ({
    taskId: task.id,
    // The tasks of one server also have the ingress network in common.
    server:
      servers.has(workloadIdOf(task)) && task.attachments.some(({ networkId }) => networkId === ingress[0]?.id)
        ? workloadIdOf(task)
        : "",
    networks: usableNetworks(task, view),
    hasAllowTo: view.workloads.get(workloadIdOf(task))?.policy?.allowTo !== undefined,
  }));
  const groups = Map.groupBy(clients, ({ networks, hasAllowTo, server }) =>
    [hasAllowTo, server, ...networks.map((n) => n.id)].join(),
  );
  return [...groups.values()].flatMap((members) => {
    const { networks, hasAllowTo, server } = members[0]!;
    const ports = (hasAllowTo ? entrances : restricted).flatMap((each) =>
      shortcutsTo(each, each.workloadId === server ? [...networks, ...ingress] : networks, backendsOn),
    );
    return ports.length === 0 ? [] : { taskIds: members.map(({ taskId }) => taskId), ports };
  });
};
