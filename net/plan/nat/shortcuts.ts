// Shortcuts to published ports, in the namespace of the container that connects (docs/design/policy-names.md).
//
// The socket has chosen its source address for the way to the node, which may be over another network than the backend's. So
// packets get a mark that overrides the routing rules by source address, and are masqueraded.

import { type Family, familyOf } from "#net/model/cidr.ts";
import type { Shortcut } from "#net/model/host-networks.ts";
import { MAIN_TABLE, OWN_NETWORKS, RETURN_ROUTES } from "#net/model/host-state.ts";
import type { Placement } from "#net/plan/nat/backend-sets.ts";
import { balancedSet } from "#net/plan/nat/balanced-sets.ts";
import { addressSet, addressSetsOf, type NodeSet } from "#net/plan/nat/node-sets.ts";
import { anyOf, type Chain } from "#net/plan/nat/ruleset.ts";
import { type BackendSet, type TargetNamespace, wantRule } from "#net/plan/target.ts";

const MARK = 0x7473;

export type ShortcutRules = {
  /** For the chain `nat output`. */
  readonly dispatch: readonly string[];
  readonly chains: readonly Chain[];
  readonly backendSets: readonly BackendSet[];
};

const familyOfShortcut = ({ addresses }: Shortcut): Family => familyOf(addresses[0]!);
const ipOf = (shortcut: Shortcut): string => (familyOfShortcut(shortcut) === 4 ? "ip" : "ip6");

/** With the set of its addresses, and the name of the set of its backends. */
type Port = Shortcut & { readonly nodes: NodeSet; readonly name: string };

/**
 * Addresses and backends change in separate transactions. So ports with the same number have an address in their names, or a connection
 * in between could reach the task of another node.
 */
const portsOf = (all: readonly Shortcut[]): Port[] => {
  const sets = addressSetsOf(all);
  const byNumber = Map.groupBy(all, (each) => `shortcut_${ipOf(each)}_${each.protocol}_${each.port}`);
  return [...byNumber].flatMap(([number, same]) =>
    [...Map.groupBy(same, ({ addresses }) => addresses[0]!)].map(([address, [first]]) => ({
      ...first!,
      nodes: sets.get(first!)!,
      name: same.length === 1 ? number : `${number}_${address.replaceAll(/[.:]/g, "_")}`,
    })),
  );
};

/** Ports with the same addresses share a rule. */
const dispatchRules = (shortcuts: readonly Port[]): string[] => {
  const matchOf = (shortcut: Port): string =>
    `${ipOf(shortcut)} daddr @${shortcut.nodes.name} ${shortcut.protocol} dport`;
  return [...Map.groupBy(shortcuts, matchOf)].map(
    ([match, ports]) => `${match} vmap ${anyOf(ports.map((each) => `${each.port} : goto ${each.name}`))}`,
  );
};

const sourceChains = (shortcuts: readonly Port[]): Chain[] => {
  const families = [...Map.groupBy(shortcuts, ipOf)];
  const sets = shortcuts.map(({ nodes }) => nodes);
  const marks = families.map(([ip, ports]) => {
    const all = addressSet("shortcut", familyOfShortcut(ports[0]!), [
      ...new Set(ports.flatMap((port) => port.addresses)),
    ]);
    sets.push(all);
    return `ct status dnat ct original ${ip} daddr @${all.name} meta mark set ${MARK}`;
  });
  // The container is its own backend. A UDP server answers a local address from that same address.
  const toItself = families.map(([ip]) => `meta mark ${MARK} oifname "lo" snat ${ip} to ${ip} daddr`);
  return [
    { name: "shortcut_route", hook: "route hook output priority -99", rules: marks, sets },
    // For a strict reverse path filter.
    { name: "shortcut_answers", hook: "filter hook prerouting priority -150", rules: marks },
    {
      name: "shortcut_source",
      hook: "nat hook postrouting priority 100",
      rules: [...toItself, `meta mark ${MARK} masquerade`],
    },
  ];
};

export const shortcutRules = (all: readonly Shortcut[], placement: Placement): ShortcutRules => {
  if (all.length === 0) return { dispatch: [], chains: [], backendSets: [] };
  const shortcuts = portsOf(all);
  const backendSets = shortcuts.map((shortcut) => {
    const { protocol, target } = shortcut;
    const spec = { name: shortcut.name, family: familyOfShortcut(shortcut), port: { protocol, target } };
    return balancedSet(spec, shortcut.backends, shortcut.balancing, placement);
  });
  return { dispatch: dispatchRules(shortcuts), chains: sourceChains(shortcuts), backendSets };
};

/** Routes marked packets by their destination alone. */
export const wantShortcutRouting = (ns: TargetNamespace, shortcuts: readonly Shortcut[]): void => {
  for (const family of new Set(shortcuts.map(familyOfShortcut))) {
    wantRule(ns, { family, priority: RETURN_ROUTES.priority - 2, from: "", mark: MARK, table: OWN_NETWORKS.table });
    wantRule(ns, { family, priority: RETURN_ROUTES.priority - 1, from: "", mark: MARK, table: MAIN_TABLE });
    if (family === 4) ns.sysctls.set("net/ipv4/conf/all/src_valid_mark", "1");
  }
};
