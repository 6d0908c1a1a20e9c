// Allocates one address of each family on a network. There is no separate list of allocations: an address is in use if
// an object in the state holds it.

import type { ReadTx } from "#control-plane/state/types.ts";
import { capacity, insideOf, nextFree } from "#net/ipam/addresses.ts";
import { type Family, familyOf, parseAddress } from "#net/model/cidr.ts";
import type { Lease, Network, Subnet, Task } from "#proto/gen/types.ts";
import { objectName } from "#proto/model/object-names.ts";
import { heirOf } from "./heirs.ts";
import { pinnedAddresses } from "./pins.ts";

export type Pair = { readonly ipv4: string; readonly ipv6: string };
/** Cached lookups of one pass. They stay valid because no address is released during a pass. */
export type Lookups = {
  /** Subnet → last allocated address. */
  readonly last: Map<string, string>;
  /** Subnet → whether it was found to have no free address. */
  readonly full: Map<string, boolean>;
  /** Network and family → the reason why tasks must wait. */
  readonly texts: Map<string, string>;
  /** Network id → pinned addresses. */
  readonly pinned: Map<string, ReadonlySet<string>>;
};

/** @param last the last allocated addresses of earlier passes; where one is missing it is derived from the tasks */
export const newLookups = (last: Map<string, string> = new Map()): Lookups => ({
  last,
  full: new Map(),
  texts: new Map(),
  pinned: new Map(),
});

const newestFirst = (a: Task, b: Task): number => (b.meta?.createdAt ?? 0) - (a.meta?.createdAt ?? 0);

export const subnetsOf = (network: Network, family: Family): Subnet[] =>
  network.subnets.filter((s) => familyOf(s.subnet) === family);

/**
 * The address that was allocated last: that of the newest task, even if it has ended. Among equally new tasks the
 * highest.
 */
const lastAllocated = (tx: ReadTx, network: Network, subnet: Subnet): string => {
  const family = familyOf(subnet.subnet);
  const isOnlySubnet = subnetsOf(network, family).length === 1;
  const isInside = insideOf(subnet);
  const address = (task: Task): string => {
    const attachment = task.attachments.find(({ networkId }) => networkId === network.id);
    const text = (family === 6 ? attachment?.ipv6 : attachment?.ipv4)?.split("/")[0] ?? "";
    return text === "" || isOnlySubnet || isInside(text) ? text : "";
  };
  let newest: { readonly task: Task; readonly text: string; readonly value: bigint } | undefined;
  // The network may have 65,000 tasks. The newest ones are usually last, so that few addresses have to be read.
  for (const task of tx.tasksOfNetwork(network.id).toReversed()) {
    const order = newest === undefined ? -1 : newestFirst(task, newest.task);
    const text = order > 0 ? "" : address(task);
    if (text === "") continue;
    const value = parseAddress(text);
    if (order < 0 || value > newest!.value) newest = { task, text, value };
  }
  return newest?.text ?? "";
};

/** The union of two sets of addresses, without copying them. */
const union = (
  a: ReadonlySetLike<string>,
  b: ReadonlySetLike<string>,
): { has(address: string): boolean; readonly size: number } => ({
  has: (address) => a.has(address) || b.has(address),
  // Computed on demand, because its cost depends on the number of changes in the transaction.
  get size() {
    return a.size + b.size;
  },
});

export const pinnedOn = (tx: ReadTx, networkId: string, { pinned }: Lookups): ReadonlySet<string> => {
  if (!pinned.has(networkId)) pinned.set(networkId, pinnedAddresses(tx, networkId, []));
  return pinned.get(networkId)!;
};

/** Whether these subnets of a network have at least `count` free addresses. It does not search them. */
export const hasFree = (
  tx: ReadTx,
  networkId: string,
  subnets: readonly Subnet[],
  count: number,
  lookups: Lookups,
): boolean => {
  const [held, pinned] = [tx.heldAddresses(networkId), pinnedOn(tx, networkId, lookups)];
  let free = subnets.reduce((sum, subnet) => sum + capacity(subnet), 0);
  if (free - held.size - pinned.size >= count) return true;
  const onlyPinned = [...pinned].filter((address) => !held.has(address));
  for (const subnet of subnets) {
    const range = { key: `${subnet.subnet} ${subnet.range}`, isInside: insideOf(subnet) };
    free -= tx.countHeld(networkId, range) + onlyPinned.filter(range.isInside).length;
  }
  return free >= count;
};

