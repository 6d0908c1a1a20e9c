// Warns about a service whose tasks will write to the same volume, or read an empty one. That may be intended, so it is accepted.

import { someOf } from "#base/text/some-of.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type Mount, ServiceMode, type ServiceSpec, type Task, UpdateOrder } from "#proto/gen/types.ts";
import { isLocalVolume, volumesOfService, writtenByService } from "#proto/model/data.ts";
import { isDrained, isLost } from "#proto/model/node.ts";
import { specName } from "#proto/model/object-names.ts";
import { isGlobal } from "#proto/model/service.ts";
import { isLive } from "#proto/model/task.ts";
import { matchesPlacement } from "#specs/constraint.ts";
import { SAME_NODE_LABEL, sharedVolumes } from "#specs/same-node.ts";
import { outdatedVolumeWarnings } from "./outdated-volumes.ts";
import { leftoverWarnings } from "./stack-volumes.ts";
import { lossWarnings } from "./volume-losses.ts";

const tooManyReplicas = (tx: ReadTx, spec: ServiceSpec): string[] => {
  const volume = writtenByService({ spec }).find((name) => !name.includes(".Task."));
  const placement = spec.task?.placement;
  if (volume === undefined || spec.serviceMode !== ServiceMode.REPLICATED || placement?.maxReplicasPerNode === 1)
    return [];
  const nodes = [...tx.all("node")].filter(
    (node) => !isLost(node) && !isDrained(node) && matchesPlacement(node, placement),
  );
  if (spec.replicas <= Math.max(nodes.length, 1)) return [];
  return [
    `${specName(spec)} has more replicas than nodes, so some share volume ${volume}. ` +
      `To give each its own, name it ${volume}-{{.Task.Slot}}. These are new volumes, which begin empty`,
  ];
};

const startsFirst = (spec: ServiceSpec): string[] => {
  const volume = writtenByService({ spec }).find((name) => !name.includes(".Task.ID"));
  const changes = (["update", "rollback"] as const).filter((change) => spec[change]?.order === UpdateOrder.START_FIRST);
  if (volume === undefined || changes.length === 0) return [];
  return [
    `with order start-first, the old and the new task of ${specName(spec)} write to volume ${volume} at the same time. ` +
      `Use stop-first for ${changes.map((change) => `${change}s`).join(" and ")} unless the program allows that`,
  ];
};

/** Replicas that have data of their own don't all run where another service writes a volume. */
const readsElsewhere = (tx: ReadTx, spec: ServiceSpec): string[] => {
  if (spec.replicas < 2 || writtenByService({ spec }).length === 0) return [];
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
  if (nodes.size > 1)
    return [
      `the replicas of ${name} stay with their data on ${nodes.size} nodes, so they have separate copies of volume ${someOf(shared)}. ` +
        "To share one, scale the service to 1, and then up again. The files of the other copies stay on their nodes",
    ];
  return writtenByService({ spec })
    .filter((volume) => !shared.includes(volume) && !volume.includes(".Task."))
    .map(
      (volume) =>
        `the replicas of ${name} run on one node, so they also share volume ${volume}. ` +
        `To give each its own, name it ${volume}-{{.Task.Slot}}. If they should share it, give it the label ${SAME_NODE_LABEL}=true`,
    );
};

export const volumeWarnings = (tx: ReadTx, spec: ServiceSpec): string[] => [
  ...(sharedVolumes(spec.task).length > 0
    ? sharingWarnings(tx, spec)
    : [...tooManyReplicas(tx, spec), ...readsElsewhere(tx, spec)]),
  ...startsFirst(spec),
  ...leftoverWarnings(tx, spec),
  ...lossWarnings(tx, spec),
  ...outdatedVolumeWarnings(tx, spec),
];
