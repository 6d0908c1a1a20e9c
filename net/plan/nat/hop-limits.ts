// A container on an overlay is behind two routers: the overlay's namespace and the host. Behind Docker's bridge there is one,
// and clouds count on that: their metadata services answer with a hop limit (TTL) of 2.
//
// So the router that forwards a packet into a transit gives back the hop that it has just taken. A packet that arrives with a
// limit of 1 is not forwarded, and never reaches these rules. The router at the other end keeps its hop, so every loop ends.
//
// nftables can't add to a field, so each value needs a rule. Limits that are too large to run out only cost a comparison.

import type { Chain } from "#net/plan/nat/ruleset.ts";

const CHAIN = "return_hop";
const FIELDS = ["ip ttl", "ip6 hoplimit"] as const;

/** At most two routers follow: the overlay's namespace, and in the routing mesh that of another node. */
export const INBOUND_HOPS = 2;
/** traceroute tries up to 30 hops, of which the overlay's namespace has taken one. */
export const OUTBOUND_HOPS = 29;

export type HopRules = { readonly forward: readonly string[]; readonly chains: readonly Chain[] };

/** Adds 1 to the hop limit of forwarded packets that `match` selects, if at most `mostHops` are left. */
export const returnHop = (match: string, mostHops: number): HopRules => {
  // In descending order, no rule matches what an earlier one has set.
  const limits = Array.from({ length: mostHops }, (_, i) => mostHops - i);
  const rules = FIELDS.flatMap((field) => limits.map((limit) => `${field} ${limit} ${field} set ${limit + 1}`));
  // The two fields by their offsets. nft would check the family before a named field, which costs every packet more than the comparison.
  const isLow = [
    `@nh,64,8 <= ${mostHops} meta nfproto ipv4`,
    `@nh,56,8 != 0 @nh,56,8 <= ${mostHops} meta nfproto ipv6`,
  ];
  return {
    forward: isLow.map((test) => `${test} ${match} jump ${CHAIN}`),
    chains: [{ name: CHAIN, rules }],
  };
};
