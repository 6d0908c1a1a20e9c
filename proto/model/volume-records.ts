// The volumes of a node as records, and as the lists of its description.
import { type NodeDescription, VolumeRecord } from "#proto/gen/types.ts";

export const VOLUMES_PER_CALL = 100;
export const MOST_DESCRIBED_VOLUMES = 1_000;
/** For each node. The volumes that tasks of services use are recorded beyond it. */
export const MOST_RECORDED_VOLUMES = 10_000;
/** More replicas can share a volume, but are not recorded. Each costs a flush and a report to the managers. */
export const MAX_OWNERS = 16;

export type VolumeLists = Pick<
  NodeDescription,
  "volumes" | "volumeOwners" | "volumeUses" | "volumeStacks" | "volumesWithOptions" | "volumesLeftOut"
>;

export const volumeId = (nodeId: string, name: string): string => `${nodeId}/${name}`;

export const listsOf = (records: readonly VolumeRecord[]): VolumeLists => ({
  volumes: records.map(({ name }) => name),
  volumeOwners: records.flatMap(({ owners }) => owners),
  volumeUses: Object.fromEntries(records.filter(({ usedAt }) => usedAt > 0).map(({ name, usedAt }) => [name, usedAt])),
  volumeStacks: Object.fromEntries(records.filter(({ stack }) => stack !== "").map(({ name, stack }) => [name, stack])),
  volumesWithOptions: records.filter(({ hasOptions }) => hasOptions).map(({ name }) => name),
});

export const recordsOf = (nodeId: string, lists: VolumeLists): VolumeRecord[] => {
  const owners = Map.groupBy(lists.volumeOwners, ({ volume }) => volume);
  const uses = new Map(Object.entries(lists.volumeUses));
  const stacks = new Map(Object.entries(lists.volumeStacks));
  const withOptions = new Set(lists.volumesWithOptions);
  return [...new Set(lists.volumes)].map((name) =>
    VolumeRecord.fromPartial({
      id: volumeId(nodeId, name),
      nodeId,
      name,
      owners: owners.get(name),
      usedAt: uses.get(name),
      stack: stacks.get(name),
      hasOptions: withOptions.has(name),
    }),
  );
};
