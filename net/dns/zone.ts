// Resolves names on the networks of a container. Pure: the order of several addresses comes from `random`.
//
// Each name of network-names.ts is also found as `….<network>`, and `_<port>._<protocol>.<name>` has SRV records.
// Several services may have the same name. Those that net/model/name-precedence.ts ranks first answer together.
import type { Random } from "#base/random.ts";
import { nameKey } from "#base/text/same-name.ts";
import { contains } from "#net/model/cidr.ts";
import type { DnsBackend, DnsService } from "#net/model/dns.ts";
import { KIND, nameRank } from "#net/model/name-precedence.ts";
import { backendName, type Holder, type NetworkNames, some } from "./network-names.ts";
import { reversedAddress } from "./reverse.ts";

export const TTL_SECONDS = 5;

export type Zone = {
  /** The stack of the container that sends the queries; "" for none. */
  readonly stack: string;
  /** The container's networks, in the order of its attachments. */
  readonly networks: readonly ZoneNetwork[];
  /** Other names that only this container can use, in lower case, with the names that they stand for. */
  readonly links?: ReadonlyMap<string, string>;
  /** The service of the container, and its addresses on these networks. */
  readonly own?: { readonly service: string; readonly addresses: readonly Address[] };
  /**
   * The names of a standalone container, in lower case, with its addresses. Programs look them up as soon as they start, and the
   * networks only learn them when the managers know that the container runs.
   */
  readonly ownNames?: ReadonlyMap<string, Address>;
  /** A VPN client has no route to the networks' IPv6 addresses, and has their suffixes as search domains. */
  readonly isVpnClient?: true;
};

type Address = Pick<DnsBackend, "ipv4" | "ipv6">;

export type ZoneNetwork = {
  readonly name: string;
  /** Domains for names on this network, in lower case: the network's name, with and without the stack's prefix. */
  readonly suffixes: readonly string[];
  readonly internal: boolean;
  readonly subnets: readonly string[];
  readonly names: NetworkNames;
};

/** `name`: the owner of the record, unless it is the queried name. */
export type ZoneRecord =
  | { readonly type: "A" | "AAAA" | "PTR"; readonly name?: string; readonly data: string }
  | { readonly type: "SRV"; readonly name?: string; readonly port: number; readonly data: string };

export type Verdict =
  | { readonly kind: "records"; readonly answers: readonly ZoneRecord[]; readonly additionals: readonly ZoneRecord[] }
  /** The name exists here, but has no records of that type. */
  | { readonly kind: "nodata" }
  /** The name could only exist here, and does not. */
  | { readonly kind: "nxdomain" }
  /** The name does not exist here. It may be an external one. */
  | { readonly kind: "unknown" };

/** Resolves a name. `name` has no final dot, and its case does not matter. */
export const resolve = (zone: Zone, name: string, type: string, random: Random): Verdict => {
  if (zone.isVpnClient && type === "AAAA") {
    const verdict = resolve(zone, name, "A", random);
    return verdict.kind === "records" ? { kind: "nodata" } : verdict;
  }
  const key = nameKey(zone.links?.get(nameKey(name)) ?? name);
  if (key.endsWith(".arpa")) {
    const found = reverse(zone, key, type);
    if (found) return found;
  }
  const holders = holdersOf(zone, key);
  if (holders?.length) {
    const verdict = addresses(zone, holders, type, random);
    return verdict.kind === "nodata" ? elsewhere(zone, key, holders, type, random) : verdict;
  }
  const own = zone.ownNames?.get(key);
  if (own !== undefined) return records(addressRecords(own, type));
  const srv = /^_([^.]+)\._(tcp|udp|sctp)\.(.+)$/.exec(key);
  const offering = srv && holdersOf(zone, srv[3]!);
  if (offering) return services(offering, srv[1]!, srv[2]!, type, random);
  return { kind: holders || isOurForm(zone, key) ? "nxdomain" : "unknown" };
};

