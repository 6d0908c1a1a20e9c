// Compares two lists of rules by their text. What a peer matches in the cluster may change at any time, so it does not count.
import { contains, splitPrefix } from "#net/model/cidr.ts";
import type { PolicyPorts, PolicyRule } from "#proto/gen/policy.ts";
import { isDnsPeer, matchesDnsName, peerOf } from "./peer.ts";

/** Whether `outer` matches all that `inner` matches. */
const includesPeer = (outer: string, inner: string): boolean => {
  if (outer === inner) return true;
  const [wide, narrow] = [peerOf(outer), peerOf(inner)];
  if (wide.kind === "prefix" && narrow.kind === "prefix") {
    const { address, length } = splitPrefix(narrow.prefix);
    return splitPrefix(wide.prefix).length <= length && contains(wide.prefix, address);
  }
  if (isDnsPeer(inner)) return wide.kind === "outside" || (isDnsPeer(outer) && matchesDnsName(outer, inner));
  return wide.kind === "nodes" && narrow.kind === "proxy";
};

/** @param ranges in ascending order */
const includesPorts = (ranges: readonly PolicyPorts[], { protocol, first, last }: PolicyPorts): boolean => {
  let next = first;
  for (const range of ranges)
    if (range.protocol === protocol && range.first <= next) next = Math.max(next, range.last + 1);
  return next > last;
};

/** The rules of `after` that allow something that those of `before` don't. */
export const widerRules = (before: readonly PolicyRule[], after: readonly PolicyRule[]): PolicyRule[] => {
  const byPeer = Map.groupBy(before, ({ peer }) => peer);
  const isAllowedBy = (rules: readonly PolicyRule[], { ports }: PolicyRule): boolean => {
    if (rules.some((rule) => rule.ports.length === 0)) return true;
    const ranges = rules.flatMap((rule) => rule.ports).sort((a, b) => a.first - b.first);
    return ports.length > 0 && ports.every((range) => includesPorts(ranges, range));
  };
  const including = ({ peer }: PolicyRule): PolicyRule[] => before.filter((rule) => includesPeer(rule.peer, peer));
  // Most rules are unchanged, and need no comparison with all others.
  return after.filter((rule) => !isAllowedBy(byPeer.get(rule.peer) ?? [], rule) && !isAllowedBy(including(rule), rule));
};
