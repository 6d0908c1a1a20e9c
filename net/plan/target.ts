// The target: the objects that should exist, by namespace. Drivers write into it. It has the same form as the observed
// state, so one comparison serves all drivers.

import type { Attachment } from "#net/model/host-networks.ts";
import {
  type AddressState,
  addressKey,
  type BackendsBySet,
  type EspPolicy,
  type EspPort,
  type EspState,
  espPolicyKey,
  espPortKey,
  espStateKey,
  type FdbState,
  fdbKey,
  type IndexedBackends,
  type NeighbourState,
  type NodeElements,
  neighbourKey,
  type PortFlags,
  type RouteState,
  type RuleState,
  routeKey,
  ruleKey,
  type Senders,
  type UpperState,
  type VxlanState,
} from "#net/model/host-state.ts";
import type { Policer, TokenBucket } from "#net/model/token-bucket.ts";
import type { TunnelFilters, WireGuardSettings } from "#net/model/wireguard.ts";

/** Everything about a backend set except its backends. */
export type BackendSetSpec = {
  /** Name of both the chain and the map. */
  readonly name: string;
  readonly family: 4 | 6;
  /** The port that connections are translated to. Absent: the destination port is kept. */
  readonly port?: { readonly protocol: "tcp" | "udp" | "sctp"; readonly target: number };
};

export type BackendSet = BackendSetSpec & {
  readonly backends: IndexedBackends;
  /** In a ruleset that containers share: chooses the only backend for one of them (nat/balanced-sets.ts). */
  readonly backendFor?: (attachments: readonly Attachment[]) => string | undefined;
};

export type TargetLink = {
  readonly name: string;
  readonly kind: "bridge" | "veth" | "vxlan" | "macvlan" | "ipvlan" | "vlan" | "ifb" | "wireguard";
  /** "": any MAC. */
  readonly mac: string;
  readonly mtuBytes: number;
  readonly master: string;
  readonly alias: string;
  readonly vxlan?: VxlanState;
  readonly wireguard?: WireGuardSettings;
  readonly upper?: UpperState;
  /** An existing foreign link of this kind is used as it is, and is left in place when the target no longer has it. */
  readonly shared?: boolean;
  /** For the outer end of a veth only: the namespace and name of the inner end. */
  readonly peer?: { readonly ns: string; readonly name: string };
  /** See `LinkState`. */
  readonly queue?: TokenBucket;
  readonly policer?: Policer;
  readonly redirect?: string;
  readonly isStamped?: true;
  readonly tunnelFilters?: TunnelFilters;
  /** See `Attachment`. */
  readonly isGuarded?: true;
} & Partial<PortFlags>;

/** `keyAndSalt` is secret. */
export type TargetEspState = EspState & { readonly keyAndSalt: Uint8Array };

export type TargetNamespace = {
  readonly links: Map<string, TargetLink>;
  readonly addresses: Map<string, AddressState>;
  /** Addresses that a container must not use any more. Other addresses of containers that are not ours stay. */
  readonly lostAddresses: Map<string, AddressState>;
  readonly routes: Map<string, RouteState>;
  readonly rules: Map<string, RuleState>;
  readonly neighbours: Map<string, NeighbourState>;
  readonly fdb: Map<string, FdbState>;
  /** The addresses that containers on bridges of this namespace may send from. Becomes part of the ruleset. */
  readonly senders: Set<string>;
  /** Values by name with slashes, as in "net/ipv4/conf/eth0/log_martians". */
  readonly sysctls: Map<string, string>;
  readonly espStates: Map<string, TargetEspState>;
  readonly espPolicies: Map<string, EspPolicy>;
  readonly espPorts: Map<string, EspPort>;
  /** undefined: the namespace has no tables of ours. */
  ruleset: Ruleset | undefined;
  /** Without it, a DNS filter that exists stays until the namespace is deleted. */
  hasDnsFilter?: true;
};

export type Ruleset = {
  /** Digest of everything except virtual IPs, backends, senders and nodes. */
  readonly digest: string;
  /** The ruleset in nft's syntax, without elements. */
  readonly text: string;
  readonly backendSets: readonly BackendSet[];
  /** The backends of `backendSets`, by name of the set. */
  readonly backends: BackendsBySet;
  readonly senders: Senders;
  readonly nodes: NodeElements;
  /** Whether it has a chain of the type nat. The namespace then needs the table of nat/udp-timeouts.ts too. */
  readonly translates: boolean;
  /** The same ruleset with other backends in its sets. */
  withBackends(backendSets: readonly BackendSet[]): Ruleset;
};

export type Target = Map<string, TargetNamespace>;

/** The namespace of that name in the target; it is added when it is missing. */
export const targetNamespace = (target: Target, ns: string): TargetNamespace => {
  let found = target.get(ns);
  if (found === undefined) {
    found = {
      links: new Map(),
      addresses: new Map(),
      lostAddresses: new Map(),
      routes: new Map(),
      rules: new Map(),
      neighbours: new Map(),
      fdb: new Map(),
      senders: new Set(),
      sysctls: new Map(),
      espStates: new Map(),
      espPolicies: new Map(),
      espPorts: new Map(),
      ruleset: undefined,
    };
    target.set(ns, found);
  }
  return found;
};

export const wantLink = (ns: TargetNamespace, link: TargetLink): void => void ns.links.set(link.name, link);

/** Adds an address ("10.0.0.2/24") to a link. "" is ignored: the network does not have that address family. */
export const wantAddress = (ns: TargetNamespace, link: string, address: string): void => {
  if (address !== "") ns.addresses.set(addressKey({ link, address }), { link, address });
};

export const wantRoute = (ns: TargetNamespace, route: RouteState): void => void ns.routes.set(routeKey(route), route);
export const wantRule = (ns: TargetNamespace, rule: RuleState): void => void ns.rules.set(ruleKey(rule), rule);
export const wantNeighbour = (ns: TargetNamespace, n: NeighbourState): void =>
  void ns.neighbours.set(neighbourKey(n), n);
export const wantEspState = (ns: TargetNamespace, s: TargetEspState): void => void ns.espStates.set(espStateKey(s), s);
export const wantEspPolicy = (ns: TargetNamespace, p: EspPolicy): void => void ns.espPolicies.set(espPolicyKey(p), p);
export const wantEspPort = (ns: TargetNamespace, p: EspPort): void => void ns.espPorts.set(espPortKey(p), p);
export const wantFdb = (ns: TargetNamespace, f: FdbState): void => void ns.fdb.set(fdbKey(f), f);
