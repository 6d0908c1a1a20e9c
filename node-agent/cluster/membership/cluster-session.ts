// The node's current session with the leader. It is replaced when the node gets a new certificate or new managers.
import { hostOf } from "#node-agent/cluster/membership/advertise-address.ts";
import type { Membership } from "#node-agent/cluster/membership/current-membership.ts";
import { describeHost } from "#node-agent/cluster/membership/host-identity.ts";
import type { AddressSource } from "#node-agent/cluster/membership/kernel-addresses.ts";
import { sessionManagers, withFallback } from "#node-agent/cluster/membership/state/known-managers.ts";
import type { Addresses } from "#node-agent/cluster/membership/state/node-state.ts";
import { dialManager } from "#node-agent/cluster/session/dial-manager.ts";
import { createManagerCheck } from "#node-agent/cluster/session/manager-version.ts";
import type { SessionOptions } from "#node-agent/cluster/session/options.ts";
import type { Session, startSession } from "#node-agent/cluster/session/session.ts";
import { clientCredentials } from "#proto/rpc/security.ts";

/** Time for the leader to confirm that the node leaves. */
const LEAVE_TIMEOUT_MS = 5_000;

export type ClusterSession = {
  readonly current: () => Session | undefined;
  /** Opens a new session, and ends the current one. */
  open(): void;
  /** Reports to the leader that the node leaves the cluster, and ends the session. */
  leave(): Promise<void>;
  /** Ends the session. Afterwards `open` does nothing. */
  stop(): void;
};

export type ClusterSessionOptions = Omit<SessionOptions, "addr" | "managers" | "dial"> & {
  readonly membership: Membership;
  readonly startSession: typeof startSession;
  readonly linkAddresses: AddressSource["read"];
};

/** Reads the links only once, which takes long with many containers. Later, follow-address.ts reports a missing address. */
const withHost = (options: ClusterSessionOptions, addresses: Addresses): SessionOptions["description"] => {
  let linkMac: string | undefined;
  return async () => {
    const description = await options.description();
    if (linkMac !== undefined) return { ...description, linkMac };
    const host = describeHost(addresses, options.linkAddresses());
    linkMac = host.linkMac;
    return { ...description, ...host };
  };
};

export const createClusterSession = (options: ClusterSessionOptions): ClusterSession => {
  const { store, session, setSession } = options.membership;
  let sessionId: string | undefined;
  let isStopped = false;
  return {
    current: session,
    open() {
      const { identity, addresses } = store.state();
      if (isStopped || !identity || !addresses) return;
      const leader = session()?.leader() ?? "";
      session()?.stop();
      const next = options.startSession({
        ...options,
        addr: hostOf(addresses.advertise),
        description: withHost(options, addresses),
        managers: () => withFallback(store.state(), sessionManagers(store.state(), leader)),
        // Read the identity again, because the CA certificates may have changed.
        dial: (address, onConnected) =>
          dialManager(address, clientCredentials(store.state().identity ?? identity), onConnected),
        checkManager: createManagerCheck(),
        formerSessionId: () => sessionId,
        onAccepted(accepted) {
          sessionId = accepted.sessionId;
          options.onAccepted(accepted);
        },
        onRemoved(reason) {
          setSession(undefined);
          options.onRemoved(reason);
        },
      });
      setSession(next);
    },
    async leave() {
      await session()?.leave(LEAVE_TIMEOUT_MS);
      setSession(undefined);
    },
    stop() {
      isStopped = true;
      session()?.stop();
    },
  };
};
