import { type Family, familyOf } from "#net/model/cidr.ts";
import type { ForeignRules } from "#net/model/host-state.ts";
import { anyOf } from "#net/plan/nat/ruleset.ts";

/** The last place before the routing decision. Reverse path filters of other firewalls come earlier. */
export const BEFORE_ROUTING = "filter hook prerouting priority 10000";

/** A link has the higher of its own `rp_filter` and the host's, so this value also overrides the strict mode (1). */
export const LOOSE_RP_FILTER = "2";

/**
 * Our rules are directly before the first rule of others, which might take all packets into a VPN. No fixed priority would
 * do: a rule that is added without one, as wg-quick does, gets its place before all existing rules.
 */
export const ownRulePriority = ({ firstPriority }: ForeignRules): number => firstPriority - 1;

/** `ip`: nft's name of the family. `set`: its prefixes as an anonymous set. */
export type FamilyPrefixes = { readonly family: Family; readonly ip: string; readonly set: string };

export const byFamily = (prefixes: readonly string[]): FamilyPrefixes[] =>
  [...Map.groupBy(prefixes, familyOf)].map(([family, group]) => ({
    family,
    ip: family === 4 ? "ip" : "ip6",
    set: anyOf(group),
  }));
