// Closes the connections of nodes that were removed or demoted, or whose certificate became void. Calls are authorised
// only when they start, so watches, log streams and raft streams would otherwise continue. Nodes that still have rights
// connect again.
//
// Responses that are ready are still sent. For example, a user demotes the manager that tsctl is connected to: the
// response comes from the leader over a connection that this change closes.

import { isVoid } from "#control-plane/nodes/identity/present-peer.ts";
import type { State, StateEvent } from "#control-plane/state/types.ts";
import { isManager } from "#proto/model/node.ts";
import type { SecureListener } from "#proto/rpc/listener.ts";

const hasLostRights = (event: Extract<StateEvent, { table: "node" }>): boolean =>
  event.action === "remove" || (isManager(event.previous) && !isManager(event.object));

/** Watches the state for such changes. Returns a function that stops this. */
export const endStaleConnections = (state: State, listener: Pick<SecureListener, "drain">): (() => void) =>
  state.watch(({ events, restored }) => {
    // A restored snapshot contains no events, so check all connections against the new state.
    if (restored)
      listener.drain((peer) => {
        const node = state.get("node", peer.nodeId);
        return node === undefined || isVoid(state, peer) || (peer.role === "manager" && !isManager(node));
      });
    // A CA rotation may have started or ended.
    if (events.some((event) => event.table === "cluster")) listener.drain((peer) => isVoid(state, peer));
    for (const event of events)
      if (event.table === "node")
        listener.drain((peer) => hasLostRights(event) || isVoid(state, peer), event.object.id);
  });
