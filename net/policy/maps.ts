// Creates the maps and the program of a node. The filters of links keep both alive, and the next process finds the maps
// by the name of the program.
import { closeFd } from "#base/linux/descriptors.ts";
import {
  type BpfMap,
  createMap,
  LICENSE,
  loadPacketProgram,
  MAP_TYPES,
  NO_PREALLOCATION,
  SCHED_CLS,
} from "#net/kernel/bpf.ts";
import { readEntry, writeEntry } from "#net/kernel/bpf-entries.ts";
import { describeProgram, findProgram, openMapsOf } from "#net/kernel/bpf-search.ts";
import { digestOf, u32 } from "./encode.ts";
import {
  ADDRESS_KEY,
  BUSY,
  BUSY_ENTRIES,
  CONNECTION,
  DENIAL_KEY,
  GRANT,
  GRANT_KEY,
  GRANTS_PER_ADDRESS,
  LAYOUT_VERSION,
  LINK,
  type MapName,
  MOST_LINKS,
  RULE,
  RULE_KEY,
  TUPLE,
} from "./layout.ts";
import { policyProgram } from "./program/program.ts";

export type PolicyMaps = Readonly<Record<MapName, BpfMap>>;
export type Program = { readonly fd: number; readonly id: number };

/** The largest size of a page. */
export const BELL_BYTES = 64 << 10;

const SHAPES: Record<MapName, [type: keyof typeof MAP_TYPES, keyBytes: number, valueBytes: number, entries: number]> = {
  generation: ["array", 4, 4, 1],
  links: ["array", 4, LINK.bytes, MOST_LINKS],
  addresses: ["prefixes", ADDRESS_KEY.bytes, 8, 1 << 22],
  rules: ["prefixes", RULE_KEY.bytes, RULE.bytes, 1 << 22],
  grants: ["hash", GRANT_KEY.bytes, GRANTS_PER_ADDRESS * GRANT.bytes, 1 << 18],
  trusted: ["lru", 8, 1, 1 << 14],
  lasting: ["hash", TUPLE.bytes, CONNECTION.bytes, 1 << 19],
  recent: ["lru", TUPLE.bytes, CONNECTION.bytes, 1 << 15],
  busy: ["arrayPerCpu", 4, BUSY.bytes, BUSY_ENTRIES],
  byProgram: ["array", 4, 8, MOST_LINKS],
  byAgent: ["array", 4, 8, MOST_LINKS],
  denials: ["lru", DENIAL_KEY.bytes, 8, 1 << 14],
  bell: ["ring", 0, 0, BELL_BYTES],
};

const programName = (owner: string): string => `tsw${digestOf(`${LAYOUT_VERSION} ${owner}`).slice(0, 12)}`;

const withFormerProgram = <T>(owner: string, use: (fd: number) => T): T | undefined => {
  const fd = findProgram(programName(owner));
  if (fd === undefined) return undefined;
  try {
    return use(fd);
  } finally {
    closeFd(fd);
  }
};

export const hasProgram = (owner: string): boolean => withFormerProgram(owner, () => true) ?? false;

/** The program is always loaded anew, since the former one may be that of another release. */
export const loadPolicy = (owner: string): { maps: PolicyMaps; program: Program } => {
  const fds = withFormerProgram(owner, openMapsOf) ?? new Map<string, number>();
  try {
    const entries = Object.entries(SHAPES).map(([name, [type, keyBytes, valueBytes, size]]) => {
      const flags = type === "hash" || type === "prefixes" ? NO_PREALLOCATION : 0;
      if (!fds.has(name)) fds.set(name, createMap(keyBytes, valueBytes, size, MAP_TYPES[type], flags, name).fd);
      return [name, { fd: fds.get(name)!, keyBytes, valueBytes }];
    });
    const maps = Object.fromEntries(entries) as PolicyMaps;
    const fd = loadPacketProgram(policyProgram(maps), SCHED_CLS, LICENSE, programName(owner));
    return { maps, program: { fd, id: describeProgram(fd).id } };
  } catch (error) {
    for (const fd of fds.values()) closeFd(fd);
    throw error;
  }
};

export const generationOf = (maps: PolicyMaps): number => readEntry(maps.generation, u32(0))!.readUInt32LE();

/** While `write` runs, no connection is ended. Afterwards, all are judged again. */
export const asOneChange = (maps: PolicyMaps, write: () => void): void => {
  const odd = generationOf(maps) | 1;
  writeEntry(maps.generation, u32(0), u32(odd));
  try {
    write();
  } finally {
    writeEntry(maps.generation, u32(0), u32(odd + 1));
  }
};
