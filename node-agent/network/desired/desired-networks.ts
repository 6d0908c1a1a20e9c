// Computes the desired state of the host networking from the node view. Pure.

import { splitAddress } from "#base/text/split-address.ts";
import { parentFor } from "#net/model/driver-options.ts";
import { type Driver, driverProperties } from "#net/model/drivers.ts";
import type {
  Attachment,
  HostNetwork,
  HostNetworks,
  LocalContainer,
  ManagerAddress,
  Mesh,
  MeshMember,
  NodeDataPath,
  PublishedPort,
  RemoteEndpoint,
  VirtualService,
} from "#net/model/host-networks.ts";
import { containerNs } from "#net/model/ifname.ts";
import { meshMac } from "#net/model/mac.ts";
import { ingressOf, type View } from "#node-agent/cluster/session/view.ts";
import { balancingOf, type Here } from "#node-agent/network/desired/balancing.ts";
import { ingressGroups } from "#node-agent/network/desired/ingress-groups.ts";
import { policyOfTask } from "#node-agent/network/desired/policy-of-task.ts";
import type { LanPlan } from "#node-agent/network/lan/lan-attachment.ts";
import type { Endpoint, PublishedService, ServiceEndpoint } from "#proto/gen/dispatcher.ts";
import type { Policy } from "#proto/gen/policy.ts";
import { type Network, type PortConfig, PortProtocol, type Task } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import { isWanted } from "#proto/model/task.ts";
import { sameHostIp } from "#specs/network/ports.ts";
import { isDatabasePort, publicClients } from "#specs/policy/database-ports.ts";

/** The networking part of the node view. */
export type NetworkView = Pick<View, "tasks" | "site" | "networks" | "endpoints" | "services" | "published"> &
  Partial<Pick<View, "workloads" | "nodes">> & {
    /** What the LAN determines for an attachment, by task and network. Undefined unless its addresses come from there. */
    readonly lanPlan?: (taskId: string, networkId: string) => LanPlan | undefined;
    /** Containers reach those of other nodes over the ingress network. */
    readonly hasRestrictedPorts?: boolean;
  };

export type HostPort = Pick<PublishedPort, "protocol" | "port" | "hostIp">;

export type Self = NodeDataPath & {
  readonly nodeId: string;
  /** This host's own address. Differs from `vtep`, which the other nodes use, if NAT translates it. */
  readonly ownVtep: string;
  readonly hostname: string;
  /** The labels from the cluster and those of the agent's --label flags. */
  readonly labels: Readonly<Record<string, string>>;
};

/** Parses "192.0.2.1:2377" or "[2001:db8::1]:2377". */
export const managerAddress = (text: string): ManagerAddress => {
  const { host, port } = splitAddress(text);
  return { address: host, port };
};

/**
 * Returns the networks that tasks on this node use, and everything that belongs to them. Attachments to networks that
 * are not in the view yet are left out.
 * @param taskIds the tasks that need their network namespace now (PREPARING or later, not ended)
 */
export const desiredNetworks = (view: NetworkView, self: Self, taskIds: ReadonlySet<string>): HostNetworks => {
  const tasks = [...view.tasks.values()].filter((task) => taskIds.has(task.id));
  const ingress = ingressOf(view);
  const mesh = ingress && meshOf(ingress, view.endpoints.values(), self);
  const containers = tasks.map((task) => containerOf(task, view));
  const used = new Set(containers.flatMap((c) => c.attachments.map((a) => a.networkId)));
  if (mesh !== undefined && (view.published.size > 0 || view.hasRestrictedPorts)) used.add(ingress!.id);
  const services = Map.groupBy(view.services.values(), (service: ServiceEndpoint) => service.networkId);
  const withServices = (id: string): HostNetwork => {
    const network = networkOf(view.networks.get(id)!, services.get(id) ?? [], self, view);
    return mesh !== undefined && id === ingress!.id ? { ...network, mesh, ...ingressGroups(id, tasks, view) } : network;
  };
  const hostPorts = tasks.flatMap((task) => hostPortsOf(task, view));
  const ownPorts = Map.groupBy(hostPorts, ({ port }) => port);
  // A container of a worker keeps its port when a service of the cluster publishes the same one.
  const isFree = (port: PublishedPort): boolean => !ownPorts.get(port.port)?.some((own) => overlaps(own, port));
  const inMesh = mesh === undefined ? [] : [...view.published.values()];
  const ingressPorts = inMesh.flatMap((service) => publishedPortsOf(service, view)).filter(isFree);
  const published = [...ingressPorts, ...hostPorts];
  return {
    node: {
      vtep: self.ownVtep,
      dataPathPort: self.dataPathPort,
      managers: self.managers,
      ...(self.tunnel && { tunnel: self.tunnel }),
      ...(self.transitRange !== undefined && { transitRange: self.transitRange }),
    },
    networks: [...used].map(withServices),
    containers,
    remotes: [...view.endpoints.values()]
      .filter((e) => used.has(e.networkId) && e.vtep !== "" && e.vtep !== self.vtep && !isMember(e))
      .map(remoteOf),
    published,
    ...(published.some(({ publicClients }) => publicClients) && { nodeAddresses: addressesOfNodes(view, mesh) }),
  };
};

