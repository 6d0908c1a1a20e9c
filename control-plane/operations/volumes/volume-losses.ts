// A loss of data stays on record until a restore, or until a user accepts it.

import { volumeKey, volumesBy } from "#control-plane/state/node-volumes.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import type { Service, ServiceSpec, VolumeLoss, VolumeOwner, VolumeRecord, VolumeRestore } from "#proto/gen/types.ts";
import { seriesOf } from "#proto/model/backup.ts";
import { volumesOfService } from "#proto/model/data.ts";
import { copiesOf, lossRemedy, lossText, withoutLoss } from "#proto/model/lost-data.ts";
import { nodeName, objectName, specName } from "#proto/model/object-names.ts";
import { mayBeVolume } from "./stack-volumes.ts";

type Owned = { readonly volume: string; readonly owners: readonly VolumeOwner[] };

/** If the successor of a lost volume is lost too, the first loss stays. */
export const recordLoss = (tx: Tx, loss: Omit<VolumeLoss, "id" | "meta">): void => {
  const id = seriesOf(loss.volume, [loss], "");
  const first = tx.get("loss", id);
  if (first === undefined) tx.put("loss", { ...loss, id, meta: undefined });
  else if (loss.holdsTasks && !first.holdsTasks) tx.put("loss", { ...first, holdsTasks: true });
};

/** Records what the service's `lostData` says. @param snapshots by volume, the last ones of the lost data */
export const recordLosses = (tx: Tx, service: Service, snapshots?: ReadonlyMap<string, string>): void => {
  for (const { volume, slot } of copiesOf(service.lostData)) {
    const { node, at } = service.lostData!;
    recordLoss(tx, { volume, slot, node, at, service: objectName(service), snapshot: snapshots?.get(volume) ?? "" });
  }
};

/** The losses in whose place this volume stands. Other replicas of the service have lost nothing. */
export const lossesOf = (tx: Pick<ReadTx, "all">, { volume, owners }: Owned): VolumeLoss[] =>
  [...tx.all("loss")].filter((loss) => {
    const slots = owners.flatMap(({ service, slot }) => (service === loss.service ? slot : []));
    return loss.volume === volume && (loss.slot === 0 || slots.length === 0 || slots.includes(loss.slot));
  });

/** The recovery of a cluster may only bring back the successor. */
export const endLosses = (tx: Tx, restore: VolumeRestore): void => {
  for (const { id, snapshot } of lossesOf(tx, restore))
    if (!restore.isRecovery || snapshot === restore.snapshot) tx.delete("loss", id);
};

const dropLosses = (tx: Tx, losses: readonly VolumeLoss[]): void => {
  for (const loss of losses) {
    tx.delete("loss", loss.id);
    const service = tx.serviceByName(loss.service);
    if (service?.lostData) tx.put("service", { ...service, lostData: withoutLoss(service.lostData, loss) });
  }
};

/** Ends the losses of all replicas. Returns whether there was one. */
export const acceptLosses = (tx: Tx, volume: string): boolean => {
  const losses = lossesOf(tx, { volume, owners: [] });
  dropLosses(tx, losses);
  return losses.length > 0;
};

/** The host of a removed node may join again. An earlier time of use means the original of a move, or a disk from a backup. */
export const endLossByReturn = (tx: Tx, { name, createdAt, usedAt, isMissing }: VolumeRecord): void => {
  if (tx.count("loss") === 0 || createdAt === 0 || isMissing) return;
  const isBack = (loss: VolumeLoss): boolean => loss.createdAt === createdAt && usedAt >= loss.usedAt!;
  dropLosses(tx, lossesOf(tx, { volume: name, owners: [] }).filter(isBack));
};

/** For a volume of this node that has got the files of an archive. Returns warnings if a loss of that name stays. */
export const endLossByArchive = (tx: Tx, volume: string, nodeId: string): string[] => {
  const losses = lossesOf(tx, { volume, owners: [] });
  if (losses.length === 0) return [];
  const remedy = `When the tasks have the right files: tsctl volume accept-loss ${volume}`;
  if (new Set(losses.flatMap(({ slot }) => slot || [])).size > 1)
    return [`several replicas have lost ${volume}. ${remedy}`];
  const successors = volumesBy(tx, volumeKey.name(volume)).filter(
    ({ owners }) => lossesOf(tx, { volume, owners }).length > 0,
  );
  const other = successors.find((each) => each.nodeId !== nodeId);
  if (other !== undefined) {
    const node = nodeName(tx.get("node", other.nodeId)!);
    return [`${volume} still counts as lost, because its tasks may use the volume on ${node}. ${remedy}`];
  }
  if (successors.length > 0) acceptLosses(tx, volume);
  return [];
};

export const lossWarnings = (tx: ReadTx, spec: ServiceSpec): string[] => {
  if (tx.count("loss") === 0) return [];
  const sources = volumesOfService({ spec });
  const losses = [...tx.all("loss")].filter(({ volume }) => sources.some((source) => mayBeVolume(source, volume)));
  const texts = losses.map(
    ({ volume, node, snapshot }) => `${lossText(specName(spec), volume, node)}. ${lossRemedy(volume, snapshot)}`,
  );
  return [...new Set(texts)];
};
