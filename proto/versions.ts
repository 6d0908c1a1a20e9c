// Cluster versions: which builds know which tables and settings. versions.json lists what each version has added:
//
//   table.file                   a table
//   ServiceSpec.task.drainMs?    a field. With "?", it is optional, so 0 and false are settings too
//   ServiceSpec.ports.mode=2     a value of a field
//
// `node scripts/proto.ts` adds new fields, tables and values of enums as a new version. Add these by hand: values of strings,
// keys of maps (as optional fields), fields outside of the specs that all managers must understand,
// and an empty version for a change of the data path or of the protocol.
import ADDED from "./versions.json" with { type: "json" };

/** The messages in which users give settings. */
export const SPEC_NAMES = ["ClusterSpec", "NodeSpec", "NetworkSpec", "ServiceSpec", "SharedFileSpec"] as const;
export type SpecName = (typeof SPEC_NAMES)[number];

const SINCE: ReadonlyMap<string, number> = new Map(
  Object.entries<string[]>(ADDED).flatMap(([version, paths]) => paths.map((path) => [path, Number(version)] as const)),
);

/** The cluster version of this build. */
export const CLUSTER_VERSION: number = Math.max(...Object.keys(ADDED).map(Number));

/** That of the previous release, whose nodes may take part during an upgrade. */
export const PREVIOUS_VERSION: number = CLUSTER_VERSION - 1;

/** The lowest version that knows all tables and settings of this build. */
export const SETTINGS_VERSION: number = Math.max(...SINCE.values());

/** The version that has added the table. */
export const versionOfTable = (table: string): number => SINCE.get(`table.${table}`) ?? CLUSTER_VERSION;

/** The version that has added a field outside of the specs, such as "Service.portsByAddress". */
export const versionOfField = (path: string): number => SINCE.get(path) ?? CLUSTER_VERSION;

/** A setting, such as "task.container.ulimits", and the version that has added it. */
export type Setting = { readonly path: string; readonly version: number };

const isMessageOrMap = (value: unknown): value is object =>
  typeof value === "object" && value !== null && !(value instanceof Uint8Array);

const OPTIONAL = new Set([...SINCE.keys()].flatMap((path) => (path.endsWith("?") ? path.slice(0, -1) : [])));

/** Checks whether a value differs from the default. A message counts if it is optional, or if something in it is set. */
const isSet = (path: string, value: unknown): boolean => {
  if (OPTIONAL.has(path)) return value !== undefined;
  if (Array.isArray(value) || value instanceof Uint8Array) return value.length > 0;
  if (!isMessageOrMap(value)) return Boolean(value);
  return Object.entries(value).some(([key, inner]) => {
    const isField = SINCE.has(`${path}.${key}`) || SINCE.has(`${path}.${key}?`);
    return !isField || isSet(`${path}.${key}`, inner);
  });
};

/** A path in a spec. A deployment looks up each field of each service, so their paths are built only once. */
type Place = Setting & { readonly inner: Map<string, Place> };

const placeOf = (path: string): Place => ({
  path,
  version: SINCE.get(path) ?? SINCE.get(`${path}?`) ?? 0,
  inner: new Map(),
});

const SPECS = new Map(SPEC_NAMES.map((name) => [name, placeOf(name)]));

const placeIn = ({ path, inner }: Place, key: string): Place => {
  const known = inner.get(key);
  if (known !== undefined) return known;
  const place = placeOf(`${path}.${key}`);
  // Users choose the keys of maps, so only listed paths are kept.
  if (place.version > 0) inner.set(key, place);
  return place;
};

const WITH_VALUES = new Set([...SINCE.keys()].flatMap((path) => (path.includes("=") ? path.split("=", 1) : [])));

const findNewer = (known: number, place: Place, value: unknown, found: Map<string, number>): void => {
  const { path, version } = place;
  if (version > known && isSet(path, value)) found.set(path, version);
  else if (Array.isArray(value)) for (const item of value) findNewer(known, place, item, found);
  else if (isMessageOrMap(value))
    for (const [key, inner] of Object.entries(value)) findNewer(known, placeIn(place, key), inner, found);
  else if (WITH_VALUES.has(path) && (typeof value === "string" || typeof value === "number")) {
    const versionOfValue = SINCE.get(`${path}=${value}`) ?? 0;
    if (versionOfValue > known) found.set(`${path}=${value}`, versionOfValue);
  }
};

/** The settings in `spec` that the version `known` does not have, each one once. */
export const newerSettings = (known: number, name: SpecName, spec: unknown): Setting[] => {
  const found = new Map<string, number>();
  findNewer(known, SPECS.get(name)!, spec, found);
  return [...found].map(([path, version]) => ({ path: path.slice(name.length + 1), version }));
};

/** Like `newerSettings`, with only the paths. */
export const settingsNewerThan = (known: number, name: SpecName, spec: unknown): string[] =>
  newerSettings(known, name, spec).map(({ path }) => path);
