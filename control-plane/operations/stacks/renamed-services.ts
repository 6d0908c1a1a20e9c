// A stack file doesn't say that a service was renamed. So a new service counts as the successor of one that is no longer in the
// file if it would use the same data in the same place.

import { fieldError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { carryData } from "#control-plane/operations/volumes/data-names.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import type { Service } from "#proto/gen/types.ts";
import { type DataMount, dataNameOfService, dataOfService, isUnnamed, isWritable } from "#proto/model/data.ts";
import { objectName, STACK_LABEL } from "#proto/model/object-names.ts";
import { isGlobal, isJob } from "#proto/model/service.ts";
import { withoutDigest } from "#proto/model/used-images.ts";
import { splitName } from "#specs/image-filters.ts";
import { isSharedVolume } from "#specs/same-node.ts";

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

const filesOf = ({ kind, hostPath, source }: DataMount): string => (kind === "bind" ? hostPath : `volume ${source}`);

const refuseSecondWriter = (former: Service, next: Service, mount: DataMount): never => {
  const [old, name] = [objectName(former), objectName(next)];
  const outcome = isUnnamed(mount)
    ? `${name} would begin without its files in ${mount.target}`
    : `it and ${name} would both write to ${filesOf(mount)}`;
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

/**
 * For a service of a stack that is created by itself, as Docker's client does. Nobody knows the rest of its file, so only a
 * service with the same image, command and variables counts as its former name. Throws `conflict` if both would write to the same files.
 */
export const followSingleRename = (tx: Tx, next: Service): Service => {
  const stack = next.spec!.annotations!.labels[STACK_LABEL];
  if (stack === undefined || isJob(next.spec)) return next;
  const programOf = (service: Service): unknown => {
    const { command, args, env } = service.spec!.task!.container!;
    return [repositoryOf(service), command, args, env];
  };
  const twins = tx
    .servicesOfStack(stack)
    .filter((other) => other.id !== next.id && !isJob(other.spec) && sameData(programOf(other), programOf(next)));
  for (const former of twins) {
    const mount = commonData(former, next);
    if (mount === undefined || isUnnamed(mount) || isSharedVolume(mount) || !keepsRunning(former)) continue;
    const remedy = `If it was renamed, add --prune. To run both, deploy the stack with tsctl`;
    const reason = `${objectName(former)} is the same program, and both would write to ${filesOf(mount)}`;
    throw fieldError("conflict", "name", reason, remedy);
  }
  const removed = twins.filter((former) => former.pendingDelete && commonData(former, next) !== undefined);
  if (removed.length === 1) carryData(tx, removed[0]!, next);
  return tx.get("service", next.id)!;
};
