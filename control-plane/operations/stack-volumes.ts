// Volumes are folders on the nodes, not objects in the state. So the services that use them say to which stack they belong.
import { fieldError } from "#base/errors.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Mount, ServiceSpec } from "#proto/gen/types.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";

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
