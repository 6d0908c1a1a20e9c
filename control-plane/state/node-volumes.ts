// Which volumes the nodes have, according to the table `volume` (docs/design/volume-records.md).

import type { Node, VolumeRecord } from "#proto/gen/types.ts";
import { MOST_RECORDED_VOLUMES, volumeId } from "#proto/model/volume-records.ts";
import type { ReadTx } from "./types.ts";

/** The keys by which volumes are found. */
export const volumeKey = {
  name: (name: string): string => `volumes/name/${name}`,
  node: (nodeId: string): string => `volumes/node/${nodeId}`,
  stack: (stack: string): string => `volumes/stack/${stack}`,
  owner: (service: string): string => `volumes/owner/${service}`,
  withOptions: "volumes/options",
  missing: "volumes/missing",
};

export const volumeKeys = ({ name, nodeId, stack, owners, hasOptions, isMissing }: VolumeRecord): string[] => [
  volumeKey.name(name),
  volumeKey.node(nodeId),
  ...(stack === "" ? [] : [volumeKey.stack(stack)]),
  ...owners.map(({ service }) => volumeKey.owner(service)),
  ...(hasOptions ? [volumeKey.withOptions] : []),
  ...(isMissing ? [volumeKey.missing] : []),
];

/** Also a volume whose files are missing, because no task may get another one instead. */
export const volumeOn = (tx: Pick<ReadTx, "get">, node: Node, name: string): VolumeRecord | undefined =>
  tx.get("volume", volumeId(node.id, name));

/** Whether the node exists, and has the files of this volume. */
export const hasVolume = (tx: Pick<ReadTx, "get">, nodeId: string, name: string): boolean => {
  const node = tx.get("node", nodeId);
  return node !== undefined && volumeOn(tx, node, name)?.isMissing === false;
};

export const volumesOfNode = (tx: Pick<ReadTx, "volumeRecords">, node: Node): readonly VolumeRecord[] =>
  tx.volumeRecords(volumeKey.node(node.id));

/** Those of all nodes. The records of a removed node are deleted a little later. @param key one of `volumeKey` */
export const volumesBy = (tx: ReadTx, key: string): VolumeRecord[] =>
  tx.volumeRecords(key).filter(({ nodeId }) => tx.get("node", nodeId) !== undefined);

/** Whether the node has reported more volumes than are recorded. */
export const hasUnknownVolumes = (tx: ReadTx, node: Node): boolean => {
  if (!node.description?.volumesLeftOut) return false;
  return !node.hasVolumeRecords || volumesOfNode(tx, node).length >= MOST_RECORDED_VOLUMES;
};
