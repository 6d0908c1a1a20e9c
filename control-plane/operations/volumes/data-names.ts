// The volumes that have no name in a spec are named after their service. They keep that name if the service gets another one.

import { volumeKey, volumesBy } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { ReplicaData, ServiceSpec } from "#proto/gen/types.ts";
import { dataNameOf, dataNameOfService, volumesOfService } from "#proto/model/data.ts";
import { specName } from "#proto/model/object-names.ts";

/** The names with which the volumes begin that a service of this name has written last. */
const recordedNames = (tx: ReadTx, spec: ServiceSpec): string[] => {
  const service = specName(spec);
  const mounted = volumesOfService({ spec });
  return volumesBy(tx, volumeKey.owner(service))
    .filter(({ name, owners }) => owners.at(-1)!.service === service && !mounted.includes(name))
    .flatMap(({ name }) => dataNameOf(name) ?? []);
};

const isTaken = (tx: ReadTx, name: string): boolean =>
  [...tx.servicesByDataName(name), tx.serviceByName(name)].some(
    (service) => service !== undefined && !service.pendingDelete && dataNameOfService(service) === name,
  );

/** For a new service. It continues with the volumes of a former one with its name, unless that lives on under another name. */
export const dataOfNewService = (tx: ReadTx, spec: ServiceSpec): ReplicaData | undefined => {
  const own = specName(spec);
  let name = [...recordedNames(tx, spec), own].find((each) => !isTaken(tx, each));
  for (let number = 2; name === undefined || isTaken(tx, name); number++) name = `${own}-${number}`;
  return name === own ? undefined : { name, imageVolumes: [] };
};
