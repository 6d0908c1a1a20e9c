// Validates the address ranges that operators choose for tswarm's own use.
import { type Issue, issueOf } from "#base/errors.ts";
import { blockOf, overlap, readBlock } from "#net/ipam/prefix.ts";
import { RESERVED_PREFIXES } from "#net/model/reserved-prefixes.ts";
import { IpamConfig } from "#proto/gen/types.ts";
import { Issues } from "#specs/issues.ts";
import { checkIpam } from "./subnet.ts";

/** A /22 has addresses for 512 overlays on one node. */
const LONGEST_TRANSIT_RANGE = 22;

const subnetIssues = (field: string, subnet: string): Issue[] => {
  const issues = new Issues();
  checkIpam(issues, field, IpamConfig.fromPartial({ subnet }));
  return issues.list.map((issue) => ({ ...issue, field }));
};

/** Why a node can't have its transit addresses in this range. */
export const transitRangeIssues = (field: string, range: string): Issue[] => {
  const issues = subnetIssues(field, range);
  const block = readBlock(range);
  if (block === undefined) return issues;
  const { family, length, last } = block;
  const remedy = `Use an IPv4 subnet of /${LONGEST_TRANSIT_RANGE} or larger, such as 172.31.240.0/20`;
  if (family !== 4) return [{ field, reason: `${range} is not an IPv4 subnet`, remedy }];
  if (length > LONGEST_TRANSIT_RANGE) return [{ field, reason: `${range} is too small`, remedy }];
  if (issues.length > 0) return issues;
  return last === 0xffff_ffffn ? [{ field, reason: `${range} contains the broadcast address`, remedy }] : [];
};

/** Why the ingress network of a new cluster can't have these subnets. `routes` are the destinations of the host's routes. */
export const ingressSubnetIssues = (
  field: string,
  subnets: readonly string[],
  routes: readonly string[] = [],
): Issue[] => {
  const issues = subnets.flatMap((subnet) => subnetIssues(field, subnet));
  if (issues.length > 0) return issues;
  if (new Set(subnets.map((subnet) => blockOf(subnet).family)).size < subnets.length)
    issues.push(issueOf(field, "it has several subnets of one family", "Give one for IPv4, one for IPv6, or both"));
  const taken = [
    ...RESERVED_PREFIXES.map(({ prefix, purpose }) => ({ prefix, use: `which is reserved for ${purpose}` })),
    ...routes.map((prefix) => ({ prefix, use: "a route of this host" })),
  ];
  for (const subnet of subnets) {
    const other = taken.find(({ prefix }) => overlap(blockOf(prefix), blockOf(subnet)));
    if (other === undefined) continue;
    const reason = `${subnet} overlaps ${other.prefix}, ${other.use}`;
    issues.push({ field, reason, remedy: "Choose another subnet" });
  }
  return issues;
};