/** A leader that is not upgraded yet may send only the members of the mesh. */
const addressesOfNodes = ({ nodes }: NetworkView, mesh: Mesh | undefined): string[] => [
  ...[...(nodes?.values() ?? [])].flatMap(({ addresses }) => addresses),
  ...(mesh?.others ?? []).map(({ vtep }) => vtep),
];

const overlaps = (a: HostPort, b: HostPort): boolean => a.protocol === b.protocol && sameHostIp(a.hostIp, b.hostIp);

/** Endpoints without a task belong to the nodes themselves, on the ingress network. */
const isMember = (endpoint: Endpoint): boolean => endpoint.taskId === "";

/** Returns this node's part in the routing mesh. Undefined until the node has an address on the ingress network. */
const meshOf = (network: Network, endpoints: Iterable<Endpoint>, { nodeId, ownVtep }: Self): Mesh | undefined => {
  let own: Endpoint | undefined;
  const others: MeshMember[] = [];
  for (const e of endpoints) {
    if (e.networkId !== network.id || !isMember(e)) continue;
    if (e.nodeId === nodeId) own = e;
    else if (e.vtep !== "") others.push({ ipv4: e.ipv4, ipv6: e.ipv6, mac: e.mac, vtep: e.vtep });
  }
  if (own === undefined) return undefined;
  return { self: { ipv4: own.ipv4, ipv6: own.ipv6, mac: meshMac(network.id, nodeId), vtep: ownVtep }, others };
};

export const PROTOCOLS: Partial<Record<PortProtocol, HostPort["protocol"]>> = {
  [PortProtocol.TCP]: "tcp",
  [PortProtocol.UDP]: "udp",
  [PortProtocol.SCTP]: "sctp",
};

export const hostPortOf = ({ protocol, published, hostIp }: PortConfig): HostPort => ({
  protocol: PROTOCOLS[protocol] ?? "tcp",
  port: published,
  hostIp,
});

const publishedPort = (
  port: PortConfig,
  backends: PublishedPort["backends"],
  policy: Policy | undefined,
): PublishedPort => {
  const open = { ...hostPortOf(port), target: port.target, backends };
  if (!isDatabasePort(port)) return open;
  return { ...open, publicClients: publicClients(policy, { protocol: open.protocol, port: port.target }) };
};

const publishedPortsOf = (service: PublishedService, view: NetworkView): PublishedPort[] => {
  const backends = service.backends.map(({ ipv4, ipv6 }) => ({ ipv4, ipv6 }));
  const balancing = balancingOf(service, view);
  const policy = view.workloads?.get(service.serviceId)?.policy;
  return service.ports.map((port) => ({ ...publishedPort(port, backends, policy), ...balancing }));
};

/**
 * Returns the task's ports of mode host. They lead to its address on a local bridge, or else on the ingress network. A
 * task that should stop has none, so that it gets no new connections.
 */
const hostPortsOf = (task: Task, view: NetworkView): PublishedPort[] => {
  if (task.ports.length === 0 || !isWanted(task)) return [];
  const attachmentTo = (condition: (network: Network) => boolean) =>
    task.attachments.find(({ networkId }) => {
      const network = view.networks.get(networkId);
      return network !== undefined && condition(network);
    });
  const attachment =
    attachmentTo(({ spec }) => driverProperties(spec?.driver).takesHostPorts) ??
    attachmentTo(({ spec }) => spec?.ingress === true);
  if (attachment === undefined) return [];
  const [ipv4, ipv6] = [attachment.ipv4, attachment.ipv6].map((address) => address.split("/")[0]!) as [string, string];
  return task.ports.map((port) => publishedPort(port, [{ ipv4, ipv6 }], policyOfTask(view, task)));
};

