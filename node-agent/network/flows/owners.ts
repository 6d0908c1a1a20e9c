// Knows who has an address: a container, a service, a node, or something outside of the cluster. Pure.

import { addressKey } from "#net/flows/counts.ts";
import { familyOf, splitPrefix } from "#net/model/cidr.ts";
import { TRANSIT_V4, TRANSIT_V6 } from "#net/model/own-prefixes.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import type { FlowEnd } from "#proto/gen/control.ts";
import { isProxyId, PROXY_PEER } from "#proto/model/route.ts";
import { hasEnded } from "#proto/model/task.ts";
import { workloadsByAddress } from "#specs/policy/addresses.ts";

export type Owner = {
  /** Without a name. A service may be represented by one of its tasks, and a node by its address or id. */
  readonly end: FlowEnd;
  /** "" for nodes, workload addresses and everything outside. */
  readonly networkId: string;
  /** The id of the task, if the address belongs to a container of this node. */
  readonly localTask?: string | undefined;
};

export const OUTSIDE: Owner = { end: { kind: "outside", id: "", name: "" }, networkId: "" };

const nodeAt = (address: string): Owner => ({
  end: { kind: "node", id: address, name: "" },
  networkId: "",
});
export const PROXY: Owner = nodeAt(PROXY_PEER);
const containerOf = (id: string, networkId: string, localTask?: string): Owner => ({
  end: { kind: "service", id, name: "" },
  networkId,
  localTask,
});

/** Returns a function that checks whether an address, as returned by `addressKey`, is in the subnet. */
const within = (subnet: string): ((address: string) => boolean) => {
  const { address, length } = splitPrefix(subnet);
  const bits = length + (familyOf(address) === 4 ? 96 : 0);
  const [wholeBytes, rest] = [bits >> 3, bits & 7];
  const prefix = addressKey(address);
  const start = prefix.slice(0, wholeBytes);
  const next = prefix.charCodeAt(wholeBytes);
  return (other) =>
    other.startsWith(start) && (rest === 0 || (other.charCodeAt(wholeBytes) ^ next) >> (8 - rest) === 0);
};

/**
 * Returns a function that finds the owner of an address, as returned by `addressKey`. Undefined: the address belongs to
 * one of the cluster's networks, but nobody has it any more.
 * @param nodeAddress the address of this node
 */
export const ownersOf = (
  view: View,
  nodeAddress: string,
  transitRange = TRANSIT_V4,
): ((address: string) => Owner | undefined) => {
  const owners = new Map<string, Owner>();
  const set = (owner: Owner, ...addresses: readonly string[]): void => {
    for (const address of addresses) if (address !== "") owners.set(addressKey(address.split("/")[0]!), owner);
  };
  const subnets = [...view.networks.values()].flatMap((network) => network.subnets);
  for (const [address, { id }] of workloadsByAddress(view.workloads)) set(containerOf(id, ""), address);
  // This node stands for the holder of a floating address, unless that is known.
  for (const { addresses } of view.floating.values()) set(nodeAt(nodeAddress), ...addresses);
  for (const { nodeId, addresses } of view.nodes.values()) set(nodeAt(nodeId), ...addresses);
  set(nodeAt(nodeAddress), nodeAddress, ...subnets.map(({ gateway }) => gateway));
  for (const { vtep, taskId, networkId, serviceId, unreadyFor, ipv4, ipv6 } of view.endpoints.values()) {
    set(nodeAt(vtep), vtep);
    if (isProxyId(taskId)) set(PROXY, ipv4, ipv6);
    else set(taskId === "" ? nodeAt(vtep) : containerOf(serviceId || unreadyFor || taskId, networkId), ipv4, ipv6);
  }
  for (const { networkId, serviceId, vip4, vip6 } of view.services.values())
    set(containerOf(serviceId, networkId), vip4, vip6);
  for (const task of view.tasks.values())
    for (const { networkId, ipv4, ipv6 } of hasEnded(task) ? [] : task.attachments)
      set(containerOf(task.serviceId || task.id, networkId, task.id), ipv4, ipv6);
  const isOurs = subnets.map(({ subnet }) => within(subnet));
  const isTransit = [transitRange, TRANSIT_V6].map(within);
  const otherOwner = (address: string): Owner | undefined => {
    // All nodes have the same transit addresses, so this node stands for any.
    if (isTransit.some((has) => has(address))) return nodeAt(nodeAddress);
    return isOurs.some((has) => has(address)) ? undefined : OUTSIDE;
  };
  return (address) => owners.get(address) ?? otherOwner(address);
};
