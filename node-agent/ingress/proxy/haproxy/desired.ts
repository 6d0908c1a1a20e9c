// What HAProxy should have, and which parts of it have changed. The work for a change depends only on its services and hosts.

import { sameData } from "#base/same-data.ts";
import { withPort } from "#base/text/host-port.ts";
import { canaryWeights } from "#net/model/balancing.ts";
import { isAddress } from "#net/model/cidr.ts";
import type { Route } from "#proto/gen/route.ts";
import type { RouteUser, ServedCertificate } from "#proto/gen/route_view.ts";
import { isOfCanary } from "#proto/model/canary.ts";
import { certificateIdOf, routeKey } from "#proto/model/route.ts";
import { backendsOf, type Features, type PoolProtocol, type Server } from "./config.ts";
import {
  challengeEntry,
  digest,
  type Entry,
  hexPrefixes,
  hostEntries,
  isValidChallenge,
  type PlacedRoute,
  poolKey,
  protocolOf,
  routeEntries,
  routeProblem,
  settingsEntries,
} from "./entries.ts";
import { plainHost } from "./request-lines.ts";
import { MAPS, type MapName } from "./syntax.ts";
import type { ProxiedService, ProxyChanges, ProxySettings } from "./types.ts";

export const perMap = <T>(create: () => T): Record<MapName, T> =>
  Object.fromEntries(MAPS.map((map) => [map, create()])) as Record<MapName, T>;

/** Values by key and owner. */
type Owned<T> = Map<string, Map<string, T>>;

const put = <T>(table: Owned<T>, key: string, owner: string, value: T | undefined): void => {
  const owners = table.get(key) ?? new Map<string, T>();
  assign(owners, owner, value);
  assign(table, key, owners.size === 0 ? undefined : owners);
};

const assign = <K, V>(map: Map<K, V>, key: K, value: V | undefined): void =>
  void (value === undefined ? map.delete(key) : map.set(key, value));

/** `servers` are by name. Those of a canary come last, so they get their weight when the others have theirs. */
export type Pool = {
  readonly serviceId: string;
  readonly port: number;
  readonly protocol: PoolProtocol;
  readonly servers: ReadonlyMap<string, Server>;
  /** It has no server, and its requests wait for one. */
  readonly isHeld?: boolean;
};

/** A server's name is the value of sticky cookies. It is the same on all nodes, and the task's random id hides the address. */
const poolFor = (serviceId: string, { backends, isHeld }: ProxiedService, route: Route): Pool => {
  const [port, protocol] = [route.port, protocolOf(route)];
  const valid = backends.filter((backend) => isAddress(backend.address));
  const { canary = [], former = [] } = Object.groupBy(valid, (task) => (isOfCanary(task) ? "canary" : "former"));
  const weights = canaryWeights(canary[0]?.canaryShare ?? 0, canary.length, former.length);
  const servers = new Map<string, Server>();
  for (const task of [...former, ...canary]) {
    const target = withPort(task.address, task.detours?.find((each) => each.port === port)?.listensOn ?? port);
    const weight = isOfCanary(task) ? weights.canary : weights.former;
    servers.set(digest(`${task.taskId} ${target}${protocol === "http" ? "" : ` ${protocol}`}`), {
      target,
      weight,
      task,
    });
  }
  const [name, tried] = servers.entries().find(([, { task }]) => isOfCanary(task)) ?? [];
  if (tried && protocol !== "tls") servers.set(digest(`preview ${name}`), { ...tried, weight: 0, isPreview: true });
  return { serviceId, port, protocol, servers, ...(isHeld && servers.size === 0 && { isHeld }) };
};

export class Desired {
  /** Whoever applies a change removes it from here. */
  readonly changed = { keys: perMap(() => new Set<string>()), pools: new Set<number>(), hosts: new Set<string>() };
  readonly pools = new Map<number, Pool>();
  /** All numbers of pools are below this. */
  poolCount: number;
  knowsCertificates = false;

