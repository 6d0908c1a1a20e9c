// Prefixes that tswarm itself uses on every node, for the transit links between overlays and their host
// (net/plan/overlay/transit.ts). Networks can't use them.

/**
 * The default range, a part of the reserved 240.0.0.0/4 (RFC 1112). Linux treats it as unicast, and these addresses never
 * leave the cluster. It avoids the parts that are known to be in use, such as Istio's 240.240.0.0/16.
 */
export const TRANSIT_V4 = "249.116.0.0/16";
export const TRANSIT_V6 = "fd74:7377:6172:6d::/64";

export const RESERVED_FOR_TRANSIT = [TRANSIT_V4, TRANSIT_V6] as const;
