// The index entries of an object: the unique keys it claims, and the groups it belongs to.

import { BoundedMap } from "#base/bounded-map.ts";
import { nameKey } from "#base/text/same-name.ts";
import {
  type Network,
  type Node,
  NodeRole,
  type PortConfig,
  PortMode,
  type PortProtocol,
  type Service,
  type SharedFile,
  type SharedFileSpec,
  type Task,
  TaskState,
} from "#proto/gen/types.ts";
import { bindVolumeName } from "#proto/model/data.ts";
import { bindVolumesOf, pathsDownTo } from "#proto/model/nested-paths.ts";
import { specName, stackOf } from "#proto/model/object-names.ts";
import { isRouted, routeKey, routesOf, secretIdsOf } from "#proto/model/route.ts";
import {
  avoidedBy,
  hasEnded,
  isLeaving,
  isLive,
  isPlannedReplacement,
  isStandalone,
  isUnplaced,
  isWanted,
  knownListeners,
  needsDrain,
  observed,
} from "#proto/model/task.ts";
import { imageKeys } from "./node-images.ts";
import { volumeKeys } from "./node-volumes.ts";
import type { FileKind, TableName, Tables } from "./types.ts";

/**
 * A key that only one object can hold at a time. Spaces are "service", "container", "network", "secret", "config" and "user"
 * (names), "credential", "vni", "port", "route", "ingress" and "address/<network id>". Managers of all versions in a cluster must derive the same
 * claims from an object. Otherwise one would refuse a command that the others apply.
 */
export type Claim = { readonly space: string; readonly key: string; readonly holder: string };

const MOST_INTERNED = 20_000;

/** Each write of a task looks these keys up. An interned string is compared by its address, and hashed only once. */
const interned = (prefix: string): ((id: string) => string) => {
  const keys = new BoundedMap<string, string>(MOST_INTERNED);
  return (id) => keys.get(id) ?? keys.set(id, `${prefix}/${id}`).get(id)!;
};

export const addressSpace: (networkId: string) => string = interned("address");
/** Identifies the slot of a service's task, as in `Lease.slot`. */
export const slotKey = ({ serviceId, slot }: Pick<Task, "serviceId" | "slot">): string => `${serviceId}/${slot}`;
/** The keys of groups. Each prefix belongs to one table, see `tableOfGroup` in transaction.ts. */
export const groupKey = {
  serviceTasks: interned("service"),
  nodeTasks: interned("node"),
  networkTasks: interned("network"),
  networkServices: (networkId: string): string => `services/${networkId}`,
  /** The services that pin addresses or a MAC on a network. */
  pinningServices: (networkId: string): string => `services/pins/${networkId}`,
  /** Can't collide with `networkServices`: a network id is never empty and has no slash. */
  publishedServices: "services//published",
  /** The services that claim a port for single addresses. */
  servicesByPort: (protocol: PortProtocol, port: number): string => `services//port/${portKey(protocol, port)}`,
  servicesByHostPort: (protocol: PortProtocol, port: number): string =>
    `services//host-port/${portKey(protocol, port)}`,
  servicesAvoiding: (name: string): string => `services//avoiding/${nameKey(name)}`,
  servicesByDataName: (name: string): string => `services//data/${name}`,
  /** The services that write this bind volume, and those that write it or one inside it. */
  servicesAtPath: (volume: string): string => `services//path/${volume}`,
  servicesBelowPath: (volume: string): string => `services//below/${volume}`,
  servicesWithPeer: (peer: string): string => `services//peer/${peer}`,
  containersWithPeer: (peer: string): string => `peer/${peer}`,
  stackServices: (stack: string): string => `services//stack/${stack}`,
  stackReleases: (stack: string): string => `releases/stack/${stack}`,
  configReleases: (id: string): string => `releases/config/${id}`,
  servicesWithBackups: "services//backups",
  holdingBackups: "backups//holding",
  routedServices: "services//routed",
  servicesWithUsers: "services//users",
  servicesByHost: (host: string): string => `services//host/${host}`,
  servicesByRouteSecret: (secretId: string): string => `services//certificate/${secretId}`,
  /** The services that need the cluster's own certificate for a host. */
  servicesByIssuedHost: (host: string): string => `services//issued/${host}`,
  servicesWithLocalIssuer: (host: string): string => `services//local-issuer/${host}`,
  tasksByPort: (protocol: PortProtocol, port: number): string => `port/${portKey(protocol, port)}`,
  newTasks: "new",
  newReplacements: "new/replacements",
  plannedReplacements: (serviceId: string): string => `planned/${serviceId}`,
  listeningTasks: (serviceId: string): string => `listening/${serviceId}`,
  changingTasks: (slot: string): string => `changing/${slot}`,
  leasesOfSlot: (slot: string): string => `leases/${slot}`,
  copiesOfNode: (nodeId: string, key: string): string => `copies/${nodeId}/${key}`,
  unplacedTasks: "unplaced",
  drainingTasks: "draining",
  nodesByAddress: (address: string): string => `nodes/address/${address}`,
  /** Doesn't collide with the keys above, which have one more part. */
  managers: "nodes/managers",
  nodesByHostname: (hostname: string): string => `nodes/hostname/${nameKey(hostname)}`,
  /** Names are case-insensitive. Stored names may differ only in case, so there may be several objects. */
  servicesByName: (name: string): string => `services//name/${nameKey(name)}`,
  networksByName: (name: string, node: string): string => `networks/name/${nameKey(nameOnNode(name, node))}`,
  containersByName: (name: string): string => `name/${nameKey(name)}`,
  /** Networks that are deleted as soon as nothing uses them. */
  leavingNetworks: "networks/leaving",
  filesByName: (kind: FileKind, name: string): string => `files/${kind}/${nameKey(name)}`,
  retiredFiles: "files/retired",
} as const;

