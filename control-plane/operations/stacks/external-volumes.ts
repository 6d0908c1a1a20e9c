// The external volumes of a stack must exist. Otherwise a mistyped name would become a new, empty volume.

import { fieldError } from "#base/errors.ts";
import { mayBeVolume } from "#control-plane/operations/volumes/stack-volumes.ts";
import { restoresOf } from "#control-plane/scheduler/saved-volumes.ts";
import { hasUnknownVolumes, volumeKey, volumesBy } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { ServiceSpec } from "#proto/gen/types.ts";
import { volumesOfService } from "#proto/model/data.ts";
import { isExternal, missingExternal } from "#specs/container/external-volumes.ts";

/** Whether a node has the volume or may have it, or whether a task or a restore is going to bring it. */
const isKnown = (tx: ReadTx, name: string): boolean =>
  volumesBy(tx, volumeKey.name(name)).length > 0 ||
  restoresOf(tx, new Set([name])).length > 0 ||
  Iterator.from(tx.all("service")).some(
    (service) => !service.pendingDelete && volumesOfService(service).some((source) => mayBeVolume(source, name)),
  ) ||
  Iterator.from(tx.all("node")).some((node) => hasUnknownVolumes(tx, node));

/** Returns a function that throws `not_found` if one of these services of a stack has an external volume that does not exist. */
export const externalVolumesCheck = (tx: ReadTx, specs: readonly ServiceSpec[]): ((spec: ServiceSpec) => void) => {
  const mountsOf = ({ task }: ServiceSpec) => task?.container?.mounts ?? [];
  const created = new Set(specs.flatMap(mountsOf).flatMap((mount) => (isExternal(mount) ? [] : mount.source)));
  return (spec) => {
    for (const [i, mount] of mountsOf(spec).entries()) {
      if (!isExternal(mount) || created.has(mount.source) || isKnown(tx, mount.source)) continue;
      const { reason, remedy } = missingExternal(mount.source);
      throw fieldError("not_found", `task.container.mounts[${i}].source`, reason, remedy);
    }
  };
};
