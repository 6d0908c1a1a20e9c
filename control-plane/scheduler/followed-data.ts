// A bind mount without a volume of its own follows the volumes that other services write at its path, inside it or above it.

import { volumeKey, volumesBy } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Mount, Service, TaskSpec } from "#proto/gen/types.ts";
import {
  bindVolumeName,
  type DataMount,
  dataOfService,
  isUnnamed,
  isWritable,
  volumesOfService,
} from "#proto/model/data.ts";
import { bindsOf, bindVolumesOf, overlaps } from "#proto/model/nested-paths.ts";
import { isGlobal } from "#proto/model/service.ts";
import { sharedVolumes } from "#specs/same-node.ts";

export type WrittenPath = DataMount & { readonly service: Service };

/** The volumes that services write at this path, inside it or above it, on any node. */
export const volumesAround = (tx: ReadTx, path: string): WrittenPath[] =>
  tx
    .servicesAroundPath(path)
    .flatMap((service) => bindVolumesOf(service).map((mount) => ({ ...mount, service })))
    .filter(({ hostPath }) => overlaps(hostPath, path));

/** Its tasks are meant to run on several nodes. */
const isSpread = (service: Service): boolean => {
  const { spec } = service;
  const hasSeveral = spec!.replicas > 1 && sharedVolumes(spec!.task).length === 0;
  return isGlobal(spec) || (hasSeveral && dataOfService(service).some((each) => isWritable(each) && !isUnnamed(each)));
};

/** The volumes of other services that tasks with this spec should run beside. */
export const followedData = (tx: ReadTx, serviceId: string, spec: TaskSpec | undefined): WrittenPath[] => {
  const hasVolume = ({ readOnly, source }: Mount): boolean =>
    !readOnly && volumesBy(tx, volumeKey.name(bindVolumeName(source))).length > 0;
  const mounts = bindsOf(spec).filter((mount) => !hasVolume(mount));
  const service = mounts.length === 0 ? undefined : tx.get("service", serviceId);
  if (service === undefined || isSpread(service)) return [];
  const own = bindVolumesOf(service).map(({ source }) => source);
  return mounts.flatMap(({ source }) => volumesAround(tx, source)).filter(({ source }) => !own.includes(source));
};

/** Like `followedData`, but only the names. */
export const followedVolumes = (tx: ReadTx, serviceId: string, spec: TaskSpec | undefined): string[] =>
  followedData(tx, serviceId, spec).map(({ source }) => source);

/** The names of a service's own volumes, and of those that it follows. */
export const volumesNear = (tx: ReadTx, service: Service): string[] => [
  ...volumesOfService(service),
  ...followedVolumes(tx, service.id, service.spec?.task),
];
