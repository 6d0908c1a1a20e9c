// Creates the items of a node view from the state. The functions return undefined if the object belongs in no view.

import { encryptionOf } from "#control-plane/operations/networks/encryption.ts";
import { isOnMesh, meshPorts, withoutLength } from "#control-plane/state/keys.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { familyOf, hostPrefix } from "#net/model/cidr.ts";
import { driverProperties } from "#net/model/drivers.ts";
import type { Assignment, Endpoint } from "#proto/gen/dispatcher.ts";
import {
  EndpointMode,
  type NetworkAttachment,
  type Node,
  type Service,
  type Task,
  type TaskSpec,
} from "#proto/gen/types.ts";
import { shareOfTask } from "#proto/model/canary.ts";
import { isGone, isReady, isTakenForDead } from "#proto/model/node.ts";
import { STACK_LABEL, specName } from "#proto/model/object-names.ts";
import { hasPrivateName } from "#proto/model/service.ts";
import {
  acceptsByName,
  beforeReplacement,
  hasExited,
  isAttached,
  isRunning,
  isStandalone,
  isWanted,
} from "#proto/model/task.ts";
import { dataPathAddress } from "#proto/model/tunnel.ts";
import { isVpnClient } from "#proto/model/vpn.ts";
import {
  ENCRYPTION_KEY,
  FLOATING_KEY,
  fileKey,
  TRUSTED_KEY,
  TUNNELS_KEY,
  taskKey,
  type ViewItem,
} from "#proto/node-view/keys.ts";
import { usualMac } from "#proto/node-view/network-items.ts";
import { encryptionObstacle, isEncrypted } from "#specs/network/encrypted-network.ts";
import { tunnelPeerOf, tunnelSettingsOf } from "#specs/network/tunnels.ts";
import { ingressGroupOf } from "#specs/policy/workload.ts";

export const networksOfTask = (task: Task): string[] =>
  isAttached(task) ? task.attachments.map((attachment) => attachment.networkId) : [];

/** The ingress network, or undefined while no service publishes ports or routes on it. */
export const meshOf = (state: ReadTx, hasRelays: boolean): string | undefined =>
  hasRelays || state.usesMesh() ? state.ingressNetwork()?.id : undefined;

/** The networks on which the service has a name or virtual IPs. */
export const networksOfService = (service: Service): Set<string> =>
  new Set([
    ...service.vips.map((vip) => vip.networkId),
    ...(service.spec?.task?.networks ?? []).map((network) => network.target),
  ]);

/** The task with the templates of its container spec expanded, and its service's present limits of bandwidth. */
export const taskItem = (state: ReadTx, stored: Task): ViewItem => {
  const task = beforeReplacement(stored);
  const value = withBandwidth(state, task.expanded === undefined ? task : withExpanded(task));
  return { key: taskKey(task.id), item: { $case: "task", value } };
};

export const bandwidthOf = (service: Service | undefined): Pick<TaskSpec, "ingressBits" | "egressBits"> => {
  const { ingressBits, egressBits } = service?.spec?.task ?? {};
  return { ingressBits, egressBits };
};

/** The policy of a service is not repeated for each task: nodes get it with the workload. */
const withBandwidth = (state: ReadTx, task: Task): Task => {
  const limits = bandwidthOf(state.get("service", task.serviceId));
  return task.spec && (limits.ingressBits || limits.egressBits) ? { ...task, spec: { ...task.spec, ...limits } } : task;
};

const withExpanded = ({ expanded, spec, ...task }: Task): Task => ({
  ...task,
  spec: spec && { ...spec, container: spec.container && { ...spec.container, ...expanded } },
  expanded: undefined,
});

export const fileItem = (state: ReadTx, id: string): ViewItem | undefined => {
  const spec = state.get("file", id)?.spec;
  if (spec === undefined) return undefined;
  const { data, templateDriver } = spec;
  return { key: fileKey(id), item: { $case: "file", value: { id, data, templateDriver } } };
};

/** The secrets and configs that a task uses. */
export const filesOfTask = (task: Task): string[] => {
  const { secrets = [], configs = [], registryAuth } = (isAttached(task) && task.spec?.container) || {};
  return [...secrets, ...configs, ...(registryAuth ? [registryAuth] : [])].map(({ id }) => id);
};

