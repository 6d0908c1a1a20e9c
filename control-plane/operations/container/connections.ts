// Connects tasks to networks and disconnects them. Only the task's attachments change. The service's spec stays
// as it is, so other tasks of the service and the task's replacement are not affected.

import { fieldError, throwIfInvalid } from "#base/errors.ts";
import { addressPair, fullText, newLookups } from "#control-plane/allocator/addresses.ts";
import { attach, nameInterfaces } from "#control-plane/allocator/attach.ts";
import { checkPins, holderText, pinHolder } from "#control-plane/allocator/pins.ts";
import { needsSubnet } from "#control-plane/allocator/subnets.ts";
import { checkTaskEnforceable } from "#control-plane/operations/policy/enforceable.ts";
import { resolveNetwork, resolveTask, store } from "#control-plane/operations/references.ts";
import { checkPinned, checkTarget } from "#control-plane/operations/services/services.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import { parentFor } from "#net/model/driver-options.ts";
import { driverProperties } from "#net/model/drivers.ts";
import type { ConnectNetworkRequest, DisconnectNetworkRequest } from "#proto/gen/control.ts";
import {
  type Network,
  type NetworkAttachment,
  NetworkAttachmentConfig,
  type Node,
  ServiceSpec,
  type Task,
} from "#proto/gen/types.ts";
import { isAtRest } from "#proto/model/container.ts";
import { isLost } from "#proto/model/node.ts";
import { nodeNameOr, objectName } from "#proto/model/object-names.ts";
import { coded } from "#proto/model/reasons.ts";
import { isRunning, isStandalone } from "#proto/model/task.ts";
import { refuseVpnClient } from "#proto/model/vpn.ts";
import { checkAllFields } from "#specs/all-fields.ts";
import { Issues } from "#specs/issues.ts";
import { attachmentDefaults, checkAttachments } from "#specs/network/attachments.ts";
import { encryptionObstacle, isEncrypted } from "#specs/network/encrypted-network.ts";
import { refuseUnattachable } from "./containers.ts";

const connectableTask = (tx: ReadTx, ref: string): Task => {
  const task = resolveTask(tx, ref);
  refuseVpnClient(task, "Its file lists its networks, so remove it and add it again");
  if (task.networkOwner !== "")
    throw fieldError(
      "invalid",
      "task",
      coded("shared_network", { owner: task.networkOwner }, `${task.name} uses the network of another container`),
      `Name that container instead: ${tx.get("task", task.networkOwner)?.name ?? task.networkOwner}`,
    );
  if (isRunning(task) || isAtRest(task)) return task;
  throw fieldError("conflict", "task", `${task.name} is not running`, "List running tasks with `tsctl ps`");
};

/** The ids of the networks to which the task is connected, or will be with its next run. */
const networksOf = (task: Task): string[] =>
  isAtRest(task) ? task.spec!.networks.map(({ target }) => target) : task.attachments.map((a) => a.networkId);

/**
 * Throws for networks that a container can only use alone, such as host and none. They are set up when it is created.
 */
const refuseExclusive = (tx: ReadTx, task: Task, network: Network): void => {
  const exclusive = [network, ...networksOf(task).map((id) => tx.get("network", id))].find(
    (n) => n !== undefined && driverProperties(n.spec?.driver).interfaces !== "own",
  );
  if (exclusive === undefined) return;
  const name = objectName(exclusive);
  const { text, info } = coded("exclusive_network", { name, driver: exclusive.spec!.driver });
  throw fieldError(
    "invalid",
    "network",
    { text: `${text}, or connected while a container runs`, info },
    `Start the container with --network ${name}, or without it`,
  );
};

const refuseWithoutParent = (network: Network, node: Node | undefined): void => {
  const { driver = "", options = {} } = network.spec ?? {};
  const hostname = node?.description?.hostname ?? "";
  const labels = { ...node?.description?.engineLabels, ...node?.spec?.annotations?.labels };
  if (!driverProperties(driver).needsParent || parentFor(options, { hostname, labels }) !== undefined) return;
  throw fieldError(
    "conflict",
    "network",
    `network ${objectName(network)} has no parent interface on node ${hostname}`,
    `Create the network with --opt parent@${hostname}=…`,
  );
};

