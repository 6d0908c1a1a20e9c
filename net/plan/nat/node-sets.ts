// Named sets and maps with an element for each node. No rule lists nodes, so one that joins or leaves changes only its own elements.

import { type Family, familyOf, formatIpv6, parseAddress } from "#net/model/cidr.ts";

/** The types of keys and values, as the expressions from which nft derives them. */
export type NodeField = "ip daddr" | "ip6 daddr" | "ether saddr" | "meta mark" | "ct zone";
export type NodeSetType = {
  readonly table: "inet" | "bridge" | "netdev";
  readonly key: NodeField;
  readonly value?: NodeField;
  /** It is a set, whose keys are pairs of `key` and `value`. */
  readonly hasPairs?: boolean;
};

const TYPES = {
  nodes4: { table: "inet", key: "ip daddr" },
  nodes6: { table: "inet", key: "ip6 daddr" },
  relays4: { table: "inet", key: "ip daddr", value: "ip daddr" },
  relays6: { table: "inet", key: "ip6 daddr", value: "ip6 daddr" },
  zones: { table: "inet", key: "ether saddr", value: "ct zone" },
  marks: { table: "inet", key: "ether saddr", value: "meta mark" },
  open4: { table: "bridge", key: "ip daddr" },
  open6: { table: "bridge", key: "ip6 daddr" },
  groups4: { table: "bridge", key: "ip daddr", value: "meta mark" },
  groups6: { table: "bridge", key: "ip6 daddr", value: "meta mark" },
  pairs4: { table: "bridge", key: "ip daddr", value: "meta mark", hasPairs: true },
  pairs6: { table: "bridge", key: "ip6 daddr", value: "meta mark", hasPairs: true },
  macs: { table: "bridge", key: "meta mark", value: "ether saddr" },
  sources4: { table: "netdev", key: "ip daddr" },
} as const satisfies Record<string, NodeSetType>;
const TYPE_BY_SUFFIX: ReadonlyMap<string, NodeSetType> = new Map(Object.entries(TYPES));

/** The last word of a name gives the type, so that the elements of a listed set can be read. */
type Name = `${string}_${keyof typeof TYPES}`;

/** `elements`: see `NodeElements`. */
export type NodeSet = { readonly name: Name; readonly elements: readonly string[] };

/** Undefined for other sets. */
export const nodeSetType = (name: string): NodeSetType | undefined => TYPE_BY_SUFFIX.get(name.split("_").at(-1)!);

export const nodeElement = (name: string, entry: readonly string[]): string => {
  const { key, value } = nodeSetType(name)!;
  return [
    name,
    ...entry.map((text, i) => ([key, value][i] === "ip6 daddr" ? formatIpv6(parseAddress(text)) : text)),
  ].join(" ");
};

export const splitNodeElement = (element: string): [name: string, key: string, value?: string] =>
  element.split(" ") as [string, string];

/** The last value of a key counts. */
export const nodeMap = (name: Name, entries: readonly (readonly [string, string])[]): NodeSet => ({
  name,
  elements: [...new Map(entries)].map((entry) => nodeElement(name, entry)),
});

export const addressSet = (purpose: string, family: Family, addresses: readonly string[]): NodeSet => {
  const name = `${purpose}_nodes${family}` as const;
  return { name, elements: addresses.map((address) => nodeElement(name, [address])) };
};

/** IPv4 addresses, for a chain at a link. */
export const sourceSet = (purpose: string, addresses: readonly string[]): NodeSet => {
  const name = `${purpose}_sources4` as const;
  return { name, elements: addresses.map((address) => nodeElement(name, [address])) };
};

/** The set of each port. Ports with the same addresses share one. */
export const addressSetsOf = <Port extends { readonly addresses: readonly string[] }>(
  ports: readonly Port[],
): ReadonlyMap<Port, NodeSet> => {
  const sets = new Map<Port, NodeSet>();
  for (const [i, group] of [...Map.groupBy(ports, ({ addresses }) => addresses.join()).values()].entries()) {
    const { addresses } = group[0]!;
    const set = addressSet(`ports${i}`, familyOf(addresses[0]!), addresses);
    for (const port of group) sets.set(port, set);
  }
  return sets;
};

/** In nft's syntax, without elements. */
export const renderNodeSet = ({ name }: NodeSet): string => {
  const { key, value, hasPairs } = nodeSetType(name)!;
  return `  ${value && !hasPairs ? "map" : "set"} ${name} {\n    typeof ${renderEntry(name, value ? [key, value] : [key])}\n  }\n`;
};

/** A key with its value, or their types, in nft's syntax. */
export const renderEntry = (name: string, entry: readonly string[]): string =>
  entry.join(nodeSetType(name)!.hasPairs ? " . " : " : ");

export const byNodeSet = (elements: Iterable<string>): [name: string, elements: string[]][] => [
  ...Map.groupBy(elements, (element) => splitNodeElement(element)[0]),
];