export const kindOfFile = (spec: SharedFileSpec | undefined): FileKind => (spec?.secret ? "secret" : "config");

/** The key of a port that the routing mesh publishes. Only one service can claim it, see `portsOnAddresses`. */
export const portKey = (protocol: PortProtocol, port: number): string => `${protocol}/${port}`;

const NODE_CONSTRAINT = "node.id==";

/** Keeps a standalone container on this node. */
export const nodeConstraint = (nodeId: string): string => `${NODE_CONSTRAINT}${nodeId}`;

/**
 * The node of a standalone container, also while the container waits for it. Empty if the scheduler has not chosen one, and
 * for tasks of services.
 */
export const homeOf = ({ serviceId, nodeId, spec }: Pick<Task, "serviceId" | "nodeId" | "spec">): string => {
  if (serviceId !== "") return "";
  if (nodeId !== "") return nodeId;
  const constraint = spec?.placement?.constraints.find((text) => text.startsWith(NODE_CONSTRAINT));
  return constraint?.slice(NODE_CONSTRAINT.length) ?? "";
};

/**
 * The key under which the name of a network or container is unique. Those of a node have names of their own, so the same
 * Compose project can run on several nodes.
 * @param node empty for a network of the cluster, and for a container without a node
 */
export const nameOnNode = (name: string, node: string): string => (node === "" ? name : `${name}@${node}`);

/** The allocated ports that the routing mesh publishes for a service. They become free when its removal begins. */
export const meshPorts = (service: Service): PortConfig[] =>
  service.pendingDelete ? [] : service.ports.filter((port) => port.mode === PortMode.INGRESS && port.published !== 0);

/** Whether all nodes forward to the tasks of a service over the ingress network, from published ports or for routes. */
export const isOnMesh = (service: Service): boolean => isRouted(service) || meshPorts(service).length > 0;

/** The ports that a service claims for their address only. Each of its other ports claims the number. */
const portsOnAddresses = (service: Service): PortConfig[] =>
  service.portsByAddress ? meshPorts(service).filter(({ hostIp }) => hostIp !== "") : [];

/** Strips the prefix length: "10.0.0.2/24" becomes "10.0.0.2". */
export const withoutLength = (prefix: string): string => {
  const slash = prefix.indexOf("/");
  return slash < 0 ? prefix : prefix.slice(0, slash);
};

/**
 * A standalone container keeps its name until it is removed, but its addresses only until it ends. A new run starts with
 * the state NEW and the addresses of the last one, which it may get again.
 */
const taskClaims = (task: Task): Claim[] => {
  const claims: Claim[] = [];
  if (isStandalone(task) && task.name !== "")
    claims.push({ space: "container", key: nameOnNode(task.name, homeOf(task)), holder: task.id });
  if (hasEnded(task) || (task.run > 0 && task.status?.state === TaskState.TASK_NEW)) return claims;
  // Addresses of the LAN belong to its servers. They are reported by nodes, so they must not be able to conflict.
  for (const { networkId, ipv4, ipv6, clientId } of task.attachments)
    for (const address of [ipv4, ipv6])
      if (address !== "" && clientId === "")
        claims.push({ space: addressSpace(networkId), key: withoutLength(address), holder: `task/${task.id}` });
  return claims;
};

