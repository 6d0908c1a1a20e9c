// Records what a node reports about its volumes (docs/design/volume-records.md).
import { fieldError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { resolveNode } from "#control-plane/operations/references.ts";
import { volumesOn } from "#control-plane/scheduler/volumes.ts";
import { hasTable, requiresTable } from "#control-plane/state/node-versions.ts";
import { contradictsRecords, volumeKey } from "#control-plane/state/node-volumes.ts";
import { readVolume } from "#control-plane/state/reports/node-report.ts";
import type { Tx } from "#control-plane/state/types.ts";
import type { RecordVolumesRequest, RecordVolumesResponse } from "#proto/gen/dispatcher.ts";
import type { Node, VolumeRecord } from "#proto/gen/types.ts";
import { isStandalone } from "#proto/model/task.ts";
import { MOST_RECORDED_VOLUMES, VOLUMES_PER_CALL, volumeId } from "#proto/model/volume-records.ts";

const putAll = (tx: Tx, nodeId: string, records: readonly VolumeRecord[]): void => {
  const isOfService = (name: string): boolean =>
    tx.tasksOfNode(nodeId).some((task) => !isStandalone(task) && volumesOn(task).includes(name));
  let count = tx.volumeRecords(volumeKey.node(nodeId)).length;
  for (const record of records) {
    const before = tx.get("volume", record.id);
    if (before === undefined && ++count > MOST_RECORDED_VOLUMES && !isOfService(record.name)) continue;
    // Of a missing volume, the node knows only the name.
    const next = before && record.isMissing ? { ...before, isMissing: true } : { ...record, meta: before?.meta };
    if (!sameData(before, next)) tx.put("volume", next);
  }
};

/** Throws TswarmError: invalid, not_found. */
export const recordVolumes = (tx: Tx, nodeId: string, request: RecordVolumesRequest): RecordVolumesResponse => {
  const { volumes, removed, list, isComplete, isNeeded } = request;
  // The first use of a table ends the way back to earlier versions. An upgrade alone must not cause that.
  const mayBegin = isNeeded || requiresTable(tx, "release");
  if (!mayBegin || !hasTable(tx, "volume")) return { isRecorded: false, names: [] };
  if (volumes.length + removed.length > VOLUMES_PER_CALL)
    throw fieldError("invalid", "volumes", `there are more than ${VOLUMES_PER_CALL}`, "Use several calls");
  const node = resolveNode(tx, nodeId);
  for (const name of removed) tx.delete("volume", volumeId(nodeId, name));
  putAll(
    tx,
    nodeId,
    volumes.flatMap((given) => readVolume(nodeId, given) ?? []),
  );
  // Until the first record, the node may go back to a version that sends none.
  if (isComplete && !requiresTable(tx, "volume")) return { isRecorded: false, names: [] };
  if (isComplete && !node.hasVolumeRecords) tx.put("node", { ...node, hasVolumeRecords: true });
  const known = list ? tx.volumeRecords(volumeKey.node(nodeId)) : [];
  return { isRecorded: true, names: known.map(({ name }) => name) };
};

/** For the write that makes a node ready. Its volumes may have changed while it was away, or the state is that of a backup. */
export const checkVolumeRecords = (tx: Tx, node: Node): void => {
  if (node.hasVolumeRecords && contradictsRecords(tx, node)) tx.put("node", { ...node, hasVolumeRecords: undefined });
};
