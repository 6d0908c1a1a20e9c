// Keeps the internet from the published ports of databases. The node that accepts a connection judges its first packet, before
// the translation. So that needs no eBPF, and later packets pay nothing.

import { type Family, familyOf } from "#net/model/cidr.ts";
import type { HostNetworks, PublishedPort } from "#net/model/host-networks.ts";
import { PRIVATE_RANGES } from "#net/model/private-addresses.ts";
import { addressSet } from "#net/plan/nat/node-sets.ts";
import { anyOf, type Chain, ipOf, quoted } from "#net/plan/nat/ruleset.ts";

const CHAIN = "private_clients";

/** Rules that drop the clients which a port does not admit. */
export const clientRules = ({ publicClients }: PublishedPort, families: readonly Family[] = [4, 6]): string[] => {
  if (publicClients === undefined) return [];
  return families.flatMap((family) => {
    const named = [...new Set(publicClients.filter((prefix) => familyOf(prefix) === family))];
    if (named.some((prefix) => prefix.endsWith("/0"))) return [];
    const match = named.length === 0 ? `meta nfproto ipv${family}` : `${ipOf(named[0]!)} saddr != ${anyOf(named)}`;
    return `${match} jump ${CHAIN}`;
  });
};

/** The chain that `clientRules` jump to. `links`: those by which the packets of containers arrive. */
export const privateClientChains = (
  { published, nodeAddresses: nodes = [] }: HostNetworks,
  links: readonly string[],
): Chain[] => {
  if (links.length === 0 || published.every(({ publicClients }) => publicClients === undefined)) return [];
  const ofFamily = (all: readonly string[], family: number): string[] => all.filter((one) => familyOf(one) === family);
  const [nodes4, nodes6] = [addressSet("client", 4, ofFamily(nodes, 4)), addressSet("client", 6, ofFamily(nodes, 6))];
  const admitted = [
    `ip saddr ${anyOf(ofFamily(PRIVATE_RANGES, 4))}`,
    `ip6 saddr ${anyOf(ofFamily(PRIVATE_RANGES, 6))}`,
    `ip saddr @${nodes4.name}`,
    `ip6 saddr @${nodes6.name}`,
    `iifname ${anyOf(quoted(links))}`,
    "fib saddr type local",
  ];
  return [{ name: CHAIN, rules: [...admitted.map((match) => `${match} return`), "drop"], sets: [nodes4, nodes6] }];
};
