// Rotation of the cluster's CA. One write begins a rotation and another ends it. In between, each node gets a
// certificate signed by the new CA and presents it when it opens its next session.

import { fieldError } from "#base/errors.ts";
import { someOf } from "#base/text/some-of.ts";
import { existingCluster, store } from "#control-plane/operations/references.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import type { CaRotation, Cluster, Node } from "#proto/gen/types.ts";
import { nodeName } from "#proto/model/object-names.ts";

export type BeginCaRotation = {
  readonly rotation: Omit<CaRotation, "startedAt">;
  /** Certificate of the CA that is replaced. Its key signed the cross certificate. */
  readonly replaces: Buffer;
  /** Both tokens contain the digest of the new CA. */
  readonly joinTokenWorker: string;
  readonly joinTokenManager: string;
};

/** Nodes that have not presented a certificate of the new CA yet. Empty if no rotation is in progress. */
export const nodesToRenew = (tx: Pick<ReadTx, "cluster" | "all">): Node[] => {
  const rotation = tx.cluster()?.caRotation;
  return rotation === undefined ? [] : [...tx.all("node")].filter((node) => node.issuer !== rotation.name);
};

/** The nodes' names as text for a message: "a, b and 3 more". */
export const listNodes = (nodes: readonly Node[]): string => someOf(nodes.map(nodeName));

/**
 * Begins a rotation: from this write on, the new CA signs all certificates. Join tokens are replaced too, because
 * whoever has the old CA's key may have read them. Throws `conflict` while another rotation is in progress.
 */
export const beginCaRotation = (tx: Tx, ctx: WriteContext, input: BeginCaRotation): Cluster => {
  const cluster = existingCluster(tx);
  if (cluster.caRotation !== undefined)
    throw fieldError(
      "conflict",
      "ca",
      `a rotation is already in progress and waits for ${listNodes(nodesToRenew(tx)) || "its last write"}`,
      "Start these nodes, or remove them with `tsctl node rm`. Then rotate again",
    );
  if (!cluster.caCertificatePem.equals(input.replaces))
    throw fieldError(
      "conflict",
      "ca",
      "another rotation has replaced it in the meantime",
      "Check the CA with `tsctl cluster ca`, and rotate again if you still need to",
    );
  const { rotation, joinTokenWorker, joinTokenManager } = input;
  const caRotation = { ...rotation, startedAt: ctx.now };
  return store(tx, "cluster", { ...cluster, joinTokenWorker, joinTokenManager, caRotation });
};

/** Ends the rotation if every node has presented a certificate of the new CA. Otherwise writes nothing. */
export const endCaRotation = (tx: Tx, _ctx: WriteContext): void => {
  const cluster = tx.cluster();
  if (cluster?.caRotation === undefined || nodesToRenew(tx).length > 0) return;
  const { certificatePem, keyPem, replaces } = cluster.caRotation;
  tx.put("cluster", {
    ...cluster,
    caCertificatePem: certificatePem,
    caKeyPem: keyPem,
    caRotation: undefined,
    replacedCas: [...cluster.replacedCas, replaces],
  });
};
