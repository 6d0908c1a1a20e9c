// A volume is in use while a service names it, whether its tasks run, wait or are scaled to 0.

import type { ReadTx } from "#control-plane/state/types.ts";
import { dataNameOf, dataNameOfService, volumesOfService } from "#proto/model/data.ts";
import { objectName } from "#proto/model/object-names.ts";
import { mayBeVolume } from "./stack-volumes.ts";

/** Returns a function for the names of the services that name a volume. */
export const servicesNaming = (tx: ReadTx): ((volume: string) => string[]) => {
  const services = [...tx.all("service")].filter(({ pendingDelete }) => !pendingDelete);
  const byDataName = Map.groupBy(services, dataNameOfService);
  const uses = services.flatMap((service) =>
    volumesOfService(service)
      // No later task gets such a volume.
      .filter((source) => !source.includes(".Task.ID"))
      .map((source) => ({ service, source: source.replace(/\{\{\s*\.Service\.Name\s*\}\}/g, objectName(service)) })),
  );
  const bySource = Map.groupBy(uses, ({ source }) => (source.includes("{{") ? "" : source));
  return (volume) => {
    const templated = (bySource.get("") ?? []).filter(({ source }) => mayBeVolume(source, volume));
    const mounting = [...(bySource.get(volume) ?? []), ...templated].map(({ service }) => service);
    // A service that was created again knows the volumes of its image only when a task is prepared.
    const owning = byDataName.get(dataNameOf(volume) ?? "") ?? [];
    return [...new Set([...mounting, ...owning].map(objectName))].sort();
  };
};