const refuseWithoutEncryption = (network: Network, node: Node | undefined): void => {
  const obstacle = isEncrypted(network) ? encryptionObstacle(node?.description) : "";
  if (obstacle === "") return;
  throw fieldError(
    "conflict",
    "network",
    `network ${objectName(network)} is encrypted, and node ${node?.description?.hostname} can't encrypt: ${obstacle}`,
    "Run the container on another node",
  );
};

/** Applies the rules for one attachment of a service with one replica. */
const checkConfig = (config: NetworkAttachmentConfig): void => {
  checkAllFields("The connection", config);
  const issues = new Issues();
  checkAttachments(issues, ServiceSpec.fromPartial({ replicas: 1, task: { networks: [config] } }));
  const prefix = "task.networks[0].";
  throwIfInvalid(
    "The connection",
    issues.list.map((issue) => ({ ...issue, field: issue.field.replace(prefix, "") })),
  );
};

/**
 * One address of each family: the requested address, or a free one. Throws TswarmError: conflict (the address is in use
 * or quarantined), exhausted.
 */
const addressesFor = (tx: ReadTx, network: Network, task: Task, config: NetworkAttachmentConfig) => {
  const pin = { ipv4: config.ipv4[0] ?? "", ipv6: config.ipv6[0] ?? "" };
  checkPins(tx, ServiceSpec.fromPartial({ task: { networks: [config] } }), "");
  for (const field of ["ipv4", "ipv6"] as const) {
    const holder = pin[field] === "" ? undefined : pinHolder(tx, network, pin[field], task);
    if (holder === undefined) continue;
    const address = `${pin[field]} on network ${objectName(network)}`;
    if (holder.startsWith("lease/"))
      throw fieldError(
        "conflict",
        field,
        `${address} was released a moment ago and is quarantined for a few seconds`,
        "Try again in a moment, or choose another address",
      );
    throw fieldError("conflict", field, `${address} is used by ${holderText(tx, holder)}`, "Choose another address");
  }
  const found = addressPair(tx, network, newLookups(), pin);
  if ("pair" in found) return found.pair;
  const { reason, remedy } = fullText(tx, network, found.full);
  throw fieldError("exhausted", "network", reason, remedy);
};

const checkInterface = (task: Task, { interfaceName }: NetworkAttachmentConfig): void => {
  if (interfaceName === "" || !task.attachments.some((a) => a.interfaceName === interfaceName)) return;
  throw fieldError(
    "conflict",
    "interfaceName",
    `${task.name} already has an interface ${interfaceName}`,
    "Choose another name, or omit it",
  );
};

/**
 * Stores the task. The spec of a standalone container is updated too; a service's task keeps the spec of its service.
 */
const put = (tx: Tx, task: Task, attachments: NetworkAttachment[], networks: NetworkAttachmentConfig[]): Task => {
  const spec = isStandalone(task) && task.spec !== undefined ? { ...task.spec, networks } : task.spec;
  return store(tx, "task", { ...task, attachments, spec });
};

/**
 * Connects a task to another network. A container that does not run is connected when it starts, and until then its
 * settings for a network can be replaced. Throws TswarmError: not_found, invalid, forbidden (network not
 * attachable), conflict (already connected, not running, address in use), exhausted, unavailable (node down, no subnet
 * yet).
 */