// The following items are the same for all nodes on a network. They are in the compact form of `NetworkItems`.

export const shared = (item: NonNullable<Assignment["item"]>): Assignment => ({ key: "", item });

export const networkItem = (state: ReadTx, networkId: string): Assignment | undefined => {
  const network = state.get("network", networkId);
  return network && shared({ $case: "network", value: network });
};

export const attachmentTo = (task: Task, networkId: string): NetworkAttachment | undefined =>
  task.attachments.find((attachment) => attachment.networkId === networkId);

/**
 * A task on a network: the address at which other nodes reach it, if the network spans nodes, and the service for which
 * it accepts connections. Tasks on nodes that are gone have no endpoint, so that no packets are sent to them.
 */
export const endpointItem = (state: ReadTx, networkId: string, taskId: string): Assignment | undefined => {
  const stored = state.get("task", taskId);
  if (stored === undefined || !isAttached(stored)) return undefined;
  const attachment = attachmentTo(stored, networkId);
  const node = state.get("node", stored.nodeId);
  if (attachment === undefined || isGone(node)) return undefined;
  // A node that returns has used its revocable tasks all along, and they may be the only ones.
  const task = isReady(node) && !hasExited(stored) ? beforeReplacement(stored) : stored;
  const network = state.get("network", networkId)?.spec;
  const { spansNodes } = driverProperties(network?.driver);
  const vtep = spansNodes ? dataPathAddress(node) : "";
  const accepts = network?.ingress ? isRunning(task) : acceptsByName(task, state.get("service", task.serviceId));
  const roleOf = accepts ? servedBy : unreadyFor;
  const served = isTakenForDead(node, taskId) ? undefined : roleOf(state, networkId, task);
  if (vtep === "" && served === undefined) return undefined;
  const [ipv4, ipv6] = [withoutLength(attachment.ipv4), withoutLength(attachment.ipv6)];
  const endpoint = { networkId: "", taskId, nodeId: "", vtep, ipv4, ipv6, ...(served ?? NONE_SERVED) };
  const mac = vtep === "" || attachment.mac === usualMac(networkId, { ...endpoint, mac: "" }) ? "" : attachment.mac;
  const group = network?.ingress && { group: ingressGroupOf(task) };
  return shared({ $case: "endpoint", value: { ...endpoint, mac, ...siteOf(node), ...group } });
};

const siteOf = (node: Node | undefined): Pick<Endpoint, "site"> => (node?.spec?.site ? { site: node.spec.site } : {});

type Served = Pick<Endpoint, "serviceId" | "slot" | "taskName" | "unreadyFor" | "canaryShare">;
const NONE_SERVED: Served = { serviceId: "", slot: 0, taskName: "" };

/** The service for which a task accepts connections on this network, or its own name there. */
const servedBy = (state: ReadTx, networkId: string, task: Task): Served | undefined => {
  if (hasOwnName(state, networkId, task)) return { serviceId: task.id, slot: 0, taskName: "" };
  const { serviceId, slot, name: taskName } = task;
  if (!servesNetwork(state, networkId, serviceId)) return undefined;
  const canaryShare = shareOfTask(state.get("service", serviceId), task);
  return { serviceId, slot, taskName, ...(canaryShare !== undefined && { canaryShare }) };
};

/** The members of a clustered program must find each other in order to become healthy. */
const unreadyFor = (state: ReadTx, networkId: string, task: Task): Served | undefined => {
  const { serviceId, slot, name: taskName } = task;
  const service = state.get("service", serviceId);
  const isNamed = service !== undefined && !service.pendingDelete && networksOfService(service).has(networkId);
  return isNamed && isWanted(task) ? { serviceId: "", slot, taskName, unreadyFor: serviceId } : undefined;
};

/**
 * The endpoint of a node itself on the ingress network. It has no task id. Without it, the node accepts no connections to
 * published ports.
 */
