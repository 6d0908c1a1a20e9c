// A ruleset is the whole content of our tables in one namespace: `inet tswarm`, and `bridge tswarm` where containers
// are ports of bridges. It is replaced in one transaction. Established connections continue, because their translation
// is in conntrack.
//
// Every base chain ends with a rule whose comment carries a digest of the ruleset. A dump therefore shows whether the
// table is still the one that was written, and a flush removes the digest with the rules. The digest leaves out
// virtual IPs, backends, senders and nodes: these change individually, and can be read from their maps and sets.

import { fieldError } from "#base/errors.ts";
import { familyOf } from "#net/model/cidr.ts";
import { digestHex } from "#net/model/digest.ts";
import type { BackendsBySet, NodeElements, Senders } from "#net/model/host-state.ts";
import { isNameForRules } from "#net/model/ifname.ts";
import { backendSetRule, interimBackends, isBucketMap, renderMap } from "#net/plan/nat/backend-sets.ts";
import { byNodeSet, type NodeSet, nodeSetType, renderEntry, renderNodeSet } from "#net/plan/nat/node-sets.ts";
import { interimSenders, renderSenderSets, SENDER_SETS, senderRules } from "#net/plan/nat/senders.ts";
import { isVipSet, renderVipIndex } from "#net/plan/nat/vip-index.ts";
import type { BackendSet, Ruleset } from "#net/plan/target.ts";

export const TABLE = "inet tswarm";
export const BRIDGE_TABLE = "bridge tswarm";
/** Only on hosts that need it (tunnel-mtu.ts). */
export const LINK_TABLE = "netdev tswarm";
const MARKER = "tswarm ";

export type Chain = {
  readonly name: string;
  /** "nat hook output priority -100"; absent: a chain that others jump to. All base chains have policy accept. */
  readonly hook?: string;
  /** Whether its hook is that of a link, so that it belongs into `LINK_TABLE`. */
  readonly isAtLink?: boolean;
  readonly rules: readonly string[];
  /** The node sets that this chain adds to its table. */
  readonly sets?: readonly NodeSet[];
};

/** For input chains that drop the doctor's test packets (net/firewall). Other firewalls must see these first. */
export const AFTER_FIREWALLS = "filter hook input priority 200";

const NOBODY: Senders = new Set();

const withoutSets = ({ sets: _, ...chain }: Chain): Chain => chain;
const nodeSetsOf = (chains: readonly Chain[]): NodeSet[] => [...new Set(chains.flatMap(({ sets = [] }) => sets))];

/**
 * The ruleset with these chains, and a chain and a map for each backend set. Senders add the table `bridge tswarm`,
 * which also gets `bridgeChains`, and `portRules` for all frames of containers.
 * Undefined when there are neither chains nor senders: the namespace then needs no tables.
 */
export const makeRuleset = (
  chains: readonly Chain[],
  backendSets: readonly BackendSet[] = [],
  senders: Senders = NOBODY,
  bridgeChains: readonly Chain[] = [],
  portRules: readonly string[] = [],
  hasPorts = senders.size > 0,
): Ruleset | undefined => {
  const guard: Chain[] = !hasPorts
    ? []
    : [
        { name: "prerouting", hook: "filter hook prerouting priority -300", rules: senderRules(portRules) },
        ...bridgeChains,
      ];
  if (chains.length + guard.length === 0) return undefined;
  const fixedSets = backendSets.filter(({ name }) => !isVipSet(name)).map(({ backends: _, ...set }) => set);
  const digest = digestHex(JSON.stringify([chains.map(withoutSets), fixedSets, ...guard.map(withoutSets)]));
  const nodes = new Set(nodeSetsOf([...chains, ...guard]).flatMap(({ elements }) => elements));
  const withBackends = (sets: readonly BackendSet[]): Ruleset => {
    let text: string | undefined;
    return {
      digest,
      backendSets: sets,
      backends: new Map(sets.map(({ name, backends }) => [name, backends])),
      senders,
      nodes,
      translates: chains.some(({ hook }) => hook?.startsWith("nat ")),
      withBackends,
      // Rendered on first use: most plans change at most backends or senders, and never need the text.
      get text() {
        text ??= renderTables(chains, guard, sets, digest);
        return text;
      },
    };
  };
  return withBackends(backendSets);
};

