// Until 0.4.0, the lists in the description of a node said which volumes it has, unless it had `has_volume_records`.
// Records only added what the lists leave out: further volumes if they are cut, and all about missing ones.
import { sameData } from "#base/same-data.ts";
import { volumeOn, volumesOfNode } from "#control-plane/state/node-volumes.ts";
import type { Node, VolumeRecord } from "#proto/gen/types.ts";
import { recordsOf } from "#proto/model/volume-records.ts";
import type { Migration } from "./migration.ts";

/** Releases before 0.4.0 cut each list by itself, so a volume may be missing in the list of names. */
const describedVolumes = ({ id, description }: Node): VolumeRecord[] => {
  if (description === undefined) return [];
  const { volumes, volumeStacks, volumesWithOptions } = description;
  return recordsOf(id, { ...description, volumes: [...volumes, ...Object.keys(volumeStacks), ...volumesWithOptions] });
};

/** Either of the two may be the newer one. Only the record has the volume's identity. */
const merge = (record: VolumeRecord, described: VolumeRecord): VolumeRecord => ({
  ...record,
  owners: described.owners.length > 0 ? described.owners : record.owners,
  stack: described.stack || record.stack,
  hasOptions: described.hasOptions,
  usedAt: Math.max(record.usedAt, described.usedAt),
});

export const volumesOfDescriptions: Migration<"node"> = {
  name: "described volumes",
  table: "node",
  rewrite(tx, node) {
    if (node.hasVolumeRecords) return;
    const described = describedVolumes(node);
    for (const volume of described) {
      const record = volumeOn(tx, node, volume.name);
      if (record?.isMissing) continue;
      const next = record === undefined ? volume : merge(record, volume);
      if (!sameData(record, next)) tx.put("volume", next);
    }
    if (node.description?.volumesLeftOut) return;
    const names = new Set(described.map(({ name }) => name));
    for (const { id, name } of [...volumesOfNode(tx, node)]) if (!names.has(name)) tx.delete("volume", id);
  },
};

/** A step of its own, because each record that is written together with this mark causes the event of a new volume. */
export const completeVolumeRecords: Migration<"node"> = {
  name: "complete records of volumes",
  table: "node",
  rewrite(tx, node) {
    if (node.hasVolumeRecords || node.description?.volumesLeftOut) return;
    const described = describedVolumes(node);
    // A node without volumes gets the mark with its next session.
    if (described.length > 0 && described.every(({ name }) => volumeOn(tx, node, name) !== undefined))
      tx.put("node", { ...node, hasVolumeRecords: true });
  },
};
