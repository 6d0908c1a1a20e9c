// Mirrors, insecure and blocked registries: containers-registries.conf(5). Short names always mean Docker Hub, as in Docker.
import { existsSync, readFileSync } from "node:fs";
import { parse } from "smol-toml";
import { isLoopback } from "#base/node/http-proxy.ts";
import { asArray, asObject, asString } from "../image-config.ts";
import type { RemoteReference } from "../reference.ts";
import { badConfiguration, REMEDIES, RegistryFailure } from "./failure.ts";
import { containersPaths, type HostConfig, pathsIn } from "./host-config.ts";

type Table = Readonly<Record<string, unknown>>;

export type RegistriesConf = {
  /** The [[registry]] tables by prefix. */
  readonly tables: ReadonlyMap<string, Table>;
  readonly helpers: readonly string[];
};

/** A place where an image may be. */
export type Endpoint = {
  readonly host: string;
  /** Such as "library/web". */
  readonly path: string;
  /** A tag or a digest. */
  readonly version: string;
  /** Whether HTTP and any certificate are allowed. */
  readonly isInsecure: boolean;
};

const blocked = (host: string): RegistryFailure =>
  new RegistryFailure("forbidden", `${host} is blocked in registries.conf`, REMEDIES.blocked);

const placeIn = (value: unknown): string => asString(value).replace(/\/+$/, "");

const tablesIn = ({ registry = [], registries }: Table): Table[] => {
  if (!Array.isArray(registry)) throw new Error("write [[registry]] instead of [registry]");
  for (const { blocked = false, insecure = false } of registry)
    if (typeof blocked !== "boolean" || typeof insecure !== "boolean")
      throw new Error("blocked and insecure must be true or false");
  // Version 1 of the format.
  const listed = (kind: string): readonly unknown[] => asArray(asObject(asObject(registries)[kind]).registries);
  const old = [...listed("insecure"), ...listed("block")].map((location) => ({
    location,
    insecure: listed("insecure").includes(location),
    blocked: listed("block").includes(location),
  }));
  return [...old, ...registry];
};

export const readRegistriesConf = (config: HostConfig): RegistriesConf => {
  const [user, system] = containersPaths(config, "registries.conf");
  const mains = existsSync(user) ? [user] : [system, user];
  const dropIns = mains.flatMap((main) => pathsIn(`${main}.d`)).filter((path) => path.endsWith(".conf"));
  const tables = new Map<string, Table>();
  let helpers: unknown;
  for (const path of [...mains.filter(existsSync), ...dropIns])
    try {
      const file = parse(readFileSync(path, "utf8"));
      // The first table of a file counts, and that of the last file.
      for (const table of tablesIn(file).reverse()) tables.set(placeIn(table.prefix || table.location), table);
      helpers = file["credential-helpers"] ?? helpers;
    } catch (error) {
      throw badConfiguration(path, error);
    }
  return {
    tables,
    helpers: asArray(helpers)
      .map(asString)
      .filter((name) => name !== "containers-auth.json"),
  };
};

/** HOST/PATH, such as "docker.io/library/web". */
export const fullRepository = ({ registry, repository }: RemoteReference): string => {
  const name = repository.replace(/^index\.(?=docker\.io\/)/, "");
  if (registry !== "docker.io" || name.startsWith("docker.io/")) return name;
  return `docker.io/${name.includes("/") ? "" : "library/"}${name}`;
};

/** How many characters of `name` a prefix covers. 0 if it does not match. */
const matchLength = (prefix: string, name: string): number => {
  const hostname = name.split(/[:/]/, 1)[0]!;
  if (prefix.startsWith("*.")) return hostname.endsWith(prefix.slice(1)) ? hostname.length : 0;
  return name.startsWith(prefix) && /^([:/@]|$)/.test(name.slice(prefix.length)) ? prefix.length : 0;
};

/** The table with the longest prefix of `name`, and what follows the prefix. */
const lookUp = ({ tables }: RegistriesConf, name: string): { table: Table; rest: string } => {
  const [prefix] = [...tables.keys()].filter((key) => matchLength(key, name) > 0).sort((a, b) => b.length - a.length);
  if (prefix === undefined) return { table: {}, rest: name };
  return { table: tables.get(prefix)!, rest: name.slice(matchLength(prefix, name)) };
};

/** Returns the endpoint at HOST[/PATH[:TAG|@DIGEST]] itself, without mirrors. Throws `forbidden` if it is blocked. */
export const directEndpoint = (conf: RegistriesConf, name: string, insecure?: unknown): Endpoint => {
  const { table } = lookUp(conf, name);
  const [, host = "", path = "", version = ""] = /^([^/]*)\/?([^:@]*)[:@]?(.*)$/s.exec(name)!;
  if (table.blocked) throw blocked(host);
  return { host, path, version, isInsecure: isLoopback(host) || (insecure ?? table.insecure) === true };
};

/** The places from which to pull an image, in order. Throws `forbidden` if all are blocked. */
export const pullEndpoints = (conf: RegistriesConf, reference: RemoteReference): Endpoint[] => {
  const isPinned = reference.digest !== "";
  const name = fullRepository(reference) + (isPinned ? `@${reference.digest}` : `:${reference.tag}`);
  const { table, rest } = lookUp(conf, name);
  const mirrors = asArray(table.mirror)
    .map(asObject)
    .filter((mirror) => {
      const use = table["mirror-by-digest-only"] ? "digest-only" : mirror["pull-from-mirror"];
      return use !== (isPinned ? "tag-only" : "digest-only");
    });
  const places = [...mirrors, table].map(({ location, insecure }) => ({
    at: location ? placeIn(location) + rest : name,
    insecure,
  }));
  // The mirrors of a blocked registry stay in use, as in skopeo.
  const allowed = (table.blocked ? places.slice(0, -1) : places).filter(({ at }) => !lookUp(conf, at).table.blocked);
  if (allowed.length === 0) throw blocked(reference.registry);
  return allowed.map(({ at, insecure }) => directEndpoint(conf, at, insecure));
};
