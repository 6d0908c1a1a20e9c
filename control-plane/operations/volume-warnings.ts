// Warns about a service whose tasks will write to the same volume. That may be intended, so it is accepted.

import type { ReadTx } from "#control-plane/state/types.ts";
import { ServiceMode, type ServiceSpec, UpdateOrder } from "#proto/gen/types.ts";
import { isDrained, isLost } from "#proto/model/node.ts";
import { specName } from "#proto/model/object-names.ts";
import { writtenVolumes } from "#proto/model/task.ts";
import { matchesPlacement } from "#specs/constraint.ts";

const tooManyReplicas = (tx: ReadTx, spec: ServiceSpec): string[] => {
  const volume = writtenVolumes(spec.task).find((name) => !name.includes(".Task."));
  const placement = spec.task?.placement;
  if (volume === undefined || spec.serviceMode !== ServiceMode.REPLICATED || placement?.maxReplicasPerNode === 1)
    return [];
  const nodes = [...tx.all("node")].filter(
    (node) => !isLost(node) && !isDrained(node) && matchesPlacement(node, placement),
  );
  if (spec.replicas <= Math.max(nodes.length, 1)) return [];
  return [
    `${specName(spec)} has more replicas than nodes, so some share volume ${volume}. ` +
      `To give each its own, name it ${volume}-{{.Task.Slot}}`,
  ];
};

const startsFirst = (spec: ServiceSpec): string[] => {
  const volume = writtenVolumes(spec.task).find((name) => !name.includes(".Task.ID"));
  if (volume === undefined || ![spec.update?.order, spec.rollback?.order].includes(UpdateOrder.START_FIRST)) return [];
  return [
    `with order start-first, the old and the new task of ${specName(spec)} write to volume ${volume} at the same time. ` +
      "Use stop-first unless the program allows that",
  ];
};

export const volumeWarnings = (tx: ReadTx, spec: ServiceSpec): string[] => [
  ...tooManyReplicas(tx, spec),
  ...startsFirst(spec),
];