export const connectNetwork = (tx: Tx, _ctx: WriteContext, input: ConnectNetworkRequest): Task => {
  const given = connectableTask(tx, input.task);
  const network = resolveNetwork(tx, input.network, "network", given.nodeId);
  checkTarget(tx, "network", network, given.nodeId);
  // Name the existing interfaces first, so that the new attachment doesn't change the names that they have in the
  // container.
  const task = { ...given, attachments: nameInterfaces(tx, given.attachments) };
  const isConnected = networksOf(task).includes(network.id);
  if (isConnected && !isAtRest(task))
    throw fieldError(
      "conflict",
      "network",
      coded("already_connected", { task: task.name, network: objectName(network) }),
      "Name another network",
    );
  if (!isConnected) refuseExclusive(tx, task, network);
  refuseUnattachable(tx, "network", network.id);
  const node = tx.get("node", task.nodeId);
  if (isLost(node))
    throw fieldError(
      "unavailable",
      "task",
      `${task.name} is on node ${nodeNameOr(node, task.nodeId)}, which is down`,
      "Try again when the node is back",
    );
  refuseWithoutParent(network, node);
  refuseWithoutEncryption(network, node);
  const config = attachmentDefaults({
    ...NetworkAttachmentConfig.fromPartial({}),
    ...input.config,
    target: network.id,
  });
  checkConfig(config);
  if (!isStandalone(task) && config.linkLocal.length > 0)
    throw fieldError(
      "invalid",
      "linkLocal",
      "only standalone containers can have link-local addresses",
      "Leave them out",
    );
  checkPinned("config", config, network);
  const before = task.spec?.networks ?? [];
  const networks = isConnected ? before.with(networksOf(task).indexOf(network.id), config) : [...before, config];
  const connected = (attachments: NetworkAttachment[]): Task => {
    const next = put(tx, task, attachments, networks);
    checkTaskEnforceable(tx, next);
    return next;
  };
  // Its networks change with its next run.
  if (isAtRest(task)) return connected(given.attachments);
  checkInterface(task, config);
  if (needsSubnet(network.spec!) && network.subnets.length === 0)
    throw fieldError(
      "unavailable",
      "network",
      `network ${objectName(network)} has no subnet yet`,
      "Try again when a node is ready, or add a subnet to the network",
    );
  const attachment = attach(tx, network, addressesFor(tx, network, task, config), task, config);
  return connected(nameInterfaces(tx, [...task.attachments, attachment]));
};

/** Whether a stopped container still has the network with this id, which was removed. It can't start with it. */
export const hasRemovedNetwork = (tx: ReadTx, task: Task, id: string): boolean =>
  isAtRest(task) && networksOf(task).includes(id) && tx.get("network", id) === undefined;

/**
 * Disconnects a task from a network and quarantines its address. Throws TswarmError: not_found, conflict (not
 * connected, not running, network needed for published ports), unavailable (node down, unless `force` is set).
 */
export const disconnectNetwork = (tx: Tx, _ctx: WriteContext, input: DisconnectNetworkRequest): Task => {
  const task = connectableTask(tx, input.task);
  const otherNetworks = (id: string) => (task.spec?.networks ?? []).filter(({ target }) => target !== id);
  if (hasRemovedNetwork(tx, task, input.network)) {
    const attachments = task.attachments.filter(({ networkId }) => networkId !== input.network);
    return put(tx, task, attachments, otherNetworks(input.network));
  }
  const network = resolveNetwork(tx, input.network, "network", task.nodeId);
  const name = objectName(network);
  if (!networksOf(task).includes(network.id))
    throw fieldError(
      "conflict",
      "network",
      `${task.name} is not connected to network ${name}`,
      `List its containers with \`tsctl network inspect ${name}\``,
    );
  // Portainer disconnects a stopped container from all its networks before it replaces it.
  if (!isAtRest(task)) refuseExclusive(tx, task, network);
  if (network.spec?.ingress)
    throw fieldError(
      "conflict",
      "network",
      `${task.name} needs network ${name} for its published ports`,
      "Remove the published ports, or the container",
    );
  const node = tx.get("node", task.nodeId);
  if (isLost(node) && !input.force)
    throw fieldError(
      "unavailable",
      "task",
      `${task.name} is on node ${nodeNameOr(node, task.nodeId)}, which is down but may still use the address`,
      "Try again when the node is back, or use --force",
    );
  const attachments = nameInterfaces(tx, task.attachments).filter((a) => a.networkId !== network.id);
  const encrypted = isEncrypted(network) ? network.subnets.map(({ subnet }) => subnet) : [];
  const formerEncryptedSubnets = [...new Set([...task.formerEncryptedSubnets, ...encrypted])];
  return put(tx, { ...task, formerEncryptedSubnets }, attachments, otherNetworks(network.id));
};
