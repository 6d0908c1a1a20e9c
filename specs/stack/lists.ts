// Reads lists of a service that have a special format in stack files.

import { hostEntry } from "#specs/container/resolver.ts";
import type { Placed } from "#specs/settings/setting.ts";
import { PREFERENCE } from "#specs/stack/keys.ts";
import { addIssue, entries, fields, items, text, textOrItems, type Value } from "#specs/stack/reader.ts";

/** As in Compose, an item replaces an earlier one with the same key. A warning names the one that is left out. */
export const lastOfEach = <T>(list: readonly Placed<T>[], keyOf: (item: T, index: number) => unknown): Placed<T>[] => {
  const kept = new Map<unknown, Placed<T>>();
  for (const [i, placed] of list.entries()) {
    const key = keyOf(placed.item, i);
    const replaced = kept.get(key)?.at;
    replaced?.found.warnings.add(`${replaced.path} is replaced by ${placed.at!.path}`);
    kept.set(key, placed);
  }
  return [...kept.values()];
};

/** Reads `preferences: [{ spread: node.labels.dc }]`. */
export const preferences = (v: Value | undefined): Placed<string>[] =>
  items(v).map((at) => ({ item: text(fields(at, PREFERENCE).spread), at }));

/**
 * Reads a mapping from names to one or several addresses, or a list of "name:address" or "name=address". Returns
 * "name:address" items.
 */
export const extraHosts = (value: Value | undefined): Placed<string>[] => {
  if (value?.node.kind !== "list")
    return entries(value).flatMap(([name, addresses]) =>
      textOrItems(addresses).map((at) => ({ item: hostEntry(`${name}:${text(at)}`) ?? "", at })),
    );
  return items(value).flatMap((at) => {
    // "name:a,b" has two addresses.
    const [first = "", ...more] = text(at).split(",");
    at.found.budget.spend("values", more.length, at.path);
    const name = first.split(/[:=]/, 1)[0];
    return [first, ...more.map((address) => `${name}=${address}`)].map((written) => {
      const item = hostEntry(written);
      if (item === undefined) addIssue(at, `"${text(at)}" is not name:address`, 'Write it like "name:10.0.0.1"');
      return { item: item ?? "", at };
    });
  });
};
