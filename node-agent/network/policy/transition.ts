// Orders the writes from one version of a network's maps to the next, so that each packet gets the verdict of one of
// the two. Pure.
//
// An address that changes its identity must meet neither the new rules of its old identity, nor the old rules of its new
// one. So while such rules change, it has an interim identity, which has the final rules from the start.
import type { AddressOwner, Identity, PolicyChange, Rule } from "#net/policy/types.ts";
import type { Compiled, SubjectRules } from "./compile.ts";
import { prefixFinder } from "./prefixes.ts";

type Version = Pick<Compiled, "addresses" | "subjects">;

const NOTHING: Version = { addresses: new Map(), subjects: new Map() };

const interim = (identity: Identity): Identity => `becoming ${identity}`;

/** They don't rely on the general rules, which may be about to change. */
const interimRules = ({ general, byPeer }: SubjectRules, identity: Identity): Rule[] => {
  const rules = byPeer.get(identity)!;
  const isReplaced = ({ direction }: Rule): boolean =>
    rules.some((rule) => rule.direction === direction && rule.protocol === undefined);
  const defaults = general.filter((rule) => rule.peer === undefined && !isReplaced(rule));
  return [...defaults, ...rules].map((rule) => ({ ...rule, peer: interim(identity) }));
};

/** Whether more has happened than that peers came and went. */
const hasOtherVerdicts = (before: SubjectRules, now: SubjectRules): boolean =>
  before.general !== now.general ||
  now.byPeer.entries().some(([peer, rules]) => (before.byPeer.get(peer) ?? rules) !== rules);

const movedAddresses = (network: string, before: Version, now: Version): AddressOwner[] => {
  if (before.addresses === now.addresses) return [];
  const moved: AddressOwner[] = [];
  for (const [prefix, { identity }] of now.addresses)
    if (before.addresses.get(prefix)?.identity !== identity) moved.push({ network, prefix, identity });
  for (const prefix of before.addresses.keys())
    if (!now.addresses.has(prefix)) moved.push({ network, prefix, identity: undefined });
  return moved;
};

export const transition = (network: string, before: Version = NOTHING, now: Version = NOTHING): PolicyChange[] => {
  const ended = before.subjects.keys().filter((own) => !now.subjects.has(own));
  // Their links may still exist. Without rules they drop everything, whatever happens to the addresses.
  const closing = new Map(ended.map((own) => [own, []]));
  const steps: PolicyChange[] = closing.size === 0 ? [] : [{ rules: closing }];

  const addresses = movedAddresses(network, before, now);
  const changed = [...now.subjects].filter(([own, { all }]) => before.subjects.get(own)?.all !== all);
  if (addresses.length + changed.length === 0) return steps;
  const isRisky = changed.some(([own, rules]) => hasOtherVerdicts(before.subjects.get(own) ?? rules, rules));
  if (addresses.length === 0 || !isRisky)
    return [...steps, { rules: new Map(changed.map(([own, { all }]) => [own, all])), addresses }];

  const around = prefixFinder(now.addresses.keys());
  const finalOf = ({ prefix }: AddressOwner): Identity => now.addresses.get(around(prefix)[0]!)!.identity;
  const finals = [...new Set(addresses.map(finalOf))];
  const rulesOf = (version: Version, interims: readonly Identity[]): Map<Identity, Rule[]> =>
    new Map(
      now.subjects.entries().map(([own, rules]) => {
        const lasting = version.subjects.get(own)?.all ?? [];
        return [own, [...lasting, ...interims.flatMap((identity) => interimRules(rules, identity))]];
      }),
    );
  const parked = addresses.map((address) => ({ ...address, identity: interim(finalOf(address)) }));
  return [
    ...steps,
    { rules: rulesOf(before, finals), addresses: parked },
    { rules: rulesOf(now, finals) },
    { rules: rulesOf(now, []), addresses },
  ];
};

/** Replaces whatever the maps contain. */
export const completeChange = (networks: ReadonlyMap<string, Version>): PolicyChange => ({
  rules: new Map(networks.values().flatMap(({ subjects }) => subjects.entries().map(([own, { all }]) => [own, all]))),
  addresses: [...networks].flatMap(([network, version]) => movedAddresses(network, NOTHING, version)),
  isComplete: true,
});
