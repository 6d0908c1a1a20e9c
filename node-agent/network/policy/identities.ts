// Divides all addresses, as the containers of one network see them, into classes that no policy tells apart. Pure.
import { type Family, familyOf, hostPrefix } from "#net/model/cidr.ts";
import { WORKLOAD_RANGES } from "#net/model/workload-address.ts";
import type { Identity } from "#net/policy/types.ts";
import type { Workload } from "#proto/gen/policy.ts";
import { type Party, PROXY_PARTY } from "#specs/policy/verdict.ts";
import { hasPrefixes } from "./consent.ts";
import { type PrefixFinder, prefixFinder } from "./prefixes.ts";

export type PublishedServer = {
  readonly protocol: string;
  readonly port: number;
  readonly target: number;
  readonly workload: Workload;
};

export type PeerClass = {
  readonly identity: Identity;
  /** Absent: containers that this node does not know yet. */
  readonly party?: Party;
  /** The longest CIDR of local policies around the addresses. */
  readonly prefix?: string;
  /** Only for nodes with published ports, and workloads whose own policy has CIDRs. */
  readonly family?: Family;
  /** A workload address. Nothing connects to it, and the link of the client has judged its `allow_to`. */
  readonly isClientOnly?: boolean;
  /** Only for nodes. */
  readonly published?: readonly PublishedServer[];
  /** Only for nodes: their ports 80 and 443 lead to the proxy. */
  readonly hasProxy?: boolean;
};

/** Pairs of a prefix and its class. */
export type Classes = readonly (readonly [string, PeerClass])[];

/** What does not change with the tasks of a network. */
export type Surroundings = {
  /** The prefixes in which only containers, proxies and `gateways` have addresses. */
  readonly subnets: readonly string[];
  readonly gateways: readonly string[];
  /** The addresses of proxies, which only the ingress network has. */
  readonly proxies?: readonly string[];
  /** Also the workload addresses, from which nodes send for their containers. */
  readonly nodes: Classes;
  /** Those in the policies of this node's workloads on the network. */
  readonly cidrs: readonly string[];
};

export const NODE: PeerClass = { identity: "node", party: { kind: "node" } };
const PROXY: PeerClass = { identity: "proxy", party: PROXY_PARTY };
const OUTSIDE: PeerClass = { identity: "outside", party: { kind: "outside" } };
const UNKNOWN: PeerClass = { identity: "unknown" };

const within = (peer: PeerClass, [prefix]: readonly string[]): PeerClass =>
  prefix === undefined ? peer : { ...peer, prefix, identity: `${peer.identity} in ${prefix}` };

/** The classes of everything but tasks. */
export const fixedClasses = (
  { subnets, gateways, proxies = [], nodes, cidrs }: Surroundings,
  cidrsAround: PrefixFinder,
): Classes => {
  const subnetsAround = prefixFinder(subnets);
  const ofNodes = new Map(nodes);
  const owners = new Map<string, PeerClass>([
    ["0.0.0.0/0", OUTSIDE],
    ["::/0", OUTSIDE],
    ...nodes.filter(([prefix]) => subnetsAround(prefix).length === 0),
    ...subnets.map((subnet) => [subnet, UNKNOWN] as const),
    ...gateways.map((gateway) => [gateway, ofNodes.get(gateway) ?? NODE] as const),
    ...proxies.map((proxy) => [proxy, PROXY] as const),
  ]);
  const ownersAround = prefixFinder(owners.keys());
  return [...owners.keys(), ...cidrs].map((prefix) => [
    prefix,
    within(owners.get(ownersAround(prefix)[0]!)!, cidrsAround(prefix)),
  ]);
};

export const classOfTask = (workload: Workload, address: string, cidrsAround: PrefixFinder): PeerClass => {
  const peer = { identity: `workload ${workload.id}`, party: { kind: "workload", workload } } as const;
  if (!hasPrefixes(workload)) return within(peer, cidrsAround(address));
  const family = familyOf(address);
  return within({ ...peer, family, identity: `${peer.identity} IPv${family}` }, cidrsAround(address));
};

export const clientClasses = (byAddress: ReadonlyMap<string, Workload>): Classes => {
  if (byAddress.size === 0) return [];
  const unknown = { identity: "unknown client", isClientOnly: true };
  const classOf = (workload: Workload): PeerClass => ({
    identity: `client ${workload.id}`,
    party: { kind: "workload", workload },
    isClientOnly: true,
  });
  return [
    ...Object.values(WORKLOAD_RANGES).map((range) => [range, unknown] as const),
    ...byAddress.entries().map(([address, workload]) => [hostPrefix(address), classOf(workload)] as const),
  ];
};
