// The state of the node's membership, and its transitions. next-step.ts decides what the agent does in each state.
// These functions are pure: node-agent/cluster/membership does all I/O and stores the state on disk.
import type { Membership } from "#base/node/identity-files.ts";
import type { CertificateDetails, CertificateRole, Subject } from "#base/node/pki.ts";
import type { ManagerList } from "#proto/gen/dispatcher.ts";
import { NodeRole } from "#proto/gen/types.ts";

/** The node's key and certificate, and the contents of the certificate. */
export type Identity = Membership & CertificateDetails;

/** Where the host had the node's address when the agent last saw it. */
export type AddressPlace = {
  readonly link: string;
  /** Of the link. Empty if it has none. */
  readonly mac: string;
  /** The address with its prefix length. */
  readonly cidr: string;
  /** Addresses that the link has had beside it, such as floating ones. */
  readonly others: readonly string[];
};

/** Addresses are "host:port". */
export type Addresses = {
  /** Where the other nodes reach this one. */
  readonly advertise: string;
  /** Where a manager on this node listens. */
  readonly listen: string;
  /** The address of this host, without a port, if NAT translates it to the advertised one. Otherwise absent. */
  readonly translated?: string | undefined;
  readonly place?: AddressPlace | undefined;
  /** The user has replaced an address that this host lacks, and no leader has accepted a session since. */
  readonly isUnconfirmed?: true;
  /** The managers from the last instructions of the cluster. */
  readonly managers: readonly string[];
  /** Where this node has last reached the leader, if `managers` lacks that address. A manager's new public address may be wrong. */
  readonly fallback?: string;
  /**
   * The user's labels of this node. They can select interfaces of networks, which are set up before a manager is
   * reached.
   */
  readonly labels?: Readonly<Record<string, string>>;
};

/** The desired state of this node's membership. */
export type Instructions = {
  readonly role: CertificateRole;
  /** ms. Older certificates are void, because the role has changed since. */
  readonly certificatesSince: number;
};

/** This node's manager as a member of the quorum. */
export type ManagerState =
  | "stopped"
  /** It is running, but has not been a member since its log was created. */
  | "joining"
  | "member"
  /** The other managers have removed it, so its log is useless. */
  | "removed";

/** Changes of the membership. There is one at a time. */
export type Activity = "joining" | "leaving" | "recovering" | "unlocking" | "changing role" | "changing address";

export type NodeState = {
  /** Undefined if the node is not in a cluster, and while its keys are locked. */
  readonly identity: Identity | undefined;
  /** Identifies the node while its keys are locked. Its containers run, but it can't authenticate. */
  readonly lockedAs: Subject | undefined;
  /** Encrypts the private keys on disk. Empty on workers and without autolock. */
  readonly unlockKey: string;
  /** Undefined if the node is not in a cluster. */
  readonly addresses: Addresses | undefined;
  /** Undefined until a leader has sent them to this process. */
  readonly instructions: Instructions | undefined;
  readonly manager: ManagerState;
  /** The host has lost the address of the only manager, which therefore listens on the loopback interface. */
  readonly isOnLoopback?: boolean;
  /** Why the manager is not running. Otherwise empty. */
  readonly managerProblem: string;
  /** The node has asked whether its manager is still in the quorum, and has received no instructions since then. */
  readonly isQuorumChecked: boolean;
  readonly activity: Activity | undefined;
  /** Why the cluster has removed this node. Otherwise empty. */
  readonly removalReason: string;
  /** False when a removed node has deleted its tasks. */
  readonly hasTasks: boolean;
};

export const nonMemberState: NodeState = {
  identity: undefined,
  lockedAs: undefined,
  unlockKey: "",
  addresses: undefined,
  instructions: undefined,
  manager: "stopped",
  managerProblem: "",
  isQuorumChecked: false,
  activity: undefined,
  removalReason: "",
  hasTasks: true,
};

export const subjectOf = ({ identity, lockedAs }: NodeState): Subject | undefined => identity ?? lockedAs;

/** Where a manager on this node listens now. */
export const listenAddressOf = ({ listen }: Addresses, isOnLoopback = false): string =>
  isOnLoopback ? listen.replace(/^.*:/, "127.0.0.1:") : listen;

/** Whether the cluster lists this node as a manager. Then it may need the node's vote. */
export const isListed = ({ addresses }: NodeState): boolean =>
  addresses?.managers.includes(addresses.advertise) ?? false;

/** Whether this node was demoted and removed from the quorum. */
export const isReleased = (state: NodeState): boolean => state.instructions?.role === "worker" && !isListed(state);

/** Applies the managers and instructions that the leader at `sender` has sent. Empty fields of `list` change nothing. */
export const withInstructions = (state: NodeState, list: ManagerList, sender?: string): NodeState => {
  const { identity, addresses } = state;
  if (!identity || !addresses) return state;
  const caPem = list.caCertificatesPem.toString() || identity.caPem;
  const managers = list.managers.map(({ addr }) => addr);
  const role = list.node?.role === NodeRole.MANAGER ? "manager" : "worker";
  const labels = list.node ? list.node.annotations?.labels : addresses.labels;
  const { isUnconfirmed: _, fallback: _former, ...confirmed } = addresses;
  const keepsSender = list.node?.tunnel && role === "worker" && sender !== undefined && !managers.includes(sender);
  return {
    ...state,
    identity: caPem === identity.caPem ? identity : { ...identity, caPem },
    addresses: {
      ...confirmed,
      managers: managers.length > 0 ? managers : addresses.managers,
      ...(keepsSender && { fallback: sender }),
      labels: labels ?? {},
    },
    instructions: list.node && { role, certificatesSince: list.certificatesSince },
    isQuorumChecked: false,
  };
};

/**
 * Applies a new certificate. A manager's log stays encrypted with the former private key until the manager has loaded
 * the new one. So the former key is kept. With autolock, the log is encrypted with the unlock key instead.
 */
export const withCertificate = (state: NodeState, next: Identity): NodeState => {
  const { identity: former, unlockKey } = state;
  const staysManager = former?.role === "manager" && next.role === "manager";
  if (!staysManager) return { ...state, identity: next, unlockKey: "" };
  if (unlockKey !== "") return { ...state, identity: next };
  return { ...state, identity: { ...next, formerKeyPems: [former.keyPem, ...(former.formerKeyPems ?? [])] } };
};

/**
 * Drops the former keys: the manager has encrypted its log with `unlockKey`, or with the current private key if that is
 * empty.
 */
export const withUnlockKey = (state: NodeState, unlockKey: string): NodeState => {
  if (!state.identity) return state;
  const { formerKeyPems: _, ...identity } = state.identity;
  return { ...state, identity, unlockKey };
};
