// A stack file doesn't say that a service was renamed. So a new service counts as the successor of one that is no longer in the
// file if it would use the same data in the same place.

import { fieldError } from "#base/errors.ts";
import { carryData } from "#control-plane/operations/volumes/data-names.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import type { Service } from "#proto/gen/types.ts";
import { type DataMount, dataNameOfService, dataOfService, isUnnamed, isWritable } from "#proto/model/data.ts";
import { objectName } from "#proto/model/object-names.ts";
import { isGlobal, isJob } from "#proto/model/service.ts";
import { withoutDigest } from "#proto/model/used-images.ts";
import { splitName } from "#specs/image-filters.ts";

const repositoryOf = ({ spec }: Service): string => splitName(withoutDigest(spec!.task!.container!.image)).repository;

/** The data of `former` that `next` means too. Without a name for it, the image must say that both are the same program. */
const commonData = (former: Service, next: Service): DataMount | undefined => {
  const data = { name: dataNameOfService(former), imageVolumes: former.data?.imageVolumes ?? [] };
  const written = dataOfService({ spec: next.spec, data }).filter(isWritable);
  const same = dataOfService(former).filter(
    (mount) =>
      isWritable(mount) && written.some(({ source, target }) => source === mount.source && target === mount.target),
  );
  const isNamed = (mount: DataMount): boolean => !isUnnamed(mount) && !mount.source.includes(".Service.");
  return same.find(isNamed) ?? (repositoryOf(former) === repositoryOf(next) ? same.find(isUnnamed) : undefined);
};

const keepsRunning = ({ spec, pendingDelete }: Service): boolean =>
  !pendingDelete && (isGlobal(spec) || spec!.replicas > 0);

const refuseSecondWriter = (former: Service, next: Service, mount: DataMount): never => {
  const [old, name] = [objectName(former), objectName(next)];
  const files = mount.kind === "bind" ? mount.hostPath : `volume ${mount.source}`;
  const outcome = isUnnamed(mount)
    ? `${name} would begin without its files in ${mount.target}`
    : `it and ${name} would both write to ${files}`;
  const remedy = "If it was renamed, add --prune. To run both, deploy them together";
  throw fieldError("conflict", "services", `${old} is not in this release, but stays, so ${outcome}`, remedy);
};

const refuseAmbiguous = (formers: readonly Service[], nexts: readonly Service[]): never => {
  const [olds, names] = [formers, nexts].map((services) => services.map(objectName).join(" or "));
  const reason = `${names} may be the new name of ${olds}, so it is unclear which service gets the data`;
  throw fieldError("conflict", "services", reason, "Rename, add and remove these services in separate deployments");
};

/**
 * Gives each renamed service the volumes of its former name. Throws `conflict` if the former service stays.
 * @param before the state without the deployment
 * @param deployed the services of the release, as they were written
 */
export const followRenames = (before: ReadTx, tx: Tx, stack: string, deployed: readonly Service[]): void => {
  const names = new Set(deployed.map(objectName));
  const left = before
    .servicesOfStack(stack)
    .filter((service) => !service.pendingDelete && !isJob(service.spec) && !names.has(objectName(service)))
    .map(({ id }) => tx.get("service", id)!);
  const added = deployed.filter((service) => before.serviceByName(objectName(service))?.pendingDelete ?? true);
  const renames = left.flatMap((former) =>
    added.flatMap((next) => {
      const mount = commonData(former, next);
      return mount === undefined ? [] : { former, next, mount };
    }),
  );
  const carried = renames.filter(({ former, next }) => former.pendingDelete && !isJob(next.spec));
  for (const { former, next, mount } of renames)
    if (keepsRunning(former) || (!former.pendingDelete && isUnnamed(mount))) refuseSecondWriter(former, next, mount);
  for (const { former, next } of carried) {
    const rivals = carried.filter((other) => other.former === former || other.next === next);
    if (rivals.length === 1) carryData(tx, former, tx.get("service", next.id)!);
    // Named volumes are found by their names.
    else if (dataOfService(former).some(isUnnamed))
      refuseAmbiguous([...new Set(rivals.map((each) => each.former))], [...new Set(rivals.map((each) => each.next))]);
  }
};
