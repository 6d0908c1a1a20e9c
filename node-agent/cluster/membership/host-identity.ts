// What shows whether this is the node's own host, or one with a copy of its disk (docs/design/identity.md). Pure.
import { specialUse } from "#net/ipam/special-use.ts";
import { addressOf, type LinkAddress } from "#node-agent/cluster/membership/address-successor.ts";
import { hostOf } from "#node-agent/cluster/membership/advertise-address.ts";
import type { Addresses } from "#node-agent/cluster/membership/state/node-state.ts";
import type { NodeDescription } from "#proto/gen/types.ts";

export const ownAddress = ({ advertise, translated }: Addresses): string => translated ?? hostOf(advertise);

const findOwn = (addresses: Addresses, all: readonly LinkAddress[]): LinkAddress | undefined =>
  all.find((other) => addressOf(other) === ownAddress(addresses));

/** A private cluster has a loopback address, which is never missing. */
export const lacksAddress = (addresses: Addresses, all: readonly LinkAddress[]): boolean =>
  specialUse(ownAddress(addresses)) === undefined && findOwn(addresses, all) === undefined;

export const isOneOfSeveral = ({ advertise, managers }: Addresses): boolean =>
  managers.length > 1 && managers.includes(advertise);

/** The leader decides by these fields, so the first description of a process needs them too. */
export const describeHost = (
  addresses: Addresses,
  all: readonly LinkAddress[],
): Pick<NodeDescription, "linkMac" | "addressMissing"> => {
  const mac = (findOwn(addresses, all) ?? all.find(({ link }) => link === addresses.place?.link))?.mac ?? "";
  // Loopback and tunnel links have zeros.
  return { linkMac: /[^0:]/.test(mac) ? mac : "", ...(lacksAddress(addresses, all) && { addressMissing: true }) };
};

/** Whether this host has neither the address nor the MAC address that the disk remembers. False while its links have no address. */
export const isOtherHost = (addresses: Addresses, all: readonly LinkAddress[]): boolean => {
  const { linkMac, addressMissing = false } = describeHost(addresses, all);
  return addressMissing && linkMac !== "" && linkMac !== addresses.place?.mac;
};

/** Why this node's manager must not start: it could be a copy, and would act as the original. Empty if it may. */
export const managerHold = (addresses: Addresses, read: () => readonly LinkAddress[]): string => {
  if (!isOneOfSeveral(addresses)) return "";
  if (addresses.isUnconfirmed)
    return "it starts when the leader has accepted this host. Run `tsctl status` on a manager";
  if (!lacksAddress(addresses, read())) return "";
  const remedy = "If its address has changed, start its agent once with --advertise-addr";
  return `this host does not have the address ${ownAddress(addresses)}. ${remedy}`;
};
