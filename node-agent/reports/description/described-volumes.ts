// The volumes in a node's description. Users read them, and each session begins with them.
import type { VolumeRecord } from "#proto/gen/types.ts";
import { listsOf, MOST_DESCRIBED_VOLUMES, type VolumeLists } from "#proto/model/volume-records.ts";

/** Less than managers keep of a list. */
const LIST_BYTES = 120 << 10;
const ENTRY_BYTES = 48;

/** At least what the volume takes in any of the lists. */
const bytesOf = ({ name, stack, owners }: VolumeRecord): number =>
  Math.max(
    name.length + stack.length + ENTRY_BYTES / 2,
    owners.reduce((sum, { service }) => sum + name.length + service.length + ENTRY_BYTES, 0),
  );

/** The first of these volumes that fit into a description. */
export const fitting = (records: Iterable<VolumeRecord>): VolumeRecord[] => {
  const chosen: VolumeRecord[] = [];
  let bytes = 0;
  for (const record of records) {
    bytes += bytesOf(record);
    if (bytes > LIST_BYTES || chosen.length === MOST_DESCRIBED_VOLUMES) break;
    chosen.push(record);
  }
  return chosen;
};

/** If there are too many, those in use are kept, and then those that were used last. */
export const describeVolumes = (records: ReadonlyMap<string, VolumeRecord>, used: ReadonlySet<string>): VolumeLists => {
  const rank = ({ name, usedAt }: VolumeRecord): number => (used.has(name) ? Number.MAX_SAFE_INTEGER : usedAt);
  const chosen = fitting([...records.values()].sort((a, b) => rank(b) - rank(a)));
  const lists = listsOf(chosen.sort((a, b) => (a.name < b.name ? -1 : 1)));
  return chosen.length === records.size ? lists : { ...lists, volumesLeftOut: records.size - chosen.length };
};
