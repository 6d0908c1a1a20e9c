// Records what a node reports about its volumes (docs/design/volume-records.md).

import { fieldError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { resolveNode } from "#control-plane/operations/references.ts";
import { restoresOf } from "#control-plane/scheduler/saved-volumes.ts";
import { volumeKey, volumeOn, volumesOfNode } from "#control-plane/state/node-volumes.ts";
import { readVolume } from "#control-plane/state/reports/node-report.ts";
import type { Tx } from "#control-plane/state/types.ts";
import type { RecordVolumesRequest, RecordVolumesResponse, VolumeUsers } from "#proto/gen/dispatcher.ts";
import type { Node, VolumeRecord } from "#proto/gen/types.ts";
import { volumesOn } from "#proto/model/data.ts";
import { isStandalone } from "#proto/model/task.ts";
import {
  MOST_DESCRIBED_VOLUMES,
  MOST_RECORDED_VOLUMES,
  recordsOf,
  VOLUMES_PER_CALL,
  volumeId,
} from "#proto/model/volume-records.ts";
import { endLossByReturn } from "./volume-losses.ts";
import { servicesNaming } from "./volume-users.ts";

const putAll = (tx: Tx, nodeId: string, records: readonly VolumeRecord[]): void => {
  const isOfService = (name: string): boolean =>
    tx.tasksOfNode(nodeId).some((task) => !isStandalone(task) && volumesOn(task).includes(name));
  let count = tx.volumeRecords(volumeKey.node(nodeId)).length;
  for (const record of records) {
    const before = tx.get("volume", record.id);
    if (before === undefined && ++count > MOST_RECORDED_VOLUMES && !isOfService(record.name)) continue;
    // Of a missing volume, the node knows only the name.
    const next = before && record.isMissing ? { ...before, isMissing: true } : { ...record, meta: before?.meta };
    if (sameData(before, next)) continue;
    tx.put("volume", next);
    // A restored volume has the identity of the lost one. The restore ends that loss, when its tasks have switched.
    if (restoresOf(tx, new Set([next.name])).length === 0) endLossByReturn(tx, next);
  }
};

const usersOf = (tx: Tx, volumes: readonly string[]): VolumeUsers | undefined => {
  if (volumes.length === 0) return undefined;
  const servicesOf = servicesNaming(tx);
  return { services: volumes.flatMap((volume) => servicesOf(volume).map((service) => ({ volume, service, slot: 0 }))) };
};

/** Throws TswarmError: invalid, not_found. */
export const recordVolumes = (tx: Tx, nodeId: string, request: RecordVolumesRequest): RecordVolumesResponse => {
  const { volumes, removed, list, isComplete, askUsers } = request;
  if (volumes.length + removed.length + askUsers.length > VOLUMES_PER_CALL)
    throw fieldError("invalid", "volumes", `there are more than ${VOLUMES_PER_CALL}`, "Use several calls");
  const node = resolveNode(tx, nodeId);
  for (const name of removed) tx.delete("volume", volumeId(nodeId, name));
  putAll(
    tx,
    nodeId,
    volumes.flatMap((given) => readVolume(nodeId, given) ?? []),
  );
  if (isComplete && !node.hasVolumeRecords) tx.put("node", { ...node, hasVolumeRecords: true });
  const known = list ? volumesOfNode(tx, node) : [];
  return { isRecorded: true, names: known.map(({ name }) => name), users: usersOf(tx, askUsers) };
};

/**
 * For the write that makes a node ready. Its volumes may have changed while it was away, or the state is that of a backup,
 * and no task may be placed by the former ones. A record knows more than the description, so only the names are compared.
 */
export const recordDescribedVolumes = (tx: Tx, node: Node): void => {
  const description = node.description!;
  const described = recordsOf(node.id, description);
  const names = new Set(described.map(({ name }) => name));
  const leftOut = description.volumesLeftOut ?? 0;
  const added = described.filter(({ name }) => volumeOn(tx, node, name) === undefined);
  const gone = leftOut > 0 ? [] : volumesOfNode(tx, node).filter(({ name }) => !names.has(name));
  // One command can't hold more. The agent's own comparison removes the others.
  for (const { id } of gone.slice(0, MOST_DESCRIBED_VOLUMES)) tx.delete("volume", id);
  putAll(tx, node.id, added);
  const hasSameCount = volumesOfNode(tx, node).length === names.size + leftOut;
  const isComplete = hasSameCount && (leftOut === 0 || (added.length === 0 && node.hasVolumeRecords === true));
  if (isComplete !== Boolean(node.hasVolumeRecords))
    tx.put("node", { ...node, hasVolumeRecords: isComplete || undefined });
};
