// Decides which address replaces the one that a node has lost. A wrong choice would send the cluster's traffic to an address that
// soon belongs to another host, so there is a successor only if the choice is clear. Pure.
import { blockOf } from "#net/ipam/prefix.ts";
import { specialUse } from "#net/ipam/special-use.ts";
import { contains, familyOf, splitPrefix } from "#net/model/cidr.ts";
import { isOurHostName } from "#net/model/ifname.ts";
import type { AddressPlace } from "#node-agent/cluster/membership/state/node-state.ts";

export type LinkAddress = {
  readonly link: string;
  /** Of the link. Empty if it has none. */
  readonly mac: string;
  /** "192.0.2.1/24" */
  readonly cidr: string;
  /** Its scope is global, it is not temporary, and duplicate address detection has passed. */
  readonly isUsable: boolean;
  /** Its preferred lifetime is over. */
  readonly isDeprecated: boolean;
};

export const addressOf = ({ cidr }: Pick<LinkAddress, "cidr">): string => splitPrefix(cidr).address;

/** Floating addresses are usually added like this. */
const hasNoSubnet = (cidr: string): boolean => blockOf(cidr).first === blockOf(cidr).last;

const alternativesTo = (address: string, all: readonly LinkAddress[]): LinkAddress[] =>
  all.filter((other) => {
    const own = addressOf(other);
    return other.isUsable && own !== address && familyOf(own) === familyOf(address) && specialUse(own) === undefined;
  });

/** The other addresses of the same family on the link of `own`. */
export const neighboursOf = (own: LinkAddress, all: readonly LinkAddress[]): string[] =>
  alternativesTo(addressOf(own), all)
    .filter(({ link }) => link === own.link)
    .map(addressOf);

/**
 * Returns the only new address on the link of the lost one.
 * @param place undefined if the agent has never seen the address on this host. Then the subnet shows the link
 */
export const successorOf = (
  lost: string,
  place: AddressPlace | undefined,
  all: readonly LinkAddress[],
): LinkAddress | undefined => {
  const candidates = alternativesTo(lost, all).filter((other) => {
    if (place === undefined) return !isOurHostName(other.link) && contains(other.cidr, lost);
    const isNew = other.link === place.link && !place.others.includes(addressOf(other));
    return isNew && (hasNoSubnet(place.cidr) || !hasNoSubnet(other.cidr));
  });
  return candidates.length === 1 ? candidates[0] : undefined;
};