const serviceClaims = (service: Service): Claim[] => {
  const claims: Claim[] = [];
  const name = specName(service.spec);
  if (name !== "") claims.push({ space: "service", key: name, holder: service.id });
  for (const vip of service.vips)
    for (const address of [vip.ipv4, vip.ipv6])
      if (address !== "")
        claims.push({ space: addressSpace(vip.networkId), key: address, holder: `service/${service.id}` });
  for (const key of new Set(routesOf(service).map(routeKey))) claims.push({ space: "route", key, holder: service.id });
  const onAddresses = new Set(portsOnAddresses(service));
  for (const port of meshPorts(service)) {
    const key = portKey(port.protocol, port.published);
    claims.push({ space: "port", key: onAddresses.has(port) ? `${key}/${port.hostIp}` : key, holder: service.id });
  }
  return claims;
};

const networkClaims = (network: Network): Claim[] => {
  const claims: Claim[] = [];
  const name = specName(network.spec);
  const node = network.spec?.node ?? "";
  if (name !== "") claims.push({ space: "network", key: nameOnNode(name, node), holder: network.id });
  if (network.spec?.ingress) claims.push({ space: "ingress", key: "", holder: network.id });
  if (network.vni !== 0) claims.push({ space: "vni", key: String(network.vni), holder: network.id });
  const space = addressSpace(network.id);
  for (const subnet of network.subnets) {
    if (subnet.gateway !== "") claims.push({ space, key: withoutLength(subnet.gateway), holder: "gateway" });
    for (const [name, address] of Object.entries(subnet.reserved))
      claims.push({ space, key: withoutLength(address), holder: `reserved/${name}` });
  }
  return claims;
};

const nodeClaims = ({ id, ingress, proxy }: Node): Claim[] =>
  [ingress, proxy]
    .filter((pair) => pair !== undefined)
    .flatMap(({ networkId, ipv4, ipv6 }) =>
      [ipv4, ipv6]
        .filter((address) => address !== "")
        .map((key) => ({ space: addressSpace(networkId), key, holder: `node/${id}` })),
    );

/** The unique keys that an object claims. */
export const claimsOf = <T extends TableName>(table: T, object: Tables[T]): Claim[] => {
  switch (table) {
    case "task":
      return taskClaims(object as Task);
    case "service":
      return serviceClaims(object as Service);
    case "network":
      return networkClaims(object as Network);
    case "node":
      return nodeClaims(object as Node);
    case "lease": {
      const lease = object as Tables["lease"];
      return [{ space: addressSpace(lease.networkId), key: lease.address, holder: `lease/${lease.id}` }];
    }
    case "file": {
      const { id, spec } = object as SharedFile;
      const name = specName(spec);
      return name === "" ? [] : [{ space: kindOfFile(spec), key: name, holder: id }];
    }
    case "user": {
      const { id, spec, token } = object as Tables["user"];
      return [
        { space: "user", key: nameKey(spec?.name ?? ""), holder: id },
        { space: "credential", key: token?.credential ?? "", holder: id },
      ];
    }
    default:
      return [];
  }
};

const peersOf = (spec: Task["spec"]): string[] =>
  [spec?.policy?.allowFrom, spec?.policy?.allowTo].flatMap((list) => list?.rules.map(({ peer }) => peer) ?? []);

const taskGroups = (task: Task): string[] => {
  // Standalone containers form the group of the service id "".
  const keys = [groupKey.serviceTasks(task.serviceId)];
  if (task.nodeId !== "") keys.push(groupKey.nodeTasks(task.nodeId));
  for (const { networkId } of task.attachments) keys.push(groupKey.networkTasks(networkId));
  for (const { target } of task.spec?.networks ?? []) keys.push(groupKey.networkTasks(target));
  const isNew = observed(task) === TaskState.TASK_NEW;
  if (isNew) keys.push(groupKey.newTasks);
  if (isNew && task.replacesRunning) keys.push(groupKey.newReplacements);
  if ((isNew || isLeaving(task)) && !isStandalone(task)) keys.push(groupKey.changingTasks(slotKey(task)));
  if (isLive(task) && isPlannedReplacement(task)) keys.push(groupKey.plannedReplacements(task.serviceId));
  if (isWanted(task) && knownListeners(task)?.ports.length) keys.push(groupKey.listeningTasks(task.serviceId));
  if (isUnplaced(task)) keys.push(groupKey.unplacedTasks);
  if (needsDrain(task)) keys.push(groupKey.drainingTasks);
  if (isStandalone(task) && task.name !== "") keys.push(groupKey.containersByName(task.name));
  if (isStandalone(task) && !task.runsAs) keys.push(...peersOf(task.spec).map(groupKey.containersWithPeer));
  if (!hasEnded(task))
    for (const { protocol, published } of task.ports) keys.push(groupKey.tasksByPort(protocol, published));
  return keys;
};

