// The common part of init, join and restore. They make this node a member of a cluster, and undo everything if they
// fail.

import { withPort } from "#base/text/host-port.ts";
import { advertiseAddress, listenAddress } from "#node-agent/cluster/membership/advertise-address.ts";
import { type NodeParts, startMember } from "#node-agent/cluster/membership/node-parts.ts";
import { runExclusively } from "#node-agent/cluster/membership/node-store.ts";
import type { Addresses } from "#node-agent/cluster/membership/state/node-state.ts";

/** Runs `work`, which must resolve when the node is a member and its manager, if it has one, accepts requests. */
export const enterCluster = async <T>(parts: NodeParts, work: () => Promise<T>): Promise<T> => {
  const { store, manager } = parts;
  const result = await runExclusively(store, "joining", async () => {
    // An interrupted init, join or leave may have left files here, even the log of another cluster.
    store.clear();
    try {
      return await work();
    } catch (error) {
      await manager.stop();
      store.clear();
      throw error;
    }
  });
  startMember(parts);
  return result;
};

export type ChosenAddresses = Pick<Addresses, "advertise" | "listen" | "translated">;

/** Returns the addresses that the user has chosen, or else those of this host. Throws `invalid`. */
export const chooseAddresses = (
  { hostAddresses }: Pick<NodeParts, "hostAddresses">,
  given: { readonly advertiseAddr: string; readonly listenAddr: string },
): ChosenAddresses => {
  const own = hostAddresses();
  const { host, port, ...nat } = advertiseAddress(given.advertiseAddr, own, given.listenAddr);
  return { ...nat, advertise: withPort(host, port), listen: listenAddress(given.listenAddr, { host, port }, own) };
};