const addressRecords = ({ ipv4, ipv6 }: Address, type: string): ZoneRecord[] =>
  [{ type: "A", data: ipv4 } as const, { type: "AAAA", data: ipv6 } as const].filter(
    (record) => record.data !== "" && (type === record.type || type === "ANY"),
  );

type Found = { readonly holder: Holder; readonly network: ZoneNetwork };

/**
 * The services that answer for a name. Empty: it is derived from a name of ours, but unused. Undefined: it has nothing
 * to do with ours.
 */
const holdersOf = (zone: Zone, key: string): readonly Found[] | undefined => {
  let best = Number.POSITIVE_INFINITY;
  let found: Found[] | undefined;
  for (const [position, network] of zone.networks.entries()) {
    const candidates = [network.names.find(key, zone.stack)];
    for (const suffix of network.suffixes)
      if (key.length > suffix.length && key.endsWith(suffix) && key.at(-suffix.length - 1) === ".")
        candidates.push(network.names.find(key.slice(0, -suffix.length - 1), zone.stack));
    for (const [i, holders] of candidates.entries()) {
      if (!holders) continue;
      found ??= [];
      // A service that is called `web.back` precedes the service `web` on the network `back`.
      const order = i === 0 ? position : position + zone.networks.length;
      for (const holder of holders) {
        const rank = nameRank(zone.stack, holder.service, holder.kind, order);
        if (rank > best) continue;
        if (rank < best) found = [];
        best = rank;
        found.push({ holder, network });
      }
    }
  }
  return found;
};

/**
 * The same services on another network, for example if their first common one has only IPv6. A program that uses only IPv4
 * would otherwise not find them. A container there may have the name of a service, and must not answer for it.
 */
const elsewhere = (zone: Zone, key: string, found: readonly Found[], type: string, random: Random): Verdict => {
  const isFound = ({ holder: { service } }: Found): boolean =>
    found.some(
      ({ holder: { service: known } }) => known.name === service.name && known.isContainer === service.isContainer,
    );
  for (const network of zone.networks) {
    const holders = holdersOf({ ...zone, networks: [network] }, key) ?? [];
    const verdict = addresses(zone, holders.filter(isFound), type, random);
    if (verdict.kind !== "nodata") return verdict;
  }
  return { kind: "nodata" };
};

/**
 * Whether a name has the form of ours. External resolvers can't know it, and forwarding it would reveal details of the
 * cluster.
 */
const isOurForm = (zone: Zone, key: string): boolean => {
  const suffixes = zone.networks.flatMap((n) => n.suffixes);
  if (zone.isVpnClient && suffixes.some((s) => key.endsWith(`.${s}`))) return true;
  // No public top-level domain contains an underscore.
  if (suffixes.some((s) => s.includes("_") && key.endsWith(`.${s}`))) return true;
  const bare = suffixes.find((s) => key.endsWith(`.${s}`));
  const own = bare === undefined ? key : key.slice(0, -bare.length - 1);
  return /^tasks\.[^.]+$/.test(key) || /^tasks\.[^.]+$/.test(own);
};

const addresses = (zone: Zone, found: readonly Found[], type: string, random: Random): Verdict => {
  const answers: ZoneRecord[] = [];
  for (const [family, asked] of [
    ["A", "ipv4"],
    ["AAAA", "ipv6"],
  ] as const) {
    if (type !== family && type !== "ANY") continue;
    const data = new Set(found.flatMap((each) => ownAddress(zone, each, asked) ?? addressesOf(each.holder, asked)));
    for (const address of shuffled([...data], random)) answers.push({ type: family, data: address });
  }
  return records(answers);
};

/**
 * The container's own address, if it is the first one of its service and has not become healthy yet: its health check may
 * use the name of the service.
 */