const renderTables = (
  chains: readonly Chain[],
  guard: readonly Chain[],
  backendSets: readonly BackendSet[],
  digest: string,
): string => {
  const setChains = backendSets
    .filter(({ name }) => !isBucketMap(name))
    .map((set) => ({ name: set.name, rules: [backendSetRule(set)] }));
  const render = (own: readonly Chain[]): string =>
    [...nodeSetsOf(own).map(renderNodeSet), ...own.map((chain) => renderChain(chain, digest))].join("");
  const body = [
    ...renderVipIndex(backendSets.map(({ name }) => name)),
    ...backendSets.map(renderMap),
    render([...setChains, ...chains.filter(({ isAtLink }) => !isAtLink)]),
  ].join("");
  const atLinks = chains.filter(({ isAtLink }) => isAtLink);
  return [
    `table ${TABLE} {\n${body}}\n`,
    guard.length === 0 ? "" : `table ${BRIDGE_TABLE} {\n${renderSenderSets()}${render(guard)}}\n`,
    atLinks.length === 0 ? "" : `table ${LINK_TABLE} {\n${render(atLinks)}}\n`,
  ].join("");
};

/**
 * The nft commands that fill the sets and maps of a ruleset's text. They serve the packets that arrive between the transaction
 * that replaces a table and the one that writes its elements by netlink.
 */
export const renderInterimElements = (
  backends: BackendsBySet,
  senders: Senders,
  nodes: NodeElements = NOBODY,
): string => {
  const entry = (element: string): string => {
    const [name, ...fields] = element.split(" ");
    return renderEntry(name!, fields);
  };
  const add = (table: string, name: string, elements: readonly string[]): string =>
    elements.length === 0 ? "" : `add element ${table} ${name} ${anyOf(elements)}\n`;
  return [
    ...[...backends].map(([name, own]) => add(TABLE, name, interimBackends(own))),
    ...SENDER_SETS.map(({ name, family }) => add(BRIDGE_TABLE, name, interimSenders(senders, family))),
    ...byNodeSet(nodes).map(([name, own]) => add(`${nodeSetType(name)!.table} tswarm`, name, own.map(entry))),
  ].join("");
};

/** Deletes a table whether it exists or not: adding an existing one is no error. */
export const deleteTable = (table: string): string => `add table ${table}\ndelete table ${table}\n`;

const renderChain = ({ name, hook, rules }: Chain, digest: string): string => {
  const lines =
    hook === undefined ? rules : [`type ${hook}; policy accept;`, ...rules, `accept comment "${MARKER}${digest}"`];
  return `  chain ${name} {\n${lines.map((line) => `    ${line}\n`).join("")}  }\n`;
};

/**
 * The digest of the ruleset in a dumped table, from the names of its base chains and the comments of its rules.
 * "damaged" when a base chain has lost its digest, or the digests differ.
 */
export const digestOfDump = (baseChains: readonly string[], comments: readonly string[]): string => {
  const digests = comments.filter((c) => c.startsWith(MARKER)).map((c) => c.slice(MARKER.length));
  const first = digests[0];
  const whole = first !== undefined && digests.length === baseChains.length && digests.every((d) => d === first);
  return whole ? first : "damaged";
};

/** nft's name for the family of an address or prefix. */
export const ipOf = (address: string): string => (familyOf(address) === 4 ? "ip" : "ip6");

/** An anonymous set in nft's syntax. */
export const anyOf = (items: readonly string[]): string => `{ ${items.join(", ")} }`;

/** Matches exactly one link. Throws `invalid` for a name that nft would read as something else. */
export const quotedLink = (name: string): string => {
  if (isNameForRules(name)) return `"${name}"`;
  throw fieldError("invalid", "link", `no rule can name ${JSON.stringify(name)}`, "Use letters, digits, - and _");
};
export const quoted = (names: readonly string[]): string[] => names.map(quotedLink);

/** For constant names, which may end with the wildcard *. */
export const quotedPatterns = (patterns: readonly string[]): string[] => patterns.map((pattern) => `"${pattern}"`);
