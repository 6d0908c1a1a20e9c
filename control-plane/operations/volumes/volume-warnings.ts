// Warns about a service whose replicas have other copies of a volume than its spec suggests.

import { someOf } from "#base/text/some-of.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Mount, ServiceSpec, Task } from "#proto/gen/types.ts";
import { dataOfService, isLocalVolume, isWritable, volumesOfService, writtenByService } from "#proto/model/data.ts";
import { specName } from "#proto/model/object-names.ts";
import { isGlobal } from "#proto/model/service.ts";
import { isLive } from "#proto/model/task.ts";
import { sharedVolumes } from "#specs/same-node.ts";
import { leftoverWarnings } from "./stack-volumes.ts";
import { lossWarnings } from "./volume-losses.ts";

/** Replicas that have data of their own don't all run where another service writes a volume. */
const readsElsewhere = (tx: ReadTx, spec: ServiceSpec): string[] => {
  const writes = dataOfService({ spec }).some((mount) => mount.kind === "named" && isWritable(mount));
  if (spec.replicas < 2 || !writes) return [];
  const read = spec.task!.container!.mounts.filter((mount) => isLocalVolume(mount) && mount.readOnly);
  const isWritten = ({ source }: Mount): boolean =>
    [...tx.all("service")].some((other) => writtenByService(other).includes(source));
  return read
    .filter(isWritten)
    .map(
      ({ source }) =>
        `the replicas of ${specName(spec)} run on several nodes, but volume ${source} has files only where another service writes it. ` +
        "Use a secret, a config, or a volume on NFS",
    );
};

/** The label never takes a replica away from its data, and a node has only one volume of each name. */
const sharingWarnings = (tx: ReadTx, spec: ServiceSpec): string[] => {
  if (isGlobal(spec) || (spec.replicas < 2 && spec.autoscale === undefined)) return [];
  const name = specName(spec);
  const shared = sharedVolumes(spec.task);
  const service = tx.serviceByName(name);
  const kept = volumesOfService({ spec });
  const hasData = (task: Task): boolean =>
    isLive(task) && task.nodeId !== "" && task.spec!.container!.mounts.some(({ source }) => kept.includes(source));
  const nodes = new Set((service ? tx.tasksOfService(service.id) : []).filter(hasData).map(({ nodeId }) => nodeId));
  if (nodes.size < 2) return [];
  return [
    `the replicas of ${name} stay with their data on ${nodes.size} nodes, so they have separate copies of volume ${someOf(shared)}. ` +
      "To share one, scale the service to 1, and then up again. The files of the other copies stay on their nodes",
  ];
};

export const volumeWarnings = (tx: ReadTx, spec: ServiceSpec): string[] => [
  ...(sharedVolumes(spec.task).length > 0 ? sharingWarnings(tx, spec) : readsElsewhere(tx, spec)),
  ...leftoverWarnings(tx, spec),
  ...lossWarnings(tx, spec),
];