/**
 * A free address of one family, from the first subnet that has one. Pinned addresses are not free. Returns "" if the
 * network does not have this family, and undefined if all its subnets are full.
 */
export const freeAddress = (tx: ReadTx, network: Network, family: Family, lookups: Lookups): string | undefined => {
  const subnets = subnetsOf(network, family);
  if (subnets.length === 0) return "";
  const held = union(tx.heldAddresses(network.id), pinnedOn(tx, network.id, lookups));
  for (const subnet of subnets) {
    const key = `${network.id} ${subnet.subnet}`;
    if (!lookups.full.has(key)) lookups.full.set(key, !hasFree(tx, network.id, [subnet], 1, lookups));
    if (lookups.full.get(key)) continue;
    const last = lookups.last.get(key) ?? lastAllocated(tx, network, subnet);
    const address = nextFree(subnet, held, last);
    if (address === undefined) {
      lookups.full.set(key, true);
      continue;
    }
    lookups.last.set(key, address);
    return address;
  }
  return undefined;
};

/**
 * One address of each family of the network: the pinned one, or a free one. The caller has checked that pinned
 * addresses are available. If the subnets of a family are full, returns that family as `full`.
 */
export const addressPair = (
  tx: ReadTx,
  network: Network,
  lookups: Lookups,
  pin: Pair = { ipv4: "", ipv6: "" },
): { readonly pair: Pair } | { readonly full: Family } => {
  const ipv4 = pin.ipv4 || freeAddress(tx, network, 4, lookups);
  if (ipv4 === undefined) return { full: 4 };
  const ipv6 = pin.ipv6 || freeAddress(tx, network, 6, lookups);
  return ipv6 === undefined ? { full: 6 } : { pair: { ipv4, ipv6 } };
};

export type Usage = {
  readonly subnet: string;
  readonly used: number;
  readonly size: number;
  readonly quarantined: number;
};

/**
 * The usage of a subnet or, if it has one, of the range from which addresses are allocated. `used` includes gateway,
 * reserved and pinned addresses.
 */
export const subnetUsage = (tx: ReadTx, network: Network, subnet: Subnet): Usage => {
  const holders = new Set(pinnedAddresses(tx, network.id, []));
  for (const address of tx.heldAddresses(network.id)) holders.add(address);
  const isInside = insideOf(subnet);
  let used = 0;
  let quarantined = 0;
  for (const address of holders) {
    if (!isInside(address)) continue;
    if (tx.addressHolder(network.id, address)?.startsWith("lease/")) quarantined++;
    else used++;
  }
  return { subnet: subnet.subnet, used, size: capacity(subnet), quarantined };
};

export const fullRemedy = (network: Network): string =>
  `Add a subnet (tsctl network update --subnet-add SUBNET ${objectName(network)}), or scale services down`;

/**
 * Explains why a network has no free address, and what to do. The text must not change from pass to pass, because every
 * change is written to all waiting tasks.
 */
export const fullText = (tx: ReadTx, network: Network, family: Family): { reason: string; remedy: string } => {
  const name = objectName(network);
  const parts = subnetsOf(network, family).map((subnet) => {
    const [size, isInside] = [capacity(subnet), insideOf(subnet)];
    const becomesFree = (lease: Lease): boolean =>
      lease.networkId === network.id && isInside(lease.address) && heirOf(tx, lease) === undefined;
    const range = subnet.range === "" ? "" : ` (range ${subnet.range})`;
    const quarantine = Iterator.from(tx.all("lease")).some(becomesFree)
      ? " or quarantined for a few seconds after their release"
      : "";
    return `${subnet.subnet}${range}: ${size} of ${size} are used${quarantine}`;
  });
  return {
    reason: `network ${name}: no IPv${family} address is free in ${parts.join("; ")}`,
    remedy: fullRemedy(network),
  };
};

/** `fullText` as one string, computed once per pass. */
export const waitText = (tx: ReadTx, network: Network, family: Family, { texts }: Lookups): string => {
  const key = `${network.id} ${family}`;
  const known = texts.get(key);
  if (known !== undefined) return known;
  const { reason, remedy } = fullText(tx, network, family);
  const text = `${reason}. ${remedy}.`;
  texts.set(key, text);
  return text;
};
