// Compiles the verdicts between a workload of this node and one class of addresses to rules of the kernel. Pure.
import { familyOf, hostPrefix } from "#net/model/cidr.ts";
import { workloadAddress } from "#net/model/workload-address.ts";
import type { Action, Direction, Rule } from "#net/policy/types.ts";
import { PolicyMode, type PolicyPorts, type PolicyRule, type Workload } from "#proto/gen/policy.ts";
import { isProxyPort, PROXY_PORTS } from "#proto/model/route.ts";
import { dnsIdentity, isDnsPeer } from "#specs/policy/peer.ts";
import { type Party, PROXY_PARTY } from "#specs/policy/verdict.ts";
import { matchingRules } from "./consent.ts";
import type { PeerClass } from "./identities.ts";
import { hasPort, type PortSet, piecesOf, portSet } from "./port-ranges.ts";

/** The tasks of one workload on one network of this node. `addresses`: theirs, as prefixes. */
export type Subject = {
  readonly workload: Workload;
  readonly addresses: readonly string[];
};

type Outcome = Pick<Rule, "action" | "isGrantable">;
/** One end denies everything except these ports. */
type Objection = { readonly except: PortSet; readonly isAudit: boolean };

const DIRECTIONS = ["in", "out"] as const;
const OWN_LIST = { in: "allowFrom", out: "allowTo" } as const;
const PEER_LIST = { in: "allowTo", out: "allowFrom" } as const;

const objectionsOf = ({ policy }: Workload, rules: readonly PolicyRule[] | undefined): Objection[] => {
  if (rules === undefined || rules.some(({ ports }) => ports.length === 0)) return [];
  return [{ except: portSet(rules.flatMap(({ ports }) => ports)), isAudit: policy?.mode === PolicyMode.POLICY_AUDIT }];
};

const objectionsAt = (objections: readonly Objection[], protocol: string, port: number): Objection[] =>
  objections.filter(({ except }) => !hasPort(except, protocol, port));

const actionOf = (objections: readonly Objection[], denial: Action): Action => {
  if (objections.length === 0) return "allow";
  return objections.every(({ isAudit }) => isAudit) ? "audit" : denial;
};

const isSame = (a: Outcome, b: Outcome): boolean => a.action === b.action && a.isGrantable === b.isGrantable;

const portsOf = ({ protocol, first, last }: PolicyPorts): Pick<Rule, "protocol" | "ports"> =>
  protocol === "icmp" ? { protocol } : { protocol, ports: { first, last } };

const ownObjections = (own: Workload, direction: Direction, party?: Party, prefix?: string): Objection[] =>
  objectionsOf(own, matchingRules(own, OWN_LIST[direction], party, prefix === undefined ? [] : [prefix]));

/** Replicas share their rules. If a CIDR of the peer has only some of them, the peer's own link denies the others. */
const peerObjections = ({ workload, addresses }: Subject, direction: Direction, peer: PeerClass): Objection[] => {
  if (peer.party?.kind !== "workload" || peer.isClientOnly) return [];
  const other = peer.party.workload;
  const used = addresses.filter((address) => familyOf(address) === peer.family);
  return objectionsOf(other, matchingRules(other, PEER_LIST[direction], { kind: "workload", workload }, used));
};

const objectionsToServer = (own: Workload, workload: Workload, { family }: PeerClass): Objection[] =>
  ownObjections(own, "out", { kind: "workload", workload }, family && hostPrefix(workloadAddress(workload.id, family)));

const outcomeOf = (objections: readonly Objection[], direction: Direction, { party }: PeerClass): Outcome => {
  if (party === undefined) return { action: objections.every(({ isAudit }) => isAudit) ? "allow" : "hold" };
  const action = actionOf(objections, direction === "in" && party.kind === "outside" ? "drop" : "refuse");
  const isGrantable = action !== "allow" && direction === "out" && party.kind !== "workload";
  return isGrantable ? { action, isGrantable } : { action };
};

const defaultRule = (own: Workload, direction: Direction): Rule => ({
  direction,
  action: actionOf(ownObjections(own, direction), "refuse"),
});

const rulesInDirection = (subject: Subject, direction: Direction, peer: PeerClass): Rule[] => {
  if (peer.isClientOnly && direction === "out") return [];
  const own = subject.workload;
  const objections = [
    ...ownObjections(own, direction, peer.party, peer.prefix),
    ...peerObjections(subject, direction, peer),
  ];
  const published = (direction === "out" && own.policy?.allowTo && peer.published) || [];
  const servers = Map.groupBy(published, ({ protocol, port }) => `${port}/${protocol}`);
  const workloads = new Set(published.map(({ workload }) => workload));
  const toServers = new Map(workloads.values().map((workload) => [workload, objectionsToServer(own, workload, peer)]));
  const toProxy =
    direction === "out" && peer.hasProxy ? ownObjections(own, "out", PROXY_PARTY, peer.prefix) : undefined;
  const outcomeAt = ({ protocol, first }: PolicyPorts): Outcome => {
    const server = servers.get(`${first}/${protocol}`)?.[0];
    const toPeer = toProxy && isProxyPort(protocol, first) ? toProxy : objections;
    if (server === undefined) return outcomeOf(objectionsAt(toPeer, protocol, first), direction, peer);
    const toServer = toServers.get(server.workload)!;
    return { action: actionOf(objectionsAt(toServer, protocol, server.target), "refuse") };
  };
  const key = { direction, peer: peer.identity };
  const general = { ...key, ...outcomeOf(objections, direction, peer) };
  const exceptions = piecesOf([
    ...objections.flatMap(({ except }) => [...except.values()].flat()),
    ...published.map(({ protocol, port }) => ({ protocol, first: port, last: port })),
    ...(toProxy ? PROXY_PORTS : []).map((port) => ({ protocol: "tcp", first: port, last: port })),
  ])
    .map((piece) => ({ ...key, ...portsOf(piece), ...outcomeAt(piece) }))
    .filter((rule) => !isSame(rule, general));
  return isSame(general, defaultRule(own, direction)) ? exceptions : [general, ...exceptions];
};

/** Only what differs from `generalRules`. */
export const rulesForPeer = (subject: Subject, peer: PeerClass): Rule[] =>
  DIRECTIONS.flatMap((direction) => rulesInDirection(subject, direction, peer));

const dnsRules = ({ peer, ports }: PolicyRule): Rule[] => {
  if (!isDnsPeer(peer)) return [];
  const rule = { direction: "out", peer: dnsIdentity(peer), action: "allow" } as const;
  return ports.length === 0 ? [rule] : ports.map((range) => ({ ...rule, ...portsOf(range) }));
};

/** The rules for peers that nothing names, and those that grants refer to. */
export const generalRules = (own: Workload): Rule[] => [
  ...DIRECTIONS.map((direction) => defaultRule(own, direction)),
  ...(own.policy?.allowTo?.rules ?? []).flatMap(dnsRules),
];
