// Shows the cluster's CA to operators and begins its rotation.

import { certificateDigest, readCa } from "#base/node/pki.ts";
import { createCa, crossSign } from "#base/node/x509-thread.ts";
import type { Random } from "#base/random.ts";
import { beginCaRotation, existingCluster, nodesToRenew } from "#control-plane/operations/index.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { CaNode, GetCaResponse, RootCertificate } from "#proto/gen/control.ts";
import type { Node } from "#proto/gen/types.ts";
import { newJoinToken } from "#proto/model/join-token.ts";
import { nodeName } from "#proto/model/object-names.ts";

const rootCertificate = (certificatePem: Buffer): RootCertificate => {
  const pem = certificatePem.toString();
  return { certificatePem, digest: certificateDigest(pem), ...readCa(pem) };
};

/** The current CA and, during a rotation, the new one with the nodes' progress. */
export const viewCa = (tx: ReadTx): GetCaResponse => {
  const { caCertificatePem, caRotation } = existingCluster(tx);
  const root = rootCertificate(caCertificatePem);
  if (caRotation === undefined) return { root, rotation: undefined };
  const waiting = new Set(nodesToRenew(tx));
  const viewNode = (node: Node): CaNode => ({
    nodeId: node.id,
    name: nodeName(node),
    status: node.status,
    renewed: !waiting.has(node),
  });
  const { certificatePem, startedAt } = caRotation;
  return {
    root,
    rotation: { root: rootCertificate(certificatePem), startedAt, nodes: [...tx.all("node")].map(viewNode) },
  };
};

/** Creates a new CA and begins the rotation to it. Rejects with `conflict` while another rotation is in progress. */
export const rotateCa = async (
  { state, write, context }: ReplicatedState,
  random: Random,
  requestId?: string,
): Promise<void> => {
  const { caCertificatePem, caKeyPem } = existingCluster(state);
  const { now } = context();
  const successor = await createCa(now);
  const old = { certificatePem: caCertificatePem.toString(), keyPem: caKeyPem.toString() };
  const crossCertificatePem = Buffer.from(await crossSign(old, successor, now));
  const digest = certificateDigest(successor.certificatePem);
  const rotation = {
    certificatePem: Buffer.from(successor.certificatePem),
    keyPem: Buffer.from(successor.keyPem),
    crossCertificatePem,
    name: readCa(successor.certificatePem).name,
    replaces: readCa(old.certificatePem).name,
  };
  await write(
    (tx, ctx) =>
      beginCaRotation(tx, ctx, {
        rotation,
        replaces: caCertificatePem,
        joinTokenWorker: newJoinToken(digest, random),
        joinTokenManager: newJoinToken(digest, random),
      }),
    { requestId },
  );
};
