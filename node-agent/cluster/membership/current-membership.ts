// The node's state and its session with the leader. Only cluster-node.ts and its parts change them. They are created last,
// because they need most other parts of the agent, so these read the membership here.
import { TswarmError } from "#base/errors.ts";
import { createNodeStore, nodePaths } from "#node-agent/cluster/membership/node-store.ts";
import { nodeInfo } from "#node-agent/cluster/membership/state/commands.ts";
import type { Session } from "#node-agent/cluster/session/session.ts";
import { DispatcherDefinition } from "#proto/gen/dispatcher.ts";
import { createClient } from "#proto/rpc/client.ts";

export const createMembership = (folders: Parameters<typeof nodePaths>[0]) => {
  const store = createNodeStore(nodePaths(folders));
  let session: Session | undefined;
  const hasLeader = (): boolean => session?.leader() !== undefined;
  return {
    store,
    session: () => session,
    setSession(next: Session | undefined): void {
      session = next;
    },
    hasLeader,
    info: () => nodeInfo(store.state(), hasLeader()),
  };
};

export type Membership = ReturnType<typeof createMembership>;

/** A client for calls to the leader. Throws `unavailable` without a session. */
export const dispatcherOf = (membership: Pick<Membership, "session">) => {
  const leader = membership.session()?.channel();
  if (leader === undefined) throw new TswarmError("unavailable", "this node is not connected to a manager");
  return createClient(DispatcherDefinition, leader);
};
