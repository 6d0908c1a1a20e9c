// Authentication: determines the current identity and role of a caller with a certificate. A certificate is valid for
// months and contains the node's role at the time of issue, while the state contains the current one. Both must agree.
// Every service that other hosts can reach uses these checks.

import { fieldError, type TswarmError } from "#base/errors.ts";
import { isSuperseded } from "#control-plane/nodes/identity/issuing-ca.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { isManager } from "#proto/model/node.ts";
import type { Peer } from "#proto/rpc/server.ts";

const JOIN = "Join it with a token (tsctl cluster join-token)";

const notANode = (nodeId: string): TswarmError =>
  fieldError("removed", "node", `${nodeId} is not a node of this cluster: it was removed or never joined`, JOIN);

/**
 * Whether the certificate is void, because the node's role changed after it was issued (`certificates_since`), or
 * because the CA was replaced and the node already uses a certificate of the new one.
 *
 * After a change of its role, a node needs its former certificate to request a new one. So the newest certificate that
 * it has presented stays valid until then. Older ones are void immediately.
 *
 * `trustedCas`: names of the CAs that the leader told this manager's agent to trust. The state may be behind and not
 * contain them.
 */
export const isVoid = (state: ReadTx, { nodeId, certificate }: Peer, trustedCas: readonly string[] = []): boolean => {
  const node = state.get("node", nodeId);
  if (node === undefined || certificate === undefined) return false;
  const isNeeded = node.certificateDue && certificate.issuedAt >= node.certificateShown;
  if (certificate.issuedAt < node.certificatesSince && !isNeeded) return true;
  const cluster = state.cluster();
  return cluster !== undefined && isSuperseded(cluster, node, certificate.issuer, trustedCas);
};

/**
 * A manager whose certificate is older than its role is treated as a worker. This suffices to request a new
 * certificate.
 */
const presentRole = (state: ReadTx, { nodeId, role, certificate }: Peer): Peer["role"] => {
  const node = state.get("node", nodeId)!;
  const isOlder = certificate !== undefined && certificate.issuedAt < node.certificatesSince;
  return role === "manager" && isManager(node) && !isOlder ? "manager" : "worker";
};

/**
 * Authenticates a caller that renews its certificate. An expired certificate is accepted if it is the newest one that
 * the node has presented: the host may have been off for months. Older expired ones are refused, because somebody may
 * have found them. Throws as `presentPeer` does.
 */
export const renewingPeer =
  (state: ReadTx, clusterId: string) =>
  (peer: Peer): Peer => {
    if (peer.clusterId !== clusterId)
      throw fieldError("forbidden", "certificate", `${peer.nodeId} belongs to another cluster`, JOIN);
    if (state.cluster() === undefined)
      throw fieldError(
        "unavailable",
        "manager",
        "it is starting and has not loaded the nodes yet",
        "Try again in a moment",
      );
    const node = state.get("node", peer.nodeId);
    if (node === undefined) throw notANode(peer.nodeId);
    const { isExpired = false, issuedAt = 0 } = peer.certificate ?? {};
    if (isVoid(state, peer) || (isExpired && issuedAt < node.certificateShown))
      throw fieldError(
        "forbidden",
        "certificate",
        `it was replaced by a newer certificate of ${peer.nodeId}`,
        "If the node itself reports this, remove it (tsctl node rm --force) and join it again",
      );
    return { ...peer, role: presentRole(state, peer) };
  };

/**
 * Returns a function that authenticates callers and returns them with their current role. It throws `removed` for
 * unknown nodes, `forbidden` for certificates that are void or belong to another cluster, `unauthenticated` for expired
 * ones, and `unavailable` while this manager has no state yet.
 */
export const presentPeer = (state: ReadTx, clusterId: string): ((peer: Peer) => Peer) => {
  const identify = renewingPeer(state, clusterId);
  return (peer) => {
    const present = identify(peer);
    if (!peer.certificate?.isExpired) return present;
    throw fieldError(
      "unauthenticated",
      "certificate",
      `the certificate of ${peer.nodeId} has expired`,
      "Wait until the node's agent has renewed it",
    );
  };
};
