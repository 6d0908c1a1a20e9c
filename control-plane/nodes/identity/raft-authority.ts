// Authorises raft messages. A message contains the sender's member id, on which its effect depends. This id must belong
// to the node in the sender's certificate.
import { fieldError } from "#base/errors.ts";
import { isVoid, presentPeer } from "#control-plane/nodes/identity/present-peer.ts";
import { checkManagerAddress } from "#control-plane/state/reports/node-report.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Peer as RaftPeer } from "#control-plane/store/log/raft/peers.ts";
import type { RaftAuthority } from "#control-plane/store/log/raft/raft-service.ts";
import { type Peer, peerOf } from "#proto/rpc/server.ts";

export type RaftAuthorityOptions = {
  readonly state: ReadTx;
  readonly clusterId: string;
  /** The members that this manager knows, itself included. */
  readonly members: () => readonly RaftPeer[];
  readonly isLeader: () => boolean;
  /** Names of the CAs that the leader told this manager's agent to trust. */
  readonly trustedCas: () => readonly string[];
};

const REMEDY = "Use the certificate of that manager";

/**
 * Whether an unknown member id may belong to a new member. If the leader died just after it had added a member, an
 * election may need the vote of that member before this manager knows it. So unknown ids are accepted, unless the state
 * shows that the node is a former manager.
 */
const mayBeNew = (state: ReadTx, { nodeId, certificate }: Peer): boolean => {
  const cluster = state.cluster();
  if (cluster === undefined || cluster.removedManagers.includes(nodeId)) return false;
  const node = state.get("node", nodeId);
  return node === undefined || certificate === undefined || certificate.issuedAt >= node.certificatesSince;
};

/**
 * Whether a node that this manager knows as another member may have left the quorum and joined it again. Then it has a
 * higher id, and a newer certificate than any that this manager has seen.
 */
const mayBeBack = (state: ReadTx, peer: Peer, former: RaftPeer, raftId: number): boolean =>
  raftId > former.raftId &&
  mayBeNew(state, peer) &&
  (peer.certificate?.issuedAt ?? 0) > (state.get("node", peer.nodeId)?.certificateShown ?? 0);

/** The checks for raft messages and join requests. Each of them throws `forbidden` to refuse a caller. */
export const raftAuthority = ({
  state,
  clusterId,
  members,
  isLeader,
  trustedCas,
}: RaftAuthorityOptions): RaftAuthority<Peer> => ({
  authenticate(call) {
    const peer = peerOf(call);
    if (peer?.role !== "manager" || peer.clusterId !== clusterId)
      throw fieldError(
        "forbidden",
        "certificate",
        "only managers of this cluster can send raft messages",
        "Join with a manager token",
      );
    return peer;
  },
  authorizeMember(peer, raftId) {
    const known = members();
    const member = known.find((m) => m.raftId === raftId);
    const former = known.findLast((m) => m.nodeId === peer.nodeId);
    if (member !== undefined) {
      if (member.nodeId === peer.nodeId && !isVoid(state, peer, trustedCas())) return undefined;
    } else if (former === undefined) {
      if (mayBeNew(state, peer)) return undefined;
    } else if (mayBeBack(state, peer, former, raftId)) return { ...former, raftId };
    throw fieldError("forbidden", "certificate", `${peer.nodeId} is not raft member ${raftId}`, REMEDY);
  },
  authorizeJoin(peer, nodeId, addr) {
    if (nodeId !== peer.nodeId)
      throw fieldError("forbidden", "node", `${peer.nodeId} may not join as ${nodeId}`, REMEDY);
    // Only the leader adds members, and only its state is certain to contain the node already.
    if (isLeader() && presentPeer(state, clusterId)(peer).role !== "manager")
      throw fieldError("forbidden", "node", `${nodeId} is a worker`, "Promote it first (tsctl node promote)");
    checkManagerAddress(nodeId, addr, members());
  },
});