export const memberItem = (state: ReadTx, networkId: string, nodeId: string): Assignment | undefined => {
  const node = state.get("node", nodeId);
  const vtep = dataPathAddress(node);
  const network = state.get("network", networkId);
  const address = node?.ingress;
  if (node === undefined || address?.networkId !== networkId || isGone(node) || vtep === "") return undefined;
  if (network !== undefined && isEncrypted(network) && encryptionObstacle(node.description) !== "") return undefined;
  const { ipv4, ipv6 } = address;
  const value = { networkId: "", taskId: "", nodeId, vtep, ipv4, ipv6, mac: "", ...NONE_SERVED, ...siteOf(node) };
  return shared({ $case: "endpoint", value });
};

/** The epochs for which nodes need keys. All nodes have keys, so that each can get tasks of an encrypted network. */
const encryptionItem = (state: ReadTx): ViewItem | undefined => {
  const cluster = state.cluster();
  if (cluster === undefined) return undefined;
  const { active, next, former } = encryptionOf(cluster);
  const value = { clusterId: cluster.id, active, next, former };
  return { key: ENCRYPTION_KEY, item: { $case: "encryption", value } };
};

const floatingItem = (state: ReadTx): ViewItem | undefined => {
  const value = state.cluster()?.spec?.floating;
  return value?.addresses.length ? { key: FLOATING_KEY, item: { $case: "floating", value } } : undefined;
};

const trustedItem = (state: ReadTx): ViewItem | undefined => {
  const value = state.cluster()?.spec?.trustedProxies;
  return value && { key: TRUSTED_KEY, item: { $case: "trusted", value } };
};

const tunnelsItem = (state: ReadTx): ViewItem | undefined => {
  const cluster = state.cluster();
  const value = cluster && tunnelSettingsOf(cluster);
  return value && { key: TUNNELS_KEY, item: { $case: "tunnels", value } };
};

/** The WireGuard links and the VXLAN senders of all nodes are sent like the items of a network with this id. */
export const TUNNEL_TABLE = "tunnels";

export const tunnelItem = (state: ReadTx, nodeId: string): Assignment | undefined => {
  const value = tunnelPeerOf(state.get("node", nodeId));
  return value && shared({ $case: "tunnel", value });
};

/** NAT may give a node's packets another source than its VTEP: a further address of its host, or the one from which it connects. */
export const senderItem = (state: ReadTx, nodeId: string): Assignment | undefined => {
  const node = state.get("node", nodeId);
  if (!node?.status?.addr || node.status.left || node.tunnel?.carriesOverlays) return undefined;
  const { addr, sourceAddr } = node.status;
  const reported = node.description?.addresses ?? [];
  const held = reported.filter((prefix) => prefix === hostPrefix(withoutLength(prefix))).map(withoutLength);
  const all = new Set([addr, ...[sourceAddr || addr, ...held].sort()]);
  const addresses = [...all].filter((address) => familyOf(address) === familyOf(addr));
  return shared({ $case: "sender", value: { nodeId, addresses } });
};

/** The items that all nodes get from the cluster object. */
export const clusterItems = (state: ReadTx): ViewItem[] =>
  [encryptionItem(state), floatingItem(state), trustedItem(state), tunnelsItem(state)].filter(
    (item) => item !== undefined,
  );

/** The public keys of a node on an encrypted network: one that has tasks there, or forwards to published ports. */
export const peerItem = (state: ReadTx, networkId: string, nodeId: string): Assignment | undefined => {
  const network = state.get("network", networkId);
  if (network === undefined || !isEncrypted(network)) return undefined;
  const node = state.get("node", nodeId);
  const vtep = dataPathAddress(node);
  if (isGone(node) || vtep === "") return undefined;
  const hasTasks = state.tasksOfNode(nodeId).some((task) => networksOfTask(task).includes(networkId));
  if (!hasTasks && memberItem(state, networkId, nodeId) === undefined) return undefined;
  const keys = (node?.description?.encryptionKeys ?? []).map((key) => ({ ...key, worn: false }));
  return shared({ $case: "peer", value: { networkId: "", nodeId, vtep, keys } });
};

