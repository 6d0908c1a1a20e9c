// Which volumes the nodes have (docs/design/volume-records.md). Only this file reads the lists of a description, which may be
// cut. It does so until the node's records are complete.

import type { Node, NodeDescription, VolumeRecord } from "#proto/gen/types.ts";
import { MOST_RECORDED_VOLUMES, recordsOf, volumeId } from "#proto/model/volume-records.ts";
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

/** Descriptions are immutable. */
const indexes = new WeakMap<NodeDescription, ReadonlyMap<string, readonly VolumeRecord[]>>();

const described = ({ id, description, hasVolumeRecords }: Node, key: string): readonly VolumeRecord[] => {
  if (description === undefined || hasVolumeRecords) return [];
  const known = indexes.get(description);
  if (known !== undefined) return known.get(key) ?? [];
  const index = new Map<string, VolumeRecord[]>();
  for (const record of recordsOf(id, description))
    for (const each of new Set(volumeKeys(record))) (index.get(each) ?? index.set(each, []).get(each)!).push(record);
  indexes.set(description, index);
  return index.get(key) ?? [];
};

const isCut = ({ description }: Node): boolean => Boolean(description?.volumesLeftOut);

/** Records that are not complete only add what the description leaves out: further volumes, and all about missing ones. */
const counts = (node: Node | undefined, { name, isMissing }: VolumeRecord): boolean => {
  if (node === undefined) return false;
  if (node.hasVolumeRecords) return true;
  return described(node, volumeKey.name(name)).length === 0 ? isCut(node) : isMissing;
};

const onlyDescribed = (tx: Pick<ReadTx, "get">, node: Node, key: string): VolumeRecord[] =>
  described(node, key).filter(({ id }) => !tx.get("volume", id)?.isMissing);

/** Also a volume whose files are missing, because no task may get another one instead. */
export const volumeOn = (tx: Pick<ReadTx, "get">, node: Node, name: string): VolumeRecord | undefined => {
  const record = tx.get("volume", volumeId(node.id, name));
  return record !== undefined && counts(node, record) ? record : described(node, volumeKey.name(name))[0];
};

/** Whether the node exists, and has the files of this volume. */
export const hasVolume = (tx: Pick<ReadTx, "get">, nodeId: string, name: string): boolean => {
  const node = tx.get("node", nodeId);
  return node !== undefined && volumeOn(tx, node, name)?.isMissing === false;
};

export const volumesOfNode = (tx: Pick<ReadTx, "get" | "volumeRecords">, node: Node): VolumeRecord[] => {
  const key = volumeKey.node(node.id);
  return [...tx.volumeRecords(key).filter((record) => counts(node, record)), ...onlyDescribed(tx, node, key)];
};

/** Those of all nodes. @param key one of `volumeKey` */
export const volumesBy = (tx: ReadTx, key: string): VolumeRecord[] => [
  ...tx.volumeRecords(key).filter((record) => counts(tx.get("node", record.nodeId), record)),
  ...tx.nodesWithDescribedVolumes().flatMap((node) => onlyDescribed(tx, node, key)),
];

/** Whether only the node's description says which volumes it has. */
export const hasDescribedVolumes = (node: Node): boolean => described(node, volumeKey.node(node.id)).length > 0;

export const hasUnknownVolumes = (tx: ReadTx, node: Node): boolean =>
  isCut(node) && (!node.hasVolumeRecords || tx.volumeRecords(volumeKey.node(node.id)).length >= MOST_RECORDED_VOLUMES);

/** Whether the description has news that the records lack. */
export const contradictsRecords = (tx: ReadTx, node: Node): boolean => {
  const names = node.description?.volumes ?? [];
  const count = names.length + (node.description?.volumesLeftOut ?? 0);
  const isRecorded = (name: string): boolean => tx.get("volume", volumeId(node.id, name)) !== undefined;
  return count !== tx.volumeRecords(volumeKey.node(node.id)).length || !names.every(isRecorded);
};