/** Whether the task uses the host's network namespace. */
export const usesNodeInterfaces = (task: Task, networks: ReadonlyMap<string, Network>): boolean =>
  task.attachments.some((a) => driverProperties(networks.get(a.networkId)?.spec?.driver).interfaces === "node");

/** Returns the name of the task's network namespace. Empty for a task in the host's namespace. */
export const netnsOf = (task: Task, networks: ReadonlyMap<string, Network>): string =>
  usesNodeInterfaces(task, networks) ? "" : containerNs(task.id);

const NOTHING_LEASED: LanPlan = { settings: { routes: [], mtuBytes: 0, lost: [] }, ipv6: "" };

/** Users choose these addresses, so they are only in the spec. */
const linkLocalOf = ({ spec }: Task, networkId: string): Pick<Attachment, "linkLocal"> => {
  const addresses = spec?.networks.find(({ target }) => target === networkId)?.linkLocal ?? [];
  return addresses.length === 0 ? {} : { linkLocal: [...new Set(addresses)].map((address) => `${address}/16`) };
};

const containerOf = (task: Task, { networks, lanPlan }: NetworkView): LocalContainer => {
  const netns = netnsOf(task, networks);
  const attachments: Attachment[] = [];
  const names = new Set(task.attachments.map((a) => a.interfaceName));
  for (const { networkId, interfaceName, aliases: _, clientId, ...rest } of netns === "" ? [] : task.attachments) {
    const spec = networks.get(networkId)?.spec;
    if (driverProperties(spec?.driver).interfaces !== "own") continue;
    const attachment = {
      networkId,
      ifname: interfaceName || nextInterfaceName(names),
      ...rest,
      ...linkLocalOf(task, networkId),
    };
    if (clientId === "") attachments.push(attachment);
    else {
      const { settings, ipv6 } = lanPlan?.(task.id, networkId) ?? NOTHING_LEASED;
      attachments.push({ ...attachment, ipv6, lan: { ...settings, hasIpv6: spec?.ipv6 ?? false } });
    }
  }
  const { ingressBits, egressBits } = task.spec ?? {};
  return {
    taskId: task.id,
    netns,
    attachments,
    formerEncryptedSubnets: task.formerEncryptedSubnets,
    ...(ingressBits && { ingressBits }),
    ...(egressBits && { egressBits }),
    ...(task.vpn && { vpn: task.vpn }),
  };
};

/** Returns the first free name of eth0, eth1, …, and adds it to `used`. */
const nextInterfaceName = (used: Set<string>): string => {
  for (let n = 0; ; n++) {
    const name = `eth${n}`;
    if (!used.has(name)) {
      used.add(name);
      return name;
    }
  }
};

const networkOf = (network: Network, services: readonly ServiceEndpoint[], self: Self, here: Here): HostNetwork => {
  const spec = network.spec!;
  return {
    id: network.id,
    name: specName(spec),
    driver: spec.driver as Driver,
    vni: network.vni,
    options: spec.options,
    parent: parentFor(spec.options, self) ?? "",
    subnets: network.subnets.map(({ subnet, gateway }) => ({ subnet, gateway })),
    internal: spec.internal || (driverProperties(spec.driver).needsParent && parentFor(spec.options, self) === ""),
    services: services.filter((s) => s.vip4 !== "" || s.vip6 !== "").map((s) => serviceOf(s, here)),
  };
};

const serviceOf = (service: ServiceEndpoint, here: Here): VirtualService => ({
  id: service.serviceId,
  ipv4: service.vip4,
  ipv6: service.vip6,
  backends: service.backends.map(({ ipv4, ipv6 }) => ({ ipv4, ipv6 })),
  ...balancingOf(service, here),
});

const remoteOf = ({ networkId, ipv4, ipv6, mac, vtep }: Endpoint): RemoteEndpoint => ({
  networkId,
  ipv4,
  ipv6,
  mac,
  vtep,
});
