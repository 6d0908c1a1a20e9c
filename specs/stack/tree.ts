// Copies of parsed files with changes.

import type { Child } from "#specs/stack/node.ts";
import { entries, type Value, valueAt } from "#specs/stack/reader.ts";

/** The mapping without a key. */
export const without = <C extends Child>(mapping: C, key: string): C => {
  if (mapping.node.kind !== "mapping" || !mapping.node.entries.has(key)) return mapping;
  const kept = new Map(mapping.node.entries);
  kept.delete(key);
  return { ...mapping, node: { ...mapping.node, entries: kept } };
};

/** The mapping with another value at a key, if it has the key. */
export const changeAt = <C extends Child>(mapping: C, key: string, change: (value: Child) => Child): C => {
  const value = mapping.node.kind === "mapping" ? mapping.node.entries.get(key) : undefined;
  if (mapping.node.kind !== "mapping" || value === undefined) return mapping;
  return { ...mapping, node: { ...mapping.node, entries: new Map(mapping.node.entries).set(key, change(value)) } };
};

/** The file with changed services. `change` returns undefined for services to leave out. */
export const changeServices = (root: Value, change: (key: string, service: Value) => Child | undefined): Value => {
  const services = valueAt(root, "services");
  if (services?.node.kind !== "mapping" || root.node.kind !== "mapping") return root;
  // Keeps services with `!reset`, which remove those of earlier files.
  const changed = new Map<string, Child>(services.node.entries);
  for (const [key, service] of entries(services)) {
    const next = change(key, service);
    if (next === undefined) changed.delete(key);
    else changed.set(key, next);
  }
  const section = { ...services, node: { ...services.node, entries: changed } };
  return { ...root, node: { ...root.node, entries: new Map(root.node.entries).set("services", section) } };
};
