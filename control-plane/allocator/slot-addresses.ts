// The addresses on which a slot's next task can count: those of the task that it replaces, and those in quarantine for the slot.

import { slotKey, withoutLength } from "#control-plane/state/keys.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import { insideOf } from "#net/ipam/addresses.ts";
import type { Family } from "#net/model/cidr.ts";
import { Lease, type Network, type Task } from "#proto/gen/types.ts";
import { isLost } from "#proto/model/node.ts";
import { isLeaving } from "#proto/model/task.ts";
import { addressPair, freeAddress, type Lookups, type Pair, pinnedOn, subnetsOf } from "./addresses.ts";
import { pinOf } from "./pins.ts";
import { networksOfTask } from "./ports.ts";

/** An address of one family on a network. */
export type Need = { readonly network: Network; readonly family: Family };

/** Whether the allocator may choose the address. One that was pinned can lie outside of the range. */
export const satisfies = (tx: ReadTx, { network, family }: Need, address: string, lookups: Lookups): boolean =>
  address !== "" &&
  !pinnedOn(tx, network.id, lookups).has(address) &&
  subnetsOf(network, family).some((subnet) => insideOf(subnet)(address));

/** The address that a task releases when it stops. Empty if it has none, or if its node can't report its end. */
export const releasedBy = (tx: ReadTx, task: Task, { network, family }: Need): string => {
  if (isLost(tx.get("node", task.nodeId))) return "";
  return withoutLength(task.attachments.find(({ networkId }) => networkId === network.id)?.[`ipv${family}`] ?? "");
};

/** The task of the same slot that is about to release such an address. */
export const leavingHolder = (tx: ReadTx, task: Task, need: Need, lookups: Lookups): Task | undefined =>
  tx
    .changingTasks(slotKey(task))
    .find((other) => isLeaving(other) && satisfies(tx, need, releasedBy(tx, other, need), lookups));

const leaseFor = (tx: ReadTx, task: Task, need: Need, lookups: Lookups): Lease | undefined =>
  tx
    .leasesOfSlot(slotKey(task))
    .find(({ networkId, address }) => networkId === need.network.id && satisfies(tx, need, address, lookups));

/** The addresses that a new task needs, and that are neither pinned to its slot nor passed on within it. */
export const unmetNeeds = (tx: ReadTx, task: Task, lookups: Lookups): Need[] =>
  networksOfTask(tx, task).flatMap((config) => {
    const network = tx.get("network", config.target);
    if (network === undefined) return [];
    return ([4, 6] as const)
      .filter((family) => subnetsOf(network, family).length > 0 && pinOf(config, task.slot)[`ipv${family}`] === "")
      .map((family) => ({ network, family }))
      .filter((need) => !leavingHolder(tx, task, need, lookups) && !leaseFor(tx, task, need, lookups));
  });

/**
 * Sets free addresses aside for the replacement of a stopped task. Otherwise other tasks could take them first, or while it waits
 * for the old task's address on another network.
 */
export const setAside = (tx: Tx, task: Task, lookups: Lookups): void => {
  for (const { network, family } of unmetNeeds(tx, task, lookups)) {
    const address = freeAddress(tx, network, family, lookups);
    if (address === undefined) continue;
    const id = `${network.id}/${address}`;
    tx.put("lease", Lease.fromPartial({ id, networkId: network.id, address, slot: slotKey(task) }));
  }
};

/** Like `addressPair`. It prefers what was set aside for the slot, then free addresses, then those that the slot has released. */
export const pairForSlot = (
  tx: ReadTx,
  network: Network,
  task: Task,
  pin: Pair,
  lookups: Lookups,
): ReturnType<typeof addressPair> => {
  if (tx.leasesOfSlot(slotKey(task)).length === 0) return addressPair(tx, network, lookups, pin);
  const [v4, v6] = ([4, 6] as const).map((family) => leaseFor(tx, task, { network, family }, lookups));
  const pairWith = (ipv4 = "", ipv6 = "") =>
    addressPair(tx, network, lookups, { ipv4: pin.ipv4 || ipv4, ipv6: pin.ipv6 || ipv6 });
  const ifUnused = (lease: Lease | undefined): string => (lease?.formerHolder === "" ? lease.address : "");
  const fresh = pairWith(ifUnused(v4), ifUnused(v6));
  // Both families are passed on together, because neighbours know the IPv6 address by the MAC of the IPv4 address.
  return "full" in fresh && (v4 || v6) ? pairWith(v4?.address, v6?.address) : fresh;
};
