// Volumes are folders on the nodes, not objects in the state. So the services that use them say to which stack they belong.
import { fieldError } from "#base/errors.ts";
import { matchesWildcard } from "#base/text/wildcard.ts";
import { hasTable } from "#control-plane/state/node-versions.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import type { Volume } from "#proto/gen/control.ts";
import type { Mount, Service, ServiceSpec } from "#proto/gen/types.ts";
import { keepersOf } from "#proto/model/container-volumes.ts";
import { objectName, STACK_LABEL, stackOf } from "#proto/model/object-names.ts";

const mountsOf = (spec: ServiceSpec | undefined): readonly Mount[] => spec?.task?.container?.mounts ?? [];

/** The stack whose name is part of the volume's name. Empty if the file has a `name` for it, or if it is external. */
const ownerOf = ({ source, labels }: Mount): string => {
  const stack = labels[STACK_LABEL] ?? "";
  return stack !== "" && source.startsWith(`${stack}_`) ? stack : "";
};

/**
 * Returns a function that throws `name_conflict` if a service of the stack would use a volume of another stack by accident.
 * For example, both the volume `db_data` of stack `shop` and `data` of `shop_db` are called `shop_db_data`.
 */
export const foreignVolumesCheck = (tx: ReadTx, stack: string): ((spec: ServiceSpec) => void) => {
  const others = new Map<string, string>();
  for (const { spec, pendingDelete } of tx.all("service"))
    for (const mount of pendingDelete ? [] : mountsOf(spec)) {
      const owner = ownerOf(mount);
      if (owner !== "" && owner !== stack) others.set(mount.source, owner);
    }
  return (spec) => {
    for (const [i, mount] of mountsOf(spec).entries()) {
      const other = ownerOf(mount) === stack ? others.get(mount.source) : undefined;
      if (other === undefined) continue;
      throw fieldError(
        "name_conflict",
        `task.container.mounts[${i}].source`,
        `volume ${mount.source} belongs to stack ${other}`,
        "Rename the stack, or give the volume another name. To share it, write external: true",
      );
    }
  };
};

const volumesOf = (spec: ServiceSpec | undefined): Mount[] =>
  mountsOf(spec).filter(({ type }) => type === "volume" || type === "");

/**
 * Records the external volumes of a service that are named like those of its stack. A volume has the label of the stack whose task
 * has created it, so once the service is gone, nothing else tells them apart.
 */
export const keepExternalVolumes = (tx: Tx, stack: string, spec: ServiceSpec | undefined): void => {
  for (const mount of volumesOf(spec)) {
    const isAmbiguous = stack !== "" && mount.source.startsWith(`${stack}_`) && ownerOf(mount) === "";
    if (isAmbiguous && tx.get("external", mount.source) === undefined && hasTable(tx, "external"))
      tx.put("external", { id: mount.source, meta: undefined, stack });
  }
};

/** Like `keepExternalVolumes` for a deployment, which may also make such a volume the stack's own again. */
export const recordExternalVolumes = (tx: Tx, stack: string, specs: readonly ServiceSpec[]): void => {
  for (const mount of specs.flatMap(volumesOf))
    if (ownerOf(mount) === stack && tx.get("external", mount.source)?.stack === stack)
      tx.delete("external", mount.source);
  for (const spec of specs) keepExternalVolumes(tx, stack, spec);
};

/** The source of a mount may have templates. */
export const mayBeVolume = (source: string, name: string): boolean =>
  matchesWildcard(source.replace(/\{\{.*\}\}/s, "*"), name);

/** Why a volume with the label of a removed stack must stay. Undefined if it can be removed. */
export const reasonToKeep = (tx: ReadTx, stack: string, { name, nodeId }: Volume): string | undefined => {
  if (!name.startsWith(`${stack}_`)) return "it is external, or has a name of its own";
  if (Iterator.from(tx.all("external")).some(({ id }) => mayBeVolume(id, name))) return "it is external";
  const uses = (service: Service): boolean =>
    volumesOf(service.spec).some(({ source }) =>
      mayBeVolume(source.replace(/\{\{\s*\.Service\.Name\s*\}\}/g, objectName(service)), name),
    );
  const isLeaving = (service: Service): boolean => stackOf(service) === stack && service.pendingDelete;
  if (Iterator.from(tx.all("service")).some((service) => !isLeaving(service) && uses(service)))
    return "another service uses it";
  return keepersOf(name, tx.tasksOfNode(nodeId)).length > 0 ? "a container uses it" : undefined;
};
