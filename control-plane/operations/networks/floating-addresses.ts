// Validates floating addresses. Nothing else in the cluster may have them.
import { fieldError, type Problem } from "#base/errors.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { canonicalAddress, contains, isAddress } from "#net/model/cidr.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { RESERVED_PREFIXES } from "#net/model/reserved-prefixes.ts";
import type { FloatingAddresses } from "#proto/gen/floating.ts";
import type { Network, Node } from "#proto/gen/types.ts";
import { nodeName, objectName } from "#proto/model/object-names.ts";
import type { Issues } from "#specs/issues.ts";

export const MAX_FLOATING_ADDRESSES = 16;
const MAX_HOOK_PATH_LENGTH = 255;

const UNUSABLE: readonly { readonly prefix: string; readonly purpose: string }[] = [
  ...Object.entries({
    loopback: ["127.0.0.0/8", "::1/128"],
    "link-local addresses": ["169.254.0.0/16", "fe80::/10"],
    multicast: ["224.0.0.0/4", "ff00::/8"],
    "special purposes": ["0.0.0.0/8", "255.255.255.255/32", "::/64"],
  }).flatMap(([purpose, prefixes]) => prefixes.map((prefix) => ({ prefix, purpose }))),
  ...RESERVED_PREFIXES,
];

const FREE = "Use a free address of the nodes' LAN";

/** A network on the LAN has only the addresses that it may give to containers, and its gateway. */
const isInNetwork = ({ spec, subnets }: Network, address: string): boolean =>
  subnets.some(({ subnet, range, gateway, reserved }) => {
    if (!driverProperties(spec?.driver).needsParent) return contains(subnet, address);
    return gateway === address || (contains(range || subnet, address) && !Object.values(reserved).includes(address));
  });

/** A node may still report a floating address that was removed. */
const isOfNode = ({ status, description }: Node, address: string): boolean => {
  if (status?.addr === address) return true;
  if (description === undefined || description.floating?.addresses.includes(address)) return false;
  return description.addresses.some((prefix) => contains(prefix, address));
};

const problemOf = (tx: ReadTx, address: string): Problem | undefined => {
  if (!isAddress(address)) {
    const remedy = 'Write it like "192.168.1.50" or "2001:db8::50", without a prefix length';
    return { reason: `${JSON.stringify(address.slice(0, 100))} is not an IP address`, remedy };
  }
  const unusable = UNUSABLE.find(({ prefix }) => contains(prefix, address));
  if (unusable !== undefined) return { reason: `${address} is reserved for ${unusable.purpose}`, remedy: FREE };
  const node = [...tx.all("node")].find((one) => isOfNode(one, address));
  if (node !== undefined) return { reason: `${address} is an address of node ${nodeName(node)}`, remedy: FREE };
  const network = [...tx.all("network")].find((one) => isInNetwork(one, address));
  return (
    network && {
      reason: `${address} is in network ${objectName(network)}`,
      remedy: `${FREE}, outside of that network's range`,
    }
  );
};

/** Whether the program exists is up to each node. */
const checkHook = (issues: Issues, hook: string): void => {
  const field = "floating.hook";
  const remedy = "Name a program on the nodes, such as /usr/local/bin/move-address";
  const most = MAX_HOOK_PATH_LENGTH;
  if (hook.length > most) issues.add(field, `it has ${hook.length} characters`, `Use at most ${most}`);
  else if (/\p{C}/u.test(hook)) issues.add(field, "it contains a control character", remedy);
  else if (!hook.startsWith("/")) issues.add(field, `${JSON.stringify(hook)} is not an absolute path`, remedy);
  else if (hook.endsWith("/")) issues.add(field, `${JSON.stringify(hook)} is a folder`, remedy);
};

/** Returns the setting as it is stored. Addresses that the cluster has already are not checked again. */
export const checkFloating = (
  issues: Issues,
  tx: ReadTx,
  floating: FloatingAddresses | undefined,
): FloatingAddresses | undefined => {
  const given = floating?.addresses ?? [];
  const most = MAX_FLOATING_ADDRESSES;
  const fits = issues.check(
    given.length <= most,
    "floating",
    `it has ${given.length} addresses`,
    `Use at most ${most}`,
  );
  const hook = floating?.hook;
  if (hook) checkHook(issues, hook);
  if (!fits || (given.length === 0 && !hook)) return undefined;
  const addresses = given.map((address) => (isAddress(address) ? canonicalAddress(address) : address));
  for (const [i, address] of addresses.entries()) {
    const problem = tx.cluster()?.spec?.floating?.addresses.includes(address) ? undefined : problemOf(tx, address);
    if (problem !== undefined) issues.add(`floating.addresses[${i}]`, problem.reason, problem.remedy);
  }
  return { addresses: [...new Set(addresses)], ...(hook && { hook }) };
};

/** Throws TswarmError `conflict` if a new or extended network would have a floating address. */
export const refuseFloatingIn = (tx: ReadTx, network: Network): void => {
  const address = tx.cluster()?.spec?.floating?.addresses.find((one) => isInNetwork(network, one));
  if (address === undefined) return;
  const isOnLan = driverProperties(network.spec?.driver).needsParent;
  const remedy = isOnLan ? `Exclude it with --ip-range or --aux-address floating=${address}` : "Choose another subnet";
  throw fieldError("conflict", "ipam", `the subnet contains the floating address ${address}`, remedy);
};
