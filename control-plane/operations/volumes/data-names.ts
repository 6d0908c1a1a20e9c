// The volumes that have no name in a spec are named after their service. They keep that name if the service gets another one.

import { dataNameFor, dataNameId } from "#control-plane/state/data-names.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import type { ReplicaData, Service, ServiceSpec } from "#proto/gen/types.ts";
import { dataNameOfService } from "#proto/model/data.ts";
import { objectName, STACK_LABEL, specName } from "#proto/model/object-names.ts";

const recordName = (tx: Tx, spec: ServiceSpec, dataName: string): void => {
  const service = specName(spec);
  if (dataName === dataNameFor(tx, service)) return;
  const [id, stack] = [dataNameId(service), spec.annotations?.labels[STACK_LABEL] ?? ""];
  const meta = tx.get("declaration", id)?.meta;
  tx.put("declaration", { id, meta, stack, source: `${dataName}.{{.Task.Slot}}`, isOwn: true, dataName });
};

const isTaken = (tx: ReadTx, name: string): boolean =>
  [...tx.servicesByDataName(name), tx.serviceByName(name)].some(
    (service) => service !== undefined && !service.pendingDelete && dataNameOfService(service) === name,
  );

/** For a new service. It continues with the volumes of a former one with its name, unless that lives on under another name. */
export const dataOfNewService = (tx: Tx, spec: ServiceSpec): ReplicaData | undefined => {
  const own = specName(spec);
  let name = dataNameFor(tx, own);
  for (let number = 2; isTaken(tx, name); number++) name = `${own}-${number}`;
  recordName(tx, spec, name);
  return name === own ? undefined : { name, imageVolumes: [] };
};

/** Gives a new service the data of its former name, and its losses. */
export const carryData = (tx: Tx, former: Service, next: Service): void => {
  const name = dataNameOfService(former);
  recordName(tx, next.spec!, name);
  tx.put("service", { ...next, data: { name, imageVolumes: former.data?.imageVolumes ?? [] } });
  for (const loss of [...tx.all("loss")])
    if (loss.service === objectName(former)) tx.put("loss", { ...loss, service: objectName(next) });
};
