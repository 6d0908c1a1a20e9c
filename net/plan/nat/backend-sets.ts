// Load balancing in nftables. A backend set holds the backends of one virtual address or published port, and a new
// connection goes to a random one of them.
//
// In the kernel a set is a named map from the indexes 0 to n - 1 to backend addresses, and a chain of the same name
// with a single rule that picks a random index. Adding or removing a backend changes an element or two and that rule,
// in one small transaction, however large the rest of the table is.
//
// Which backend has which index does not matter. Indexes are assigned so that few elements change, and two tables are
// equal when their sets have the same backends equally often. Only the weights of a canary make a backend occur several times.
//
// A bucket map is the exception. Its indexes are hashes of clients, so they do matter, and backends occur many times. It has
// no chain: the rules of published ports refer to it, and these don't change with the backends.

import { familyOf } from "#net/model/cidr.ts";
import type { BackendsBySet, IndexedBackends } from "#net/model/host-state.ts";
import { isVipSet, vipOfSet } from "#net/plan/nat/vip-index.ts";
import type { BackendSet, BackendSetSpec, Ruleset } from "#net/plan/target.ts";

export const BUCKET_MAP_PREFIX = "buckets_";
export const isBucketMap = (name: string): boolean => name.startsWith(BUCKET_MAP_PREFIX);

/** Returns the backends that an existing table has in the set of that name; none if it has no such set. */
export type Placement = (name: string) => IndexedBackends;
/** The placement for a table that does not exist yet. */
export const noPlacement: Placement = () => [];

export type BackendSetChange = {
  readonly set: BackendSetSpec;
  readonly from: IndexedBackends;
  readonly to: IndexedBackends;
  /** Present if the set itself comes or goes, with its virtual IP. */
  readonly vip?: "added" | "removed";
};
/** `after`: the backends of all sets once the changes are made. */
export type BackendSetChanges = { readonly changes: readonly BackendSetChange[]; readonly after: BackendsBySet };

/**
 * Assigns the indexes 0 to n - 1 to `backends` so that as few elements as possible differ from `have`. Returns `have`
 * itself when it already holds exactly these backends.
 */
export const assignIndexes = (have: IndexedBackends, backends: readonly string[]): IndexedBackends => {
  const missing = new Map<string, number>();
  for (const backend of backends) missing.set(backend, (missing.get(backend) ?? 0) + 1);
  const take = (backend: string): boolean => {
    const count = missing.get(backend) ?? 0;
    if (count > 0) missing.set(backend, count - 1);
    return count > 0;
  };
  const indexed = have.map((backend) => (take(backend) ? backend : undefined));
  const coming = backends.filter(take);
  if (coming.length === 0 && backends.length === have.length) return have;
  // Fill each gap with a new backend, or else with the last one, so that no gap remains.
  for (let i = 0; i < indexed.length; i++) {
    while (indexed.length > i && indexed.at(-1) === undefined && coming.length === 0) indexed.pop();
    if (i < indexed.length) indexed[i] ??= coming.shift() ?? indexed.pop();
  }
  return [...(indexed as string[]), ...coming];
};

/**
 * The n of `numgen random mod n`. It is 1 for an empty set: nft accepts no 0, and the look-up then finds no element.
 */
export const modulusOf = (backends: IndexedBackends): number => Math.max(backends.length, 1);

/** The map of a set in nft's syntax, without elements. */
export const renderMap = ({ name, family }: BackendSetSpec): string =>
  `  map ${name} {\n    typeof numgen random mod 1 : ${ip(family)} daddr\n  }\n`;

const swapped = (index: number): number =>
  ((index << 24) | ((index & 0xff00) << 8) | ((index >>> 8) & 0xff00) | (index >>> 24)) >>> 0;

/** The elements of a map in nft's syntax. Each index is there in both byte orders, so it is right whichever nft stores. */
export const interimBackends = (backends: IndexedBackends): string[] =>
  backends.flatMap((backend, i) => [...new Set([i, swapped(i)])].map((key) => `${key} : ${backend}`));

/** The rule that translates a connection to a random backend of the set, in nft's syntax. */
export const backendSetRule = ({ name, family, port, backends }: BackendSet): string => {
  const translate = `dnat ${ip(family)} to numgen random mod ${modulusOf(backends)} map @${name}`;
  return port === undefined ? translate : `meta l4proto ${port.protocol} ${translate}:${port.target}`;
};

const ip = (family: 4 | 6): string => (family === 4 ? "ip" : "ip6");

/**
 * Namespaces with the same services share their objects, so each pair of present and wanted backends is compared once.
 */
const known = new WeakMap<BackendsBySet, WeakMap<Ruleset, BackendSetChanges>>();

/** The changes that give a table the wanted virtual IPs and backends. The table must not differ from the ruleset in anything else. */
export const backendSetChanges = (have: BackendsBySet, want: Ruleset): BackendSetChanges => {
  let ofHave = known.get(have);
  if (ofHave === undefined) known.set(have, (ofHave = new WeakMap()));
  let found = ofHave.get(want);
  if (found === undefined) ofHave.set(want, (found = compare(have, want)));
  return found;
};

const NONE: IndexedBackends = [];

const compare = (have: BackendsBySet, want: Ruleset): BackendSetChanges => {
  const changes: BackendSetChange[] = [];
  const otherIndexes: [string, IndexedBackends][] = [];
  let kept = 0;
  for (const wanted of want.backendSets) {
    const from = have.get(wanted.name);
    if (from !== undefined) kept++;
    if (from !== undefined && sameBackends(from, wanted.backends)) continue;
    const { backends, ...set } = wanted;
    if (from === undefined) {
      changes.push({ set, from: NONE, to: backends, ...(isVipSet(set.name) && { vip: "added" }) });
      continue;
    }
    const to = isBucketMap(set.name) ? backends : assignIndexes(from, backends);
    if (to !== from) changes.push({ set, from, to });
    if (!sameBackends(to, backends)) otherIndexes.push([set.name, to]);
  }
  if (kept < have.size) changes.push(...removedVips(have, want.backends));
  // Namespaces that end up with the same indexes then share one object, and their next change is computed once.
  return { changes, after: otherIndexes.length === 0 ? want.backends : new Map([...want.backends, ...otherIndexes]) };
};

const removedVips = (have: BackendsBySet, want: BackendsBySet): BackendSetChange[] =>
  [...have.keys()]
    .filter((name) => !want.has(name) && isVipSet(name))
    .map((name) => ({
      set: { name, family: familyOf(vipOfSet(name)) },
      from: have.get(name)!,
      to: NONE,
      vip: "removed",
    }));

/** The backends that a change adds and removes. Backends that only get another index are in neither list. */
export const backendsOf = ({
  from,
  to,
}: BackendSetChange): { readonly added: readonly string[]; readonly removed: readonly string[] } => {
  const [before, after] = [new Set(from), new Set(to)];
  return { added: [...after].filter((b) => !before.has(b)), removed: [...before].filter((b) => !after.has(b)) };
};

/** Whether both have the same backends at the same indexes. */
export const sameBackends = (a: IndexedBackends, b: IndexedBackends): boolean =>
  a === b || (a.length === b.length && a.every((backend, i) => backend === b[i]));