/** The name and virtual IPs of a service on a network. A service that is being removed has no name. */
export const serviceItem = (state: ReadTx, networkId: string, serviceId: string): Assignment | undefined => {
  const service = state.get("service", serviceId);
  if (service === undefined || service.pendingDelete || !networksOfService(service).has(networkId)) return undefined;
  const annotations = service.spec?.annotations;
  const config = service.spec?.task?.networks.find((network) => network.target === networkId);
  const vip = service.spec?.endpointMode === EndpointMode.DNSRR ? undefined : vipOn(service, networkId);
  const value = {
    networkId: "",
    serviceId,
    name: specName(service.spec),
    stack: annotations?.labels[STACK_LABEL] ?? "",
    aliases: config?.aliases ?? [],
    vip4: vip?.ipv4 ?? "",
    vip6: vip?.ipv6 ?? "",
    backends: [],
    ports: service.ports.filter((port) => port.name !== ""),
    ...balancingOf(service),
    ...(service.acceptsWhileStarting && { acceptsWhileStarting: true }),
    ...(hasPrivateName(service, state.get("network", networkId)) && { hasPrivateName: true }),
  };
  return shared({ $case: "service", value });
};

/**
 * Checks whether a task is reachable by its own name on a network, instead of its service's name. That is the case for
 * standalone containers except those of `service run`, and for tasks that were connected to the network while they ran.
 */
const hasOwnName = (state: ReadTx, networkId: string, task: Task): boolean => {
  if (isStandalone(task)) return task.runsAs === undefined && !isVpnClient(task);
  const service = state.get("service", task.serviceId);
  if (service === undefined || service.pendingDelete || state.get("network", networkId)?.spec?.ingress) return false;
  return !networksOfService(service).has(networkId);
};

/** As in Docker, others can reach a standalone container by the hostname that its user has chosen. */
const ownHostname = ({ serviceId, spec }: Task): string[] =>
  serviceId === "" && spec?.container?.hostname ? [spec.container.hostname] : [];

/**
 * The name and aliases of a running task on a network where it is reachable by its own name. It is sent like a service
 * without virtual IPs whose only backend is the task.
 */
export const taskNameItem = (state: ReadTx, networkId: string, taskId: string): Assignment | undefined => {
  const task = state.get("task", taskId);
  if (task === undefined || !isRunning(task) || isTakenForDead(state.get("node", task.nodeId), taskId))
    return undefined;
  const attachment = attachmentTo(task, networkId);
  if (attachment === undefined || !hasOwnName(state, networkId, task)) return undefined;
  const value = {
    networkId: "",
    serviceId: taskId,
    name: task.name,
    stack: task.stack,
    aliases: [...attachment.aliases, ...ownHostname(task)],
    vip4: "",
    vip6: "",
    backends: [],
    ports: [],
    ...(hasPrivateName(state.get("service", task.serviceId), state.get("network", networkId)) && {
      hasPrivateName: true,
      aliases: [],
    }),
  };
  return shared({ $case: "service", value });
};

/** The ingress ports of a service. Undefined on all networks except the ingress network. */
export const publishItem = (state: ReadTx, networkId: string, serviceId: string): Assignment | undefined => {
  const service = state.get("service", serviceId);
  if (service === undefined || !state.get("network", networkId)?.spec?.ingress) return undefined;
  const ports = meshPorts(service);
  if (ports.length === 0) return undefined;
  const value = {
    serviceId,
    name: specName(service.spec),
    ports,
    backends: [],
    networkId: "",
    ...balancingOf(service),
  };
  return shared({ $case: "publish", value });
};

const balancingOf = ({ spec }: Service): { readonly loadBalancing?: string } =>
  spec?.loadBalancing ? { loadBalancing: spec.loadBalancing } : {};

const vipOn = (service: Service, networkId: string) => service.vips.find((vip) => vip.networkId === networkId);

/** Checks whether a service has a name, ingress ports or routes on this network. */
const servesNetwork = (state: ReadTx, networkId: string, serviceId: string): boolean => {
  const service = state.get("service", serviceId);
  if (service === undefined || service.pendingDelete) return false;
  if (networksOfService(service).has(networkId)) return true;
  return isOnMesh(service) && state.get("network", networkId)?.spec?.ingress === true;
};
