// Selects the managers that the agent connects to, in the order of preference. All addresses are "host:port" or
// "unix:PATH".
import {
  type Addresses,
  type Identity,
  listenAddressOf,
  type NodeState,
} from "#node-agent/cluster/membership/state/node-state.ts";

/** Where this host reaches its own manager. Many NAT gateways don't return packets to the host that sends them. */
const ownManager = (addresses: Addresses, isOnLoopback = false): string =>
  addresses.translated === undefined && !isOnLoopback ? addresses.advertise : listenAddressOf(addresses, isOnLoopback);

/**
 * Returns all known managers. Includes a running manager of this node even if the cluster does not list it: it follows
 * the log, so it knows the leader when all other addresses are outdated.
 */
export const knownManagers = ({ addresses, manager }: NodeState): readonly string[] => {
  if (!addresses) return [];
  const { advertise, managers } = addresses;
  return manager === "stopped" || managers.includes(advertise) ? managers : [...managers, advertise];
};

/**
 * Returns the managers for a new session.
 * @param leader the leader of the last session, which is tried first; empty if unknown
 */
export const sessionManagers = (state: NodeState, leader: string): readonly string[] => {
  const { addresses } = state;
  const known = knownManagers(state).map((address) =>
    addresses?.advertise === address ? ownManager(addresses, state.isOnLoopback) : address,
  );
  return known.includes(leader) ? [leader, ...known.filter((address) => address !== leader)] : known;
};

/** Not for counting managers, because one of them may then be listed twice. */
export const withFallback = ({ addresses }: NodeState, managers: readonly string[]): readonly string[] =>
  addresses?.fallback === undefined ? managers : [...managers, addresses.fallback];

/** Returns the other managers first. This node's own manager comes last, because it may be leaving the quorum. */
export const othersFirst = ({ addresses, isOnLoopback }: NodeState): readonly string[] => {
  if (!addresses) return [];
  const { advertise, managers } = addresses;
  const others = managers.filter((address) => address !== advertise);
  return managers.includes(advertise) ? [...others, ownManager(addresses, isOnLoopback)] : others;
};

/**
 * Returns the managers that can renew the node's certificate. If all managers were down for too long, their
 * certificates have expired and they refuse each other. Each manager has the CA's key, so it then renews the
 * certificate of its own node over the local socket.
 */
export const renewingManagers = (state: NodeState, now: number, ownSocket: string): readonly string[] => {
  const { identity } = state;
  const needsOwn = identity?.role === "manager" && identity.notAfter <= now;
  return needsOwn ? [`unix:${ownSocket}`, ...othersFirst(state)] : withFallback(state, othersFirst(state));
};

/** What a part of the agent needs to call all managers. */
export type ManagerAccess = { readonly identity: Identity; readonly managers: readonly string[] };

/** Undefined unless the node is a member of a cluster, and stays one. */
export const managerAccess = (state: NodeState): ManagerAccess | undefined => {
  const { identity, activity, removalReason } = state;
  if (!identity || activity === "leaving" || removalReason) return undefined;
  return { identity, managers: sessionManagers(state, "").toSorted() };
};
