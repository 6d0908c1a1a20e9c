// The rules of a policy that match a whole class of addresses. Pure.
import { blockOf, formatBlock } from "#net/ipam/prefix.ts";
import type { PolicyRule, PolicyRules, Workload } from "#proto/gen/policy.ts";
import { type Peer, peerOf } from "#specs/policy/peer.ts";
import { type Direction, isPeer, type Party } from "#specs/policy/verdict.ts";
import { type PrefixFinder, prefixFinder } from "./prefixes.ts";

type RuleIndex = {
  readonly byPrefix: ReadonlyMap<string, readonly PolicyRule[]>;
  readonly around: PrefixFinder;
  readonly others: readonly { readonly peer: Peer; readonly rules: readonly PolicyRule[] }[];
};

const indexes = new WeakMap<PolicyRules, RuleIndex>();

const indexOf = (list: PolicyRules): RuleIndex => {
  const known = indexes.get(list);
  if (known !== undefined) return known;
  const byPrefix = new Map<string, PolicyRule[]>();
  const others = [];
  for (const [text, rules] of Map.groupBy(list.rules, (rule) => rule.peer)) {
    const peer = peerOf(text);
    if (peer.kind === "prefix") {
      const prefix = formatBlock(blockOf(peer.prefix));
      byPrefix.set(prefix, [...(byPrefix.get(prefix) ?? []), ...rules]);
    } else others.push({ peer, rules });
  }
  const index = { byPrefix, around: prefixFinder(byPrefix.keys()), others };
  indexes.set(list, index);
  return index;
};

const indexesOf = ({ policy }: Workload): RuleIndex[] =>
  [policy?.allowFrom, policy?.allowTo].flatMap((list) => (list === undefined ? [] : indexOf(list)));

/** The CIDRs in a workload's policy, in canonical form. */
export const prefixesOf = (workload: Workload): string[] =>
  indexesOf(workload).flatMap(({ byPrefix }) => [...byPrefix.keys()]);

export const hasPrefixes = (workload: Workload): boolean =>
  indexesOf(workload).some(({ byPrefix }) => byPrefix.size > 0);

/** The rules that name the party, or a CIDR around one of the prefixes. Undefined if the direction is not restricted. */
export const matchingRules = (
  owner: Workload,
  direction: Direction,
  party: Party | undefined,
  prefixes: readonly string[],
): PolicyRule[] | undefined => {
  const list = owner.policy?.[direction];
  if (list === undefined) return undefined;
  const { byPrefix, around, others } = indexOf(list);
  const named = others.filter(({ peer }) => party !== undefined && isPeer(owner, peer, party));
  const containing = [...new Set(prefixes.flatMap(around))];
  return [...named.flatMap(({ rules }) => rules), ...containing.flatMap((prefix) => byPrefix.get(prefix)!)];
};
