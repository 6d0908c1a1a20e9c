import { hasUnknownVolumes, volumeKey, volumesBy } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { QuorumStatusResponse } from "#proto/gen/quorum.ts";

/** The volumes that were lost, or that the managers may overlook. */
export const lostVolumes = (
  tx: ReadTx,
): Pick<QuorumStatusResponse, "volumeLosses" | "missingVolumes" | "nodesWithUnknownVolumes"> => ({
  volumeLosses: [...tx.all("loss")].filter(({ service }) => tx.serviceByName(service) !== undefined),
  missingVolumes: volumesBy(tx, volumeKey.missing),
  nodesWithUnknownVolumes: [...tx.all("node")].flatMap((node) => (hasUnknownVolumes(tx, node) ? node.id : [])),
});
