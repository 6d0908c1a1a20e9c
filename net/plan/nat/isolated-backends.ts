// Backends of published ports on bridges with `enable_icc=false`. The containers of such a bridge have isolated ports. With
// br_netfilter, a connection to a neighbour's published port is translated on the bridge and never leaves it, so the isolation
// would drop it. The ports of backends are therefore not isolated. Rules drop their frames from and to other containers instead,
// unless they were translated.
//
// The family `bridge` would need a conntrack of its own to know that. So the family `inet`, which sees the frame first, marks it.

import { HOST_END_PREFIX } from "#net/model/ifname.ts";
import type { GatewayLink } from "#net/plan/nat/gateway-link.ts";
import { anyOf, type Chain, quoted, quotedLink } from "#net/plan/nat/ruleset.ts";
import { MARK, MARK_PACKET, UNMARK_PACKET } from "#net/plan/routing/ingress.ts";

/** `forward`: the first rules of the host's chain `forward`. `bridgeChains`: for the table `bridge tswarm`. */
export const isolateBackends = (gatewayLinks: readonly GatewayLink[]): { forward: string[]; bridgeChains: Chain[] } => {
  const bridges = gatewayLinks.filter(({ portsToIsolate = [] }) => portsToIsolate.length > 0);
  if (bridges.length === 0) return { forward: [], bridgeChains: [] };
  const forward = bridges.flatMap(({ link }) => {
    const onBridge = `iifname ${quotedLink(link)} oifname ${quotedLink(link)}`;
    return [`${onBridge} ${UNMARK_PACKET}`, `${onBridge} ct status dnat ${MARK_PACKET}`];
  });
  const backends = anyOf(quoted(bridges.flatMap(({ portsToIsolate = [] }) => portsToIsolate).toSorted()));
  const containers = `"${HOST_END_PREFIX}*"`;
  const rules = [`iifname ${backends} oifname ${containers}`, `iifname ${containers} oifname ${backends}`].map(
    (between) => `${between} meta mark & ${MARK} == 0 drop`,
  );
  // br_netfilter calls the chains of the family `inet` at priority -1, and continues with those after priority 0.
  return { forward, bridgeChains: [{ name: "forward", hook: "filter hook forward priority 100", rules }] };
};
