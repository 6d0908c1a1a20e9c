import { hasUnknownVolumes, volumeKey, volumesBy } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { QuorumStatusResponse } from "#proto/gen/quorum.ts";
import type { VolumeRecord } from "#proto/gen/types.ts";
import { volumesOn } from "#proto/model/data.ts";

/** People delete the folders of removed services by hand. */
const isNeeded = (tx: ReadTx, { name, nodeId, owners }: VolumeRecord): boolean =>
  owners.some(({ service }) => tx.serviceByName(service) !== undefined) ||
  tx.tasksOfNode(nodeId).some((task) => volumesOn(task).includes(name));

/** The volumes that were lost, or that the managers may overlook. */
export const lostVolumes = (
  tx: ReadTx,
): Pick<QuorumStatusResponse, "volumeLosses" | "missingVolumes" | "nodesWithUnknownVolumes"> => ({
  volumeLosses: [...tx.all("loss")].filter(({ service }) => tx.serviceByName(service) !== undefined),
  missingVolumes: volumesBy(tx, volumeKey.missing).filter((volume) => isNeeded(tx, volume)),
  nodesWithUnknownVolumes: [...tx.all("node")].flatMap((node) => (hasUnknownVolumes(tx, node) ? node.id : [])),
});
