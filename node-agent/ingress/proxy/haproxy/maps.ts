// Keeps HAProxy's maps equal to the desired entries.

import { type Desired, perMap } from "./desired.ts";
import { type Ask, run } from "./runtime-api.ts";
import { MAPS, type MapName, mapPath } from "./syntax.ts";

/** The entries that the process has. */
export type Maps = Record<MapName, Map<string, string>>;

export const emptyMaps = (): Maps => perMap(() => new Map());

export const readMap = async (ask: Ask, map: MapName): Promise<Map<string, string>> => {
  const lines = (await ask(`show map ${mapPath(map)}`)).matchAll(/^0x\w+ (\S+) (\S+)$/gm);
  return new Map(lines.map(([, key, value]) => [key!, value!]));
};

/** Applies the changed entries to `maps`, and returns the commands that do the same to the process. */
export const takeMapChanges = (maps: Maps, desired: Desired): string[] => {
  const writes: string[] = [];
  const removals: string[] = [];
  for (const map of MAPS) {
    if (map === "challenges" && !desired.knowsCertificates) continue;
    for (const key of desired.changed.keys[map]) {
      const value = desired.valueAt(map, key);
      if (value === maps[map].get(key)) continue;
      if (value === undefined) {
        removals.push(`del map ${mapPath(map)} ${key}`);
        maps[map].delete(key);
      } else {
        writes.push(`${maps[map].has(key) ? "set" : "add"} map ${mapPath(map)} ${key} ${value}`);
        maps[map].set(key, value);
      }
    }
    desired.changed.keys[map].clear();
  }
  return [...writes, ...removals.reverse()];
};

export const updateMaps = async (ask: Ask, maps: Maps, desired: Desired): Promise<void> => {
  for (const command of takeMapChanges(maps, desired)) await run(ask, command);
};

export const mapText = (entries: ReadonlyMap<string, string>): string =>
  [...entries].map(([key, value]) => `${key} ${value}\n`).join("");
