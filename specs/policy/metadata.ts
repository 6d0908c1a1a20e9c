// A cloud's metadata service has the credentials of the node. It is closed to containers unless `allow_to` names its address.
import { blockOf, formatAddress, overlap } from "#net/ipam/prefix.ts";
import { hostPrefix, isAddress } from "#net/model/cidr.ts";
import type { Policy, PolicyRule } from "#proto/gen/policy.ts";
import { peerOf } from "./peer.ts";
import type { ServerPort } from "./server-port.ts";

/** Addresses and subnets, in canonical form. */
export const METADATA_ADDRESSES: readonly string[] = [
  // AWS, Azure, Google, Oracle, Hetzner, DigitalOcean, OpenStack and most others
  "169.254.169.254",
  // AWS, Google, Oracle, Akamai and OpenStack
  "fd00:ec2::254",
  "fd20:ce::254",
  "fd00:c1::a9fe:a9fe",
  "fd00:a9fe:a9fe::1",
  "fe80::a9fe:a9fe",
  // Azure's WireServer
  "168.63.129.16",
  // Alibaba
  "100.100.100.200",
  "fd00:100::100:200",
  // Tencent
  "169.254.0.23",
  // Scaleway
  "169.254.42.42",
  "fd00:42::42",
  // Oracle serves the node's disks here by iSCSI. The rule that keeps them for root misses forwarded packets.
  "169.254.0.2",
  "169.254.2.0/24",
  "169.254.4.0/23",
];

const CLOSED = METADATA_ADDRESSES.map((text) => blockOf(isAddress(text) ? hostPrefix(text) : text));

const touchesMetadata = (prefix: string): boolean => CLOSED.some((block) => overlap(block, blockOf(prefix)));

/** These services use TCP. Clouds also serve DNS, NTP and DHCP at their addresses, which must keep working. */
export const isMetadataService = (address: string, { protocol, port }: ServerPort): boolean =>
  protocol === "tcp" && port !== 53 && isAddress(address) && touchesMetadata(hostPrefix(address));

/** The closed address that a rule names. Neither a wider prefix nor a DNS name counts. */
export const addressNamedBy = (rule: Pick<PolicyRule, "peer">): string | undefined => {
  const peer = peerOf(rule.peer);
  if (peer.kind !== "prefix" || !touchesMetadata(peer.prefix)) return undefined;
  const { family, first, last } = blockOf(peer.prefix);
  return first === last ? formatAddress(family, first) : undefined;
};

/** The closed addresses that `allow_to` names, in any mode and for any port. */
export const namedAddresses = (policy: Policy | undefined): string[] => [
  ...new Set(policy?.allowTo?.rules.flatMap((rule) => addressNamedBy(rule) ?? [])),
];

/** Whether a rule would open such a service if that were an ordinary server. */
export const coversMetadata = (rule: PolicyRule): boolean => {
  const peer = peerOf(rule.peer);
  if (peer.kind === "prefix") return touchesMetadata(peer.prefix);
  return peer.kind === "outside" || /^(metadata|instance-data)\./.test(rule.peer);
};
