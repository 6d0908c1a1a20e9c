// How a connection gets the host's address as its source.
//
// The kernel forgets a masqueraded connection as soon as one of its packets leaves over another link. Packets for the ingress network
// do that while their mark is missing, between a foreign flush and its repair. So these connections get the address by `snat`.

import type { GatewayLink } from "#net/plan/nat/gateway-link.ts";
import { type Chain, ipOf, quotedLink } from "#net/plan/nat/ruleset.ts";

const CHAIN = "host_source";

/** The statement on a host that has the ingress network. */
export const TO_HOST_SOURCE = `goto ${CHAIN}`;

/** The statement for the hook postrouting, and the chains that it needs. */
export const hostSource = (gatewayLinks: readonly GatewayLink[]): { statement: string; chains: Chain[] } => {
  const toIngress = gatewayLinks.flatMap(({ link, ingressAddresses = [] }) =>
    ingressAddresses.map((address) => `oifname ${quotedLink(link)} snat ${ipOf(address)} to ${address}`),
  );
  if (toIngress.length === 0) return { statement: "masquerade", chains: [] };
  return { statement: TO_HOST_SOURCE, chains: [{ name: CHAIN, rules: [...toIngress, "masquerade"] }] };
};
