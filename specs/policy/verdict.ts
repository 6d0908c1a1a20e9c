// The meaning of network policies: rules only allow, and a connection needs the consent of both ends.
import { canonicalAddress, contains } from "#net/model/cidr.ts";
import { isPrivate } from "#net/model/private-addresses.ts";
import { PolicyMode, type PolicyRule, type Workload } from "#proto/gen/policy.ts";
import { COMPOSE_SERVICE_LABEL } from "#proto/model/object-names.ts";
import { databaseAt } from "./database-ports.ts";
import { isMetadataService, namedAddresses } from "./metadata.ts";
import { matchesDnsName, type Peer, peerOf } from "./peer.ts";
import { hasPort, type ServerPort } from "./server-port.ts";
import { enforcesAllowFrom } from "./workload.ts";

/** One end of a connection. */
export type Party = (
  | { readonly kind: "workload"; readonly workload: Workload }
  | { readonly kind: "node" | "outside" }
) & {
  readonly address?: string;
  /** Only for a node: this end is its proxy. All peers that match the node match it too. */
  readonly isProxy?: boolean;
  /** The names under which the client has learned the address. They never lead to a workload. */
  readonly dnsNames?: readonly string[];
};

export const PROXY_PARTY: Party = { kind: "node", isProxy: true };

export type Direction = "allowFrom" | "allowTo";

export type Connection = ServerPort & {
  readonly from: Party;
  readonly to: Party;
  /** Whether a client outside reaches the server by a published port. */
  readonly isPublished?: boolean;
};

/** What is closed even without a policy, until a rule names the other end. */
export type Closure = "database" | "metadata";

/** What one policy says about a connection. Without a rule it does not consent. */
export type Consent = {
  readonly workload: Workload;
  readonly direction: Direction;
  readonly rule?: PolicyRule;
  /** Why it does not consent, whatever its mode. The workload may then have no policy at all. */
  readonly closure?: Closure;
};

export type Verdict = {
  /** "audited": only policies in mode audit don't consent, so the connection passes. */
  readonly outcome: "allowed" | "audited" | "denied";
  /** Of the ends that restrict this direction, the client first. */
  readonly consents: readonly Consent[];
};

/** The members of one stack, or of one project of Compose, also know each other by their short names. */
const hasName = (owner: Workload, { name, stack, labels }: Workload, wanted: string): boolean =>
  name === wanted ||
  (stack !== "" &&
    stack === owner.stack &&
    (name === `${stack}_${wanted}` || labels[COMPOSE_SERVICE_LABEL] === wanted));

/** Whether a peer in the policy of `owner` means this party. */
export const isPeer = (owner: Workload, peer: Peer, party: Party): boolean => {
  const workload = party.kind === "workload" ? party.workload : undefined;
  switch (peer.kind) {
    case "nodes":
      return party.kind === "node";
    case "proxy":
      return party.isProxy === true;
    case "outside":
      return party.kind === "outside";
    case "prefix":
      return party.address !== undefined && contains(peer.prefix, party.address);
    case "stack":
      return workload?.stack === peer.name;
    case "network":
      return workload?.networks.some((name) => name === peer.name || name === `${owner.stack}_${peer.name}`) ?? false;
    case "label":
      return workload?.labels[peer.key] === peer.value;
    case "name":
      if (workload !== undefined) return hasName(owner, workload, peer.name);
      return party.dnsNames?.some((name) => matchesDnsName(peer.name, name)) ?? false;
  }
};

const consentOf = (own: Party, direction: Direction, other: Party, connection: Connection): Consent[] => {
  if (own.kind !== "workload") return [];
  const { workload } = own;
  const rules = workload.policy?.[direction]?.rules;
  if (rules === undefined) return [];
  const rule = rules.find((one) => hasPort(one, connection) && isPeer(workload, peerOf(one.peer), other));
  return [{ workload, direction, ...(rule && { rule }) }];
};

/** A server that enforces `allow_from` admits no further client outside, so its own refusal says enough. */
const closedDatabase = (connection: Connection): Consent[] | undefined => {
  const { from, to, isPublished } = connection;
  if (!isPublished || from.kind !== "outside" || to.kind !== "workload" || !databaseAt(connection)) return undefined;
  const { workload } = to;
  const isNamed = consentOf(to, "allowFrom", from, connection)[0]?.rule !== undefined;
  if (isNamed || enforcesAllowFrom(workload.policy) || (from.address && isPrivate(from.address))) return undefined;
  return [{ workload, direction: "allowFrom", closure: "database" }];
};

const closedMetadata = (connection: Connection): Consent[] | undefined => {
  const { from, to } = connection;
  if (from.kind !== "workload" || to.kind === "workload" || !isMetadataService(to.address ?? "", connection))
    return undefined;
  const { workload } = from;
  if (namedAddresses(workload.policy).includes(canonicalAddress(to.address!))) return undefined;
  return [{ workload, direction: "allowTo", closure: "metadata" }];
};

/** Whether a refusal only reports the connection. */
export const isAudit = ({ workload, closure }: Consent): boolean =>
  closure === undefined && workload.policy?.mode === PolicyMode.POLICY_AUDIT;

export const verdictOf = (connection: Connection): Verdict => {
  const { from, to } = connection;
  const consents = [
    ...(closedMetadata(connection) ?? consentOf(from, "allowTo", to, connection)),
    ...(closedDatabase(connection) ?? consentOf(to, "allowFrom", from, connection)),
  ];
  const refusals = consents.filter(({ rule }) => rule === undefined);
  if (refusals.length === 0) return { outcome: "allowed", consents };
  return { outcome: refusals.every(isAudit) ? "audited" : "denied", consents };
};