  readonly #services = new Map<string, ProxiedService>();
  readonly #certificates = new Map<string, ServedCertificate>();
  readonly #userLists = new Map<string, readonly RouteUser[]>();
  /** The numbers of the pools with protocol tls. */
  readonly #passedThrough = new Set<number>();
  #settings: ProxySettings | undefined;
  readonly #numbers: Map<string, number>;
  readonly #free: number[];
  /** Keys of pools that may have lost their routes. */
  readonly #released: Set<string>;
  /** By route key and service. Two services have one route only for a moment, while it moves. */
  readonly #claims: Owned<PlacedRoute> = new Map();
  /** By host and route key. */
  readonly #served: Owned<PlacedRoute> = new Map();
  /** Hosts by certificate id and route key. */
  readonly #users: Owned<string> = new Map();
  /** By service and route key. */
  readonly #problems: Owned<string> = new Map();
  readonly #values = perMap((): Owned<string> => new Map());
  readonly #entries = new Map<string, readonly Entry[]>();

  /** @param numbers of the pools of a running process, by their keys */
  constructor(numbers: ReadonlyMap<string, number> = new Map()) {
    const used = new Set(numbers.values());
    this.#numbers = new Map(numbers);
    this.#released = new Set(numbers.keys());
    this.poolCount = Math.max(-1, ...used) + 1;
    this.#free = [...Array(this.poolCount).keys()].filter((pool) => !used.has(pool));
  }

  change({ settings, services, certificates }: ProxyChanges): void {
    if (settings) this.#setSettings(settings);
    const hosts = new Set<string>();
    for (const [id, service] of services ?? []) this.#setService(id, service, hosts);
    for (const host of hosts) {
      this.#setHost(host);
      this.changed.hosts.add(host);
    }
    for (const [id, certificate] of certificates ?? []) this.#setCertificate(id, certificate);
    this.knowsCertificates ||= certificates !== undefined;
    // Only now: a pool must not get the tasks of another service while routes still lead to it.
    for (const key of this.#released) {
      const pool = this.#numbers.get(key)!;
      if (this.pools.has(pool)) continue;
      this.#numbers.delete(key);
      this.#free.push(pool);
    }
    this.#released.clear();
  }

