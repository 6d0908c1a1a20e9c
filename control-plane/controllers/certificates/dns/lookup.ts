// Finds where the record of a challenge belongs, and whether it has arrived there.
import { Resolver } from "node:dns/promises";

const QUERY = { timeout: 2_000, tries: 2 };
const MAX_ALIASES = 8;
const MAX_SERVERS = 16;
/** A label that no zone has. */
const UNUSED_LABEL = "_tswarm-unused";
const NAME = /^\w[\w-]*(\.[\w-]+)+$/;

export type Place = {
  readonly name: string;
  readonly zone: string;
  /** The addresses of the zone's authoritative servers. If they are unknown, those of the resolvers. */
  readonly servers: readonly string[];
};

const resolverAt = (servers: readonly string[]): Resolver => {
  const resolver = new Resolver(QUERY);
  if (servers.length > 0) resolver.setServers(servers);
  return resolver;
};

/** A failed lookup counts as an empty one. That may lead to a wrong place, where the record then does not appear. */
const orNone = (lookup: Promise<string[]>): Promise<string[]> => lookup.catch(() => []);

const parentOf = (name: string): string => name.slice(name.indexOf(".") + 1);

const aliasOf = async (resolver: Resolver, name: string): Promise<string | undefined> =>
  (await orNone(resolver.resolveCname(name)))[0]?.toLowerCase();

const followAliases = async (resolver: Resolver, first: string): Promise<string> => {
  let name = first;
  for (let hops = 0; hops < MAX_ALIASES; hops++) {
    const target = await aliasOf(resolver, name);
    // The name becomes an argument of a program.
    if (target === undefined || !NAME.test(target)) break;
    // A wildcard CNAME of the site answers for all names that don't exist. It is no delegation, and the record will hide it.
    if (target === (await aliasOf(resolver, `${UNUSED_LABEL}.${parentOf(name)}`))) break;
    name = target;
  }
  return name;
};

const addressesOf = async (resolver: Resolver, hosts: readonly string[]): Promise<string[]> => {
  const lookups = hosts.slice(0, MAX_SERVERS).flatMap((host) => [resolver.resolve4(host), resolver.resolve6(host)]);
  return [...new Set((await Promise.all(lookups.map(orNone))).flat())].slice(0, MAX_SERVERS);
};

/** @param resolvers empty: those of this host */
export const placeOf = async (name: string, resolvers: readonly string[]): Promise<Place> => {
  const resolver = resolverAt(resolvers);
  for (let zone = name; zone.includes("."); zone = parentOf(zone)) {
    const hosts = await orNone(resolver.resolveNs(zone));
    // For an alias, a resolver returns the servers of its target.
    if (hosts.length === 0 || (await aliasOf(resolver, zone)) !== undefined) continue;
    const servers = await addressesOf(resolver, hosts);
    return { name, zone, servers: servers.length > 0 ? servers : resolver.getServers() };
  }
  return { name, zone: parentOf(name), servers: resolver.getServers() };
};

export const findPlace = async (host: string, resolvers: readonly string[]): Promise<Place> =>
  placeOf(await followAliases(resolverAt(resolvers), `_acme-challenge.${host.replace(/^\*\./, "")}`), resolvers);

/** The errors of a server that has answered. */
const ANSWERS = ["ENODATA", "ENOTFOUND"];

/** Sorts the servers by their answers. Those that can't be reached are in neither list. */
export const askServers = async (
  { name, servers }: Place,
  value: string,
): Promise<{ readonly having: readonly string[]; readonly lacking: readonly string[] }> => {
  const answers = await Promise.all(
    servers.map((server) =>
      resolverAt([server])
        .resolveTxt(name)
        .then(
          (records) => records.some((parts) => parts.join("") === value),
          ({ code }) => (ANSWERS.includes(code) ? false : undefined),
        ),
    ),
  );
  return {
    having: servers.filter((_, i) => answers[i] === true),
    lacking: servers.filter((_, i) => answers[i] === false),
  };
};
