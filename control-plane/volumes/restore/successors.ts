// The volume that takes the place of a lost one is saved too. Its snapshots must not pass for the latest ones of the lost data.
import { fieldError } from "#base/errors.ts";
import { lossesOf } from "#control-plane/operations/volumes/volume-losses.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type Copy, currentCopies, tasksWith } from "#control-plane/volumes/copies.ts";
import type { BackupSnapshot, VolumeOwner } from "#proto/gen/types.ts";
import { seriesOf } from "#proto/model/backup.ts";

/** Whether it is of a successor that this state does not have: it is from before the loss, or the data was restored since. */
export const isOfOtherSuccessor = (tx: ReadTx, { followsLoss, volume, createdAt }: BackupSnapshot): boolean =>
  followsLoss === true && !currentCopies(tx, [volume]).some(({ record }) => record.createdAt === createdAt);

/** The owners of a snapshot that have lost its volume together. Each of them may have got a successor of its own. */
export const bereftOwners = (tx: ReadTx, { volume, series, owners }: BackupSnapshot): VolumeOwner[] => {
  const loss = tx.get("loss", series);
  if (loss === undefined) return [];
  return owners.filter((owner) => tx.get("loss", seriesOf(volume, [owner], ""))?.node === loss.node);
};

/** The node of a loss that no removal of a node has caused. */
export const UNKNOWN_NODE = "a lost node";

/** All replicas that have lost the snapshot's volume with its node, including those that are not among its owners. */
export const bereftReplicas = (tx: ReadTx, snapshot: BackupSnapshot): VolumeOwner[] => {
  const { volume, series, owners, followsLoss } = snapshot;
  const losses = lossesOf(tx, { volume, owners: [] });
  const first = owners.length > 0 ? tx.get("loss", series) : losses.find(({ node }) => node === snapshot.node);
  if (first === undefined || first.node === UNKNOWN_NODE || followsLoss) return bereftOwners(tx, snapshot);
  const together = losses.filter(({ node, at, slot }) => node === first.node && at === first.at && slot > 0);
  return [...bereftOwners(tx, snapshot), ...together.map(({ service, slot }) => ({ volume, service, slot }))];
};

/** Whether these replicas have got the copy in place of their lost one. One without owners counts if nothing else uses it. */
export const isSuccessorFor = (
  tx: ReadTx,
  bereft: readonly VolumeOwner[],
  { volume, owners: [first], node }: Copy,
): boolean => {
  const isBereft = (service: string, slot: number): boolean =>
    bereft.some((replica) => replica.service === service && replica.slot === slot);
  if (first !== undefined) return isBereft(first.service, first.slot);
  const users = tasksWith(tx, volume, node.id);
  return users.length > 0 && users.every(({ serviceName, slot }) => isBereft(serviceName, slot));
};

/**
 * Throws `conflict` if the user may mean the lost data instead of `latest`.
 * @param all the oldest comes first
 */
export const refuseSuccessor = (tx: ReadTx, latest: BackupSnapshot, all: readonly BackupSnapshot[]): void => {
  if (!latest.followsLoss) return;
  const isAccepted = lossesOf(tx, latest).length === 0 && !isOfOtherSuccessor(tx, latest);
  const lost = all.findLast(
    ({ series, clusterId, at, followsLoss }) =>
      series === latest.series && clusterId === latest.clusterId && at <= latest.at && !followsLoss,
  );
  if (isAccepted || lost === undefined) return;
  throw fieldError(
    "conflict",
    "snapshot",
    `the latest one, ${latest.id}, was made after ${latest.volume} had lost its data`,
    `Give its id, or restore the lost data: tsctl volume restore --snapshot ${lost.id} ${latest.volume}`,
  );
};
