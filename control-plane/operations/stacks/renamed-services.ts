// A service that is renamed in its stack file keeps running under its former name, unless the deployment prunes it.
// Both would then write the same files, which destroys a database.

import { fieldError } from "#base/errors.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Mount, Service, ServiceSpec } from "#proto/gen/types.ts";
import { isLocalVolume } from "#proto/model/data.ts";
import { specName } from "#proto/model/object-names.ts";
import { isGlobal, isJob } from "#proto/model/service.ts";
import { SHIPPED_LABEL } from "#proto/model/shipped-files.ts";

const writtenBy = (spec: ServiceSpec | undefined): Mount[] =>
  (spec?.task?.container?.mounts ?? []).filter(
    (mount) => isLocalVolume(mount) && !mount.readOnly && !mount.source.includes("{{"),
  );

const placeOf = ({ source, target }: Mount): string => `${source}:${target}`;

const keepsRunning = ({ spec, pendingDelete }: Service): boolean =>
  !pendingDelete && !isJob(spec) && (isGlobal(spec) || spec!.replicas > 0);

/**
 * Finds new services that mount a volume in the same place as a service that is no longer in the file. Throws `conflict` for
 * a volume of shipped files. Other volumes may be shared on purpose, so they only cause a warning.
 * @param before the state without the deployment
 */
export const checkRenamedServices = (
  before: ReadTx,
  tx: ReadTx,
  stack: string,
  specs: readonly ServiceSpec[],
): string[] => {
  const names = new Set(specs.map(specName));
  const left = tx
    .servicesOfStack(stack)
    .filter((service) => keepsRunning(service) && !names.has(specName(service.spec)));
  const writers = new Map(left.flatMap(({ spec }) => writtenBy(spec).map((mount) => [placeOf(mount), specName(spec)])));
  const isNew = (spec: ServiceSpec): boolean => before.serviceByName(specName(spec))?.pendingDelete ?? true;
  return specs.filter(isNew).flatMap((spec) =>
    writtenBy(spec).flatMap((mount) => {
      const former = writers.get(placeOf(mount));
      if (former === undefined) return [];
      const reason = `${former} is not in this release, but keeps running, so it and ${specName(spec)} both write to volume ${mount.source}`;
      const remedy = `If it was renamed, add --prune, or run tsctl service rm ${former} first`;
      if (!(SHIPPED_LABEL in mount.labels)) return `${reason}. ${remedy}`;
      throw fieldError("conflict", "services", reason, `${remedy}. To run both, deploy them together`);
    }),
  );
};
