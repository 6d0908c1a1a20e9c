// Creates the attachment of a task to a network from its allocated addresses.

import type { ReadTx } from "#control-plane/state/types.ts";
import { withLength } from "#net/ipam/addresses.ts";
import { contains, familyOf } from "#net/model/cidr.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { addressMac, deriveMac } from "#net/model/mac.ts";
import type { Network, NetworkAttachment, NetworkAttachmentConfig, Task } from "#proto/gen/types.ts";
import { isReady } from "#proto/model/node.ts";
import { hasEnded, isWanted } from "#proto/model/task.ts";
import { usesLanAddresses } from "#specs/network/network.ts";
import { type Pair, subnetsOf } from "./addresses.ts";

const prefixOf = (network: Network, address: string): string => {
  if (address === "") return "";
  const [only, ...others] = subnetsOf(network, familyOf(address));
  const { subnet } = others.length === 0 ? only! : network.subnets.find((s) => contains(s.subnet, address))!;
  return withLength(address, subnet);
};

/**
 * Identifies a slot, or the name of a standalone container, to the LAN's DHCP servers. The next task there gets the same
 * address, and keeps existing reservations.
 */
const slotClientId = ({ id: networkId }: Network, task: Task, config: NetworkAttachmentConfig): string => {
  const { id, serviceId, slot, name } = task;
  return config.mac || deriveMac(`${networkId} ${serviceId === "" ? name || id : `${serviceId} ${slot}`}`);
};

/** Another task that appears to DHCP servers as the same client. */
const sameClient = (tx: ReadTx, network: Network, task: Task, clientId: string): Task | undefined =>
  tx
    .tasksOfNetwork(network.id)
    .find(
      (other) => other.id !== task.id && !hasEnded(other) && other.attachments.some((a) => a.clientId === clientId),
    );

/** The former task of the slot, if it is about to release its address of the LAN to this one. */
export const leavingClient = (
  tx: ReadTx,
  network: Network,
  task: Task,
  config: NetworkAttachmentConfig,
): Task | undefined => {
  if (!usesLanAddresses(network.spec)) return undefined;
  const other = sameClient(tx, network, task, slotClientId(network, task, config));
  const isStopping = other !== undefined && !isWanted(other);
  return isStopping && isReady(tx.get("node", other.nodeId)) ? other : undefined;
};

/** The task's own client id if the slot's is in use: the former task runs on (start-first), or its node is lost. */
const clientIdOf = (tx: ReadTx, network: Network, task: Task, config: NetworkAttachmentConfig): string => {
  const wanted = slotClientId(network, task, config);
  const isFree = config.mac !== "" || sameClient(tx, network, task, wanted) === undefined;
  return isFree ? wanted : deriveMac(`${network.id} ${task.id}`);
};

/** The attachment may not have an interface name yet, see `nameInterfaces`. */
export const attach = (
  tx: ReadTx,
  network: Network,
  pair: Pair,
  task: Task,
  config: NetworkAttachmentConfig,
): NetworkAttachment => {
  const { hasOwnMac } = driverProperties(network.spec?.driver);
  const hasAddress = pair.ipv4 !== "" || pair.ipv6 !== "";
  const clientId = usesLanAddresses(network.spec) ? clientIdOf(tx, network, task, config) : "";
  const usual = pair.ipv4 === "" ? deriveMac(`${task.id} ${network.id}`) : addressMac(pair.ipv4);
  const mac = clientId || config.mac || usual;
  return {
    networkId: network.id,
    ipv4: prefixOf(network, pair.ipv4),
    ipv6: prefixOf(network, pair.ipv6),
    mac: hasOwnMac && (hasAddress || clientId !== "") ? mac : "",
    aliases: config.aliases,
    interfaceName: config.interfaceName,
    gatewayPriority: config.gatewayPriority,
    sysctls: config.sysctls,
    clientId,
  };
};

const hasInterface = (tx: ReadTx, { networkId }: NetworkAttachment): boolean =>
  driverProperties(tx.get("network", networkId)?.spec?.driver).interfaces === "own";

/**
 * Sets the missing interface names to the first free ones of eth0, eth1, … Agents would choose the same names, but a
 * stored name stays the same when other attachments are added or removed.
 */
export const nameInterfaces = (tx: ReadTx, attachments: readonly NetworkAttachment[]): NetworkAttachment[] => {
  const taken = new Set(attachments.map((attachment) => attachment.interfaceName));
  return attachments.map((attachment) => {
    if (attachment.interfaceName !== "" || !hasInterface(tx, attachment)) return attachment;
    let number = 0;
    while (taken.has(`eth${number}`)) number++;
    taken.add(`eth${number}`);
    return { ...attachment, interfaceName: `eth${number}` };
  });
};