const ownAddress = ({ own, networks }: Zone, { holder, network }: Found, family: "ipv4" | "ipv6") => {
  const { name, backends, isStarting } = holder.service;
  const hasOthers = isStarting ? holder.kind === KIND.DERIVED : backends.length > 0;
  if (own?.service !== name || hasOthers || holder.ignoresHealth) return undefined;
  return some(own.addresses[networks.indexOf(network)]?.[family] ?? "");
};

const addressesOf = ({ service, backends }: Holder, family: "ipv4" | "ipv6"): string[] =>
  backends ? backends.flatMap((b) => some(b[family])) : some(family === "ipv4" ? service.vip4 : service.vip6);

/** SRV records (RFC 2782): one for a virtual IP, else one for each backend, with equal priority and weight. */
const services = (found: readonly Found[], port: string, protocol: string, type: string, random: Random): Verdict => {
  const targets = new Map<string, { readonly port: number; readonly ipv4: string; readonly ipv6: string }>();
  for (const { holder, network } of found) {
    const { service } = holder;
    const offered = service.ports.find((p) => nameKey(p.name) === port && p.protocol === protocol);
    if (!offered) continue;
    const add = (label: string, { ipv4, ipv6 }: Address) => {
      const target = `${label}.${network.name}`;
      if (isDnsName(target)) targets.set(target, { port: offered.port, ipv4, ipv6 });
    };
    if (!holder.backends) add(service.name, { ipv4: service.vip4, ipv6: service.vip6 });
    for (const backend of holder.backends ?? []) add(targetName(network, service, backend), backend);
  }
  if (targets.size === 0) return { kind: "nxdomain" };
  if (type !== "SRV") return { kind: "nodata" };
  const order = shuffled([...targets], random);
  return {
    kind: "records",
    answers: order.map(([data, target]) => ({ type: "SRV", data, port: target.port })),
    additionals: order.flatMap(([name, { ipv4, ipv6 }]): ZoneRecord[] => [
      ...some(ipv4).map((data) => ({ type: "A", name, data }) as const),
      ...some(ipv6).map((data) => ({ type: "AAAA", name, data }) as const),
    ]),
  };
};

/** The target of a backend's SRV record. Unlike `backendName` it is always unique. */
const targetName = ({ names }: ZoneNetwork, service: DnsService, backend: DnsBackend): string => {
  const name = backendName(service, backend);
  // Another service may be called like the backend, as `php8.2` beside `php8`.
  const isTaken = names.find(nameKey(name))?.some((holder) => holder.service !== service);
  return (name === service.name || isTaken) && backend.taskId !== "" ? backend.taskId : name;
};

/** Reverse lookup. Addresses on the container's networks are never forwarded, even if they have no name. */
const reverse = (zone: Zone, key: string, type: string): Verdict | undefined => {
  const address = reversedAddress(key);
  if (address === undefined) return undefined;
  const names = zone.networks.flatMap(({ name, names: known }) => known.pointers(address).map((n) => `${n}.${name}`));
  const valid = [...new Set(names)].filter(isDnsName);
  if (valid.length > 0)
    return records(type === "PTR" || type === "ANY" ? valid.map((data) => ({ type: "PTR", data })) : []);
  const inside = zone.networks.some((n) => n.subnets.some((subnet) => contains(subnet, address)));
  return inside ? { kind: "nxdomain" } : undefined;
};

/** Whether a name can be encoded (RFC 1035 §2.3.4). Others can't be queried, but could otherwise appear in answers. */
export const isDnsName = (name: string): boolean =>
  name.length <= 253 && name.split(".").every((label) => /^[\x21-\x7e]{1,63}$/.test(label));

const records = (answers: readonly ZoneRecord[]): Verdict =>
  answers.length === 0 ? { kind: "nodata" } : { kind: "records", answers, additionals: [] };

const shuffled = <T>(list: readonly T[], random: Random): T[] => {
  const copy = [...list];
  for (let i = copy.length - 1; i > 0; i--) {
    const j = random.int(i + 1);
    [copy[i], copy[j]] = [copy[j]!, copy[i]!];
  }
  return copy;
};