  features(): Features {
    return {
      hasTrusted: Boolean(this.#settings?.trusted.length),
      proxyProtocol: this.#settings?.proxyProtocol ?? false,
      passesThrough: this.#passedThrough.size > 0,
      userLists: Object.fromEntries([...this.#userLists].sort(([a], [b]) => (a < b ? -1 : 1))),
    };
  }

  valueAt(map: MapName, key: string): string | undefined {
    return this.#values[map].get(key)?.values().next().value;
  }

  /** The routes of a host that need its certificate. */
  httpsRoutes(host: string): Route[] {
    return this.#routesOf(host)
      .map(({ route }) => route)
      .filter((route) => certificateIdOf(route) !== "");
  }

  /** A host has one certificate, and one from a secret comes first. Undefined until it is known. */
  certificateOf(host: string): ServedCertificate | undefined {
    const ids = new Set(this.httpsRoutes(host).map(certificateIdOf));
    const sorted = [...ids].sort((a, b) => Number(a === host) - Number(b === host) || (a < b ? -1 : 1));
    return sorted.map((id) => this.#certificates.get(id)).find((certificate) => certificate?.pem);
  }

  /** The route that the rules choose. @param host as the client has written it */
  routeFor(host: string, path: string): PlacedRoute | undefined {
    let routes = this.#served.get(host);
    if (routes === undefined) {
      const name = plainHost(host);
      routes = this.#served.get(name) ?? this.#served.get(name.replace(/^[^.]+/, "*"));
    }
    let longest: PlacedRoute | undefined;
    for (const placed of routes?.values() ?? []) {
      const { length } = placed.route.path;
      const matches = path.startsWith(placed.route.path) && (path.length === length || path[length] === "/");
      if (matches && length >= (longest?.route.path.length ?? 0)) longest = placed;
    }
    return longest;
  }

  /** Route keys with their problems. */
  problems(): [string, string][] {
    return [...this.#problems.values()].flatMap((problems) => [...problems]);
  }

  #routesOf(host: string): PlacedRoute[] {
    return [...(this.#served.get(host)?.values() ?? [])];
  }

  #setSettings(settings: ProxySettings): void {
    const before = this.#settings?.unsampled;
    this.#settings = settings;
    this.#setEntries("settings", settingsEntries(settings));
    for (const [number, { serviceId }] of this.pools)
      if (before?.has(serviceId) !== settings.unsampled?.has(serviceId)) this.#setPoolEntries(number);
  }

  /** A certificate with challenges has its host as its id. */
  #setHost(host: string): void {
    const isChallenged = Boolean(this.#certificates.get(host)?.challenges.length);
    this.#setEntries(`host ${host}`, hostEntries(host, this.#routesOf(host), isChallenged));
  }

  #setService(id: string, service: ProxiedService | undefined, hosts: Set<string>): void {
    const before = this.#services.get(id);
    if (sameData(before, service)) return;
    assign(this.#services, id, service);
    const [oldRoutes, routes] = [before?.routes ?? [], service?.routes ?? []];
    const oldValid = oldRoutes.filter((route) => !routeProblem(route));
    const valid = routes.filter((route) => !routeProblem(route));
    const byPool = (all: readonly Route[]): Map<string, Route> =>
      new Map(all.filter(({ redirect }) => !redirect).map((route) => [poolKey(id, route), route]));
    for (const key of byPool(oldValid).keys()) this.#setPool(key, undefined);
    for (const [key, route] of byPool(valid)) this.#setPool(key, poolFor(id, service!, route));
    if (sameData(oldRoutes, routes)) return;

    this.#problems.delete(id);
    for (const route of routes) {
      const hasBadSource = route.allowFrom.some((prefix) => hexPrefixes(prefix).length === 0);
      const problem = routeProblem(route) ?? (hasBadSource ? "allow_from: an item is not a prefix" : undefined);
      if (problem) put(this.#problems, id, routeKey(route), `${problem}. Correct the route.`);
    }
    for (const route of oldValid) put(this.#claims, routeKey(route), id, undefined);
    for (const route of valid)
      put(this.#claims, routeKey(route), id, {
        route,
        serviceId: id,
        pool: route.redirect ? undefined : this.#numbers.get(poolKey(id, route)),
      });
    for (const route of [...oldValid, ...valid]) if (this.#serve(route.host, routeKey(route))) hosts.add(route.host);
  }

  #setPool(key: string, pool: Pool | undefined): void {
    const number = this.#numbers.get(key) ?? this.#free.shift() ?? this.poolCount++;
    this.#numbers.set(key, number);
    assign(this.pools, number, pool);
    this.#setPoolEntries(number);
    this.#passedThrough[pool?.protocol === "tls" ? "add" : "delete"](number);
    if (pool === undefined) this.#released.add(key);
    this.changed.pools.add(number);
  }

  #setPoolEntries(number: number): void {
    const [pool, backend] = [this.pools.get(number), backendsOf(number)[0]!];
    const [canary] = pool?.servers.entries().find(([, { isPreview }]) => isPreview) ?? [];
    const entries: Entry[] = canary ? [["canaries", backend, canary]] : [];
    if (pool && this.#settings?.unsampled?.has(pool.serviceId)) entries.push(["unsampled", backend, "1"]);
    if (pool?.isHeld) entries.push(["held", backendsOf(number, pool.protocol)[0]!, "1"]);
    this.#setEntries(`pool ${number}`, entries);
  }

  /** Returns whether the route has changed. */
  #serve(host: string, key: string): boolean {
    const before = this.#served.get(host)?.get(key);
    const placed = this.#claims.get(key)?.values().next().value;
    if (sameData(before, placed)) return false;
    if (before) put(this.#users, certificateIdOf(before.route), key, undefined);
    if (placed) put(this.#users, certificateIdOf(placed.route), key, host);
    put(this.#served, host, key, placed);
    this.#setEntries(`route ${key}`, placed ? routeEntries(placed) : []);
    return true;
  }

  #setCertificate(id: string, certificate: ServedCertificate | undefined): void {
    if (sameData(this.#certificates.get(id), certificate)) return;
    assign(this.#certificates, id, certificate);
    assign(this.#userLists, digest(id), certificate?.users?.users);
    const owner = `certificate ${id}`;
    const challenges = certificate?.challenges ?? [];
    this.#setEntries(owner, challenges.filter(isValidChallenge).map(challengeEntry));
    this.#setHost(id);
    const problem = "certificate: the authority has sent an invalid token. Check --acme-directory.";
    put(this.#problems, owner, id, challenges.every(isValidChallenge) ? undefined : problem);
    for (const host of this.#users.get(id)?.values() ?? []) this.changed.hosts.add(host);
  }

  #setEntries(owner: string, entries: readonly Entry[]): void {
    const before = this.#entries.get(owner) ?? [];
    for (const [map, key] of before) put(this.#values[map], key, owner, undefined);
    for (const [map, key, value] of entries) put(this.#values[map], key, owner, value);
    for (const [map, key] of [...before, ...entries]) this.changed.keys[map].add(key);
    assign(this.#entries, owner, entries.length === 0 ? undefined : entries);
  }
}
