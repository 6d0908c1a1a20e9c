// The volumes that a removed service leaves behind. Only this record says which program has written them, and where.

import { sha256 } from "#base/node/sha256.ts";
import { volumeKey, volumesBy } from "#control-plane/state/node-volumes.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import type { RemovedService, Service } from "#proto/gen/types.ts";
import { dataNameOf, dataNameOfService, withPaths } from "#proto/model/data.ts";
import { stackOf } from "#proto/model/object-names.ts";
import { repositoryOf } from "#specs/service-image.ts";
import { asFormer } from "./data-places.ts";

/** The same for services that run the same program with the same settings, in any version. */
export const programOf = (service: Service): string => {
  const { command, args, env } = service.spec!.task!.container!;
  return JSON.stringify([repositoryOf(service), command, args, Object.entries(env).sort()]);
};

/** Of the program and its mounts. Variables may be passwords, which should not outlive their service. */
export const fingerprintOf = (service: Service): Buffer => {
  const mounts = service.spec!.task!.container!.mounts.map(({ type, source, target }) => [type, source, target]);
  return sha256(Buffer.from(programOf(service) + JSON.stringify(mounts.sort())));
};

const removalId = (stack: string, dataName: string): string => `${stack}//${dataName}`;

/** The last service of the stack that had this data name, if it was removed. It may have a successor by now. */
export const removedWith = (tx: ReadTx, stack: string, dataName: string): RemovedService | undefined =>
  tx.get("declaration", removalId(stack, dataName))?.removed;

export const removedFrom = (tx: ReadTx, stack: string): RemovedService[] =>
  [...tx.all("declaration")].flatMap((declaration) => (declaration.stack === stack && declaration.removed) || []);

/** The other services of a stack with volumes without a name are recorded too, so that they don't count as new when they return. */
export const recordRemoval = (tx: Tx, service: Service, at: number): void => {
  const [stack, dataName] = [stackOf(service), dataNameOfService(service)];
  const id = removalId(stack, dataName);
  const before = tx.get("declaration", id);
  // A service that has never run does not know the volumes of its image.
  const former = asFormer(tx, { ...service, data: withPaths(service.data, before?.removed?.imageVolumes ?? []) });
  const isNeeded = former.places.length > 0 || (stack !== "" && volumesByDataName(tx, stack).size > 0);
  if (!isNeeded && before === undefined) return;
  const removed = { ...former, dataName, repository: repositoryOf(service), fingerprint: fingerprintOf(service), at };
  tx.put("declaration", { id, meta: before?.meta, stack, source: `${dataName}.{{.Task.Slot}}`, isOwn: true, removed });
};

/** One volume for each data name of the stack that has any, also if it was lost. */
export const volumesByDataName = (tx: ReadTx, stack: string): Map<string, string> => {
  const lost = [...tx.all("loss")].flatMap(({ volume }) =>
    stack === "" || volume.startsWith(`${stack}_`) ? volume : [],
  );
  const volumes = [...lost, ...volumesBy(tx, volumeKey.stack(stack)).map(({ name }) => name)];
  return new Map(volumes.flatMap((volume) => (dataNameOf(volume) ? [[dataNameOf(volume)!, volume]] : [])));
};
