// Refuses the connections of containers to a cloud's metadata service. The rules are where a container's own address is still
// the source: in the namespace of its overlay, or in that of the host for a bridge. Only the first packet of a connection passes them.

import { familyOf, splitPrefix } from "#net/model/cidr.ts";
import { DRIVERS } from "#net/model/drivers.ts";
import type { HostNetwork, MetadataServices } from "#net/model/host-networks.ts";
import type { LocalAttachment } from "#net/plan/drivers/driver.ts";
import { addressSet } from "#net/plan/nat/node-sets.ts";
import { anyOf, type Chain, ipOf, quoted } from "#net/plan/nat/ruleset.ts";

const CHAIN = "metadata";

/** DNS, NTP and DHCP may have the same addresses. `match` narrows the rules. */
const refusals = (addresses: readonly string[], match: string): string[] =>
  [...Map.groupBy(addresses, ipOf)].map(
    ([ip, own]) => `${ip} daddr ${anyOf(own)} ${match} tcp dport != 53 reject with tcp reset`,
  );

/** @param links those by which the packets of `attachments` arrive */
export const metadataChains = (
  metadata: MetadataServices | undefined,
  links: readonly string[],
  attachments: readonly LocalAttachment[],
): Chain[] => {
  if (metadata === undefined || links.length === 0) return [];
  const allowed = attachments.filter(({ container }) => container.taskId in metadata.openTo);
  const named = new Set(Object.values(metadata.openTo).flat());
  const exceptions = [...named].sort().flatMap((address, i) => {
    const family = familyOf(address);
    const sources = allowed
      .filter(({ container }) => metadata.openTo[container.taskId]!.includes(address))
      .flatMap(({ attachment }) => attachment[`ipv${family}`] || [])
      .map((prefix) => splitPrefix(prefix).address);
    if (sources.length === 0) return [];
    const set = addressSet(`metadata${i}`, family, sources);
    return { set, rule: `${ipOf(address)} daddr ${address} ${ipOf(address)} saddr @${set.name} accept` };
  });
  return [
    {
      name: CHAIN,
      // Before other programs lead these addresses to a proxy of theirs.
      hook: "nat hook prerouting priority -102",
      rules: [
        ...exceptions.map(({ rule }) => rule),
        ...refusals(metadata.addresses, `iifname ${anyOf(quoted(links))}`),
      ],
      sets: exceptions.map(({ set }) => set),
    },
  ];
};

/** For the namespace of a container on these networks. On macvlan and ipvlan, its packets pass no other rules. */
export const lanMetadataChains = (
  metadata: MetadataServices | undefined,
  taskId: string,
  networks: readonly HostNetwork[],
): Chain[] => {
  if (metadata === undefined || !networks.some(({ driver }) => DRIVERS[driver].needsParent)) return [];
  const exceptions = (metadata.openTo[taskId] ?? []).map((address) => `${ipOf(address)} daddr ${address} accept`);
  const rules = [...exceptions, ...refusals(metadata.addresses, "tcp flags & (syn | ack) == syn")];
  return [{ name: CHAIN, hook: "filter hook output priority 0", rules }];
};