const serviceGroups = (service: Service): string[] => {
  const keys = [groupKey.servicesByName(specName(service.spec)), groupKey.stackServices(stackOf(service))];
  for (const { target, ipv4, ipv6, mac } of service.spec?.task?.networks ?? []) {
    keys.push(groupKey.networkServices(target));
    if (ipv4.length + ipv6.length > 0 || mac !== "") keys.push(groupKey.pinningServices(target));
  }
  for (const vip of service.vips) keys.push(groupKey.networkServices(vip.networkId));
  keys.push(...avoidedBy(service.spec?.task).map(groupKey.servicesAvoiding));
  if (service.data?.name) keys.push(groupKey.servicesByDataName(service.data.name));
  for (const { source, hostPath } of service.pendingDelete ? [] : bindVolumesOf(service)) {
    keys.push(groupKey.servicesAtPath(source));
    keys.push(...pathsDownTo(hostPath).map(bindVolumeName).map(groupKey.servicesBelowPath));
  }
  keys.push(...peersOf(service.spec?.task).map(groupKey.servicesWithPeer));
  if (service.spec?.backups.length && !service.pendingDelete) keys.push(groupKey.servicesWithBackups);
  if (meshPorts(service).length > 0) keys.push(groupKey.publishedServices);
  for (const { protocol, published } of portsOnAddresses(service))
    keys.push(groupKey.servicesByPort(protocol, published));
  if (isRouted(service)) keys.push(groupKey.routedServices);
  for (const route of routesOf(service)) {
    keys.push(groupKey.servicesByHost(route.host), ...secretIdsOf(route).map(groupKey.servicesByRouteSecret));
    if (route.scheme === "https" && !route.certificateId) keys.push(groupKey.servicesByIssuedHost(route.host));
    if (route.basicAuth) keys.push(groupKey.servicesWithUsers);
    if (route.issuer === "local") keys.push(groupKey.servicesWithLocalIssuer(route.host));
  }
  for (const { mode, protocol, published } of service.ports)
    if (mode === PortMode.HOST) keys.push(groupKey.servicesByHostPort(protocol, published));
  return keys;
};

const releaseGroups = ({ stack, configs }: Tables["release"]): string[] => [
  groupKey.stackReleases(stack),
  ...Object.keys(configs).map(groupKey.configReleases),
];

const networkGroups = ({ spec, pendingDelete }: Network): string[] => {
  const name = groupKey.networksByName(specName(spec), spec?.node ?? "");
  return pendingDelete ? [name, groupKey.leavingNetworks] : [name];
};

const nodeGroups = (node: Node): string[] => {
  const { spec, status, description } = node;
  const keys = [groupKey.nodesByAddress(status?.addr ?? ""), groupKey.nodesByHostname(description?.hostname ?? "")];
  if (spec?.role === NodeRole.MANAGER) keys.push(groupKey.managers);
  return keys;
};

const fileGroups = ({ spec, retired }: SharedFile): string[] => [
  retired ? groupKey.retiredFiles : groupKey.filesByName(kindOfFile(spec), specName(spec)),
];

const leaseGroups = ({ slot }: Tables["lease"]): string[] => (slot === undefined ? [] : [groupKey.leasesOfSlot(slot)]);

const copyGroups = ({ nodeId, image }: Tables["copy"]): string[] =>
  ["", ...(image ? imageKeys(image) : [])].map((key) => groupKey.copiesOfNode(nodeId, key));

/** The groups that list this object, see `groupKey`. The same group may be in the result several times. */
const groupsOf = <T extends TableName>(table: T, object: Tables[T]): string[] => {
  if (table === "task") return taskGroups(object as Task);
  if (table === "service") return serviceGroups(object as Service);
  if (table === "release") return releaseGroups(object as Tables["release"]);
  if (table === "network") return networkGroups(object as Network);
  if (table === "node") return nodeGroups(object as Node);
  if (table === "copy") return copyGroups(object as Tables["copy"]);
  if (table === "volume") return volumeKeys(object as Tables["volume"]);
  if (table === "lease") return leaseGroups(object as Tables["lease"]);
  if (table === "backup") return (object as Tables["backup"]).holdsTasks ? [groupKey.holdingBackups] : [];
  return table === "file" ? fileGroups(object as SharedFile) : [];
};

/** The index entries of an object. */
export type Keys = { readonly claims: readonly Claim[]; readonly groups: readonly string[] };

const NO_KEYS: Keys = { claims: [], groups: [] };

export const keysOf = <T extends TableName>(table: T, object: Tables[T] | undefined): Keys =>
  object === undefined ? NO_KEYS : { claims: claimsOf(table, object), groups: groupsOf(table, object) };
