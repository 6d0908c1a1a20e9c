// Keeps a datagram that is too large for a container from changing the MTU of a tunnel. The ICMP error about it would name this node as
// the destination, so the sending node would apply the container's MTU to all packets for this node, including those of VXLAN.

import { familyOf } from "#net/model/cidr.ts";
import { DRIVERS } from "#net/model/drivers.ts";
import type { HostNetworks, NodeDataPath } from "#net/model/host-networks.ts";
import { isTunnelled } from "#net/model/host-networks.ts";
import type { HostState } from "#net/model/host-state.ts";
import { isNameForRules } from "#net/model/ifname.ts";
import { addressSet, sourceSet } from "#net/plan/nat/node-sets.ts";
import { anyOf, type Chain, quotedLink } from "#net/plan/nat/ruleset.ts";
import { earlyOutput, earlyPrerouting } from "#net/plan/nat/shared-chains.ts";
import { NUMBERS } from "#net/plan/nat/stale-flows.ts";
import { linkWithVtep, peersOf } from "#net/plan/overlay/mtu.ts";

const DONT_FRAGMENT = 0x4000;
/** TCP agrees on a size that fits. The rule for IPv4 excludes it first, because a comparison is faster than a lookup. */
const PROTOCOLS = anyOf([NUMBERS.udp, NUMBERS.sctp].map(String));
const WAYS = ["original", "reply"];

const clearFlag = (own: string, peers: string): string =>
  `ip frag-off ${DONT_FRAGMENT} ip protocol != tcp ip protocol ${PROTOCOLS} ip saddr ${peers} ip daddr ${own} ip frag-off set 0`;

/**
 * The host fragments such datagrams instead. This comes after conntrack has reassembled them, and before they are translated.
 * If the kernel skips the write and no chain of `linkChains` has seen the datagram, the error is held back as in IPv6.
 */
const allowFragments = (own: string, peers: string): Chain[] => [
  earlyPrerouting([clearFlag(own, peers)]),
  earlyOutput(
    WAYS.map(
      (way) =>
        `icmp type destination-unreachable icmp code frag-needed ip daddr ${peers} ct protocol ${PROTOCOLS} ct ${way} ip daddr ${own} drop`,
    ),
  ),
];

/** Routers can't fragment IPv6 (RFC 8200, section 4.5), so only the error can be held back. */
const dropErrors = (own: string, peers: string): Chain[] => [
  {
    name: "tunnel_mtu",
    hook: "filter hook postrouting priority 0",
    rules: WAYS.map(
      (way) => `icmpv6 type packet-too-big ip6 daddr ${peers} ct protocol ${PROTOCOLS} ct ${way} ip6 daddr ${own} drop`,
    ),
  },
];

/** For kernels that let only the family netdev clear the flag. Others are spared the further base chain. */
const linkChains = ({ vtep, tunnel }: NodeDataPath, plain: readonly string[], observed: HostState): Chain[] => {
  const uplink = vtep === tunnel?.address ? undefined : linkWithVtep(vtep, observed)?.name;
  if (uplink === undefined || !isNameForRules(uplink)) return [];
  const set = sourceSet("vxlan", plain);
  const hook = `filter hook ingress device ${quotedLink(uplink)} priority 0`;
  return [{ name: "from_nodes", hook, isAtLink: true, rules: [clearFlag(vtep, `@${set.name}`)], sets: [set] }];
};

/** For the host's namespace. */
export const tunnelMtuChains = (desired: HostNetworks, observed: HostState): Chain[] => {
  const { vtep } = desired.node;
  const family = familyOf(vtep);
  const plain = peersOf(desired).filter((peer) => familyOf(peer) === family && !isTunnelled(desired.node, peer));
  const set = addressSet("vxlan", family, plain);
  const chainsFor = family === 4 ? allowFragments : dropErrors;
  // Also without peers, so that the first one only adds an element.
  const hasOverlays = desired.networks.some(({ driver }) => DRIVERS[driver].spansNodes);
  if (!hasOverlays) return [];
  return [
    ...chainsFor(vtep, `@${set.name}`).map((chain) => ({ ...chain, sets: [set] })),
    ...(family === 4 && observed.needsLinkChains ? linkChains(desired.node, plain, observed) : []),
  ];
};
