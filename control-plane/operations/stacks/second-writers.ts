// A renamed service or stack leaves the former one running, and two databases on one volume lose writes. But different programs often
// share a volume, so a service of a stack may begin to write beside another one only if that is evidently meant.

import { fieldError } from "#base/errors.ts";
import { programOf } from "#control-plane/operations/volumes/removed-services.ts";
import { volumeKey, volumesBy } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Service } from "#proto/gen/types.ts";
import { DATA_OF_LABEL, type DataMount, dataOfService, isUnnamed, isWritable, wantsDataOf } from "#proto/model/data.ts";
import { objectName, stackOf } from "#proto/model/object-names.ts";
import { isGlobal, isJob } from "#proto/model/service.ts";
import { matchesPlacement } from "#specs/constraint.ts";
import { isSharedVolume } from "#specs/same-node.ts";
import { repositoryOf } from "#specs/service-image.ts";

export const ADD_PRUNE = "If it was renamed, add --prune. To run both, deploy them together";

/** The volumes with a name to which a service keeps writing. */
const writtenBy = (service: Service | undefined): DataMount[] => {
  if (service === undefined || service.pendingDelete || isJob(service.spec)) return [];
  if (!isGlobal(service.spec) && service.spec!.replicas === 0) return [];
  const isCommon = (mount: DataMount): boolean => !isUnnamed(mount) && !mount.source.includes(".Service.");
  return dataOfService(service).filter((mount) => isWritable(mount) && isCommon(mount));
};

const writes = (service: Service | undefined, { source }: DataMount): boolean =>
  writtenBy(service).some((own) => own.source === source);

type Rival = { readonly other: Service; readonly mount: DataMount };

/** The services that write a volume to which `next` begins to write, on a node that it may use. Those of other stacks are found by the volume's owners. */
const rivalsOf = (tx: ReadTx, before: Service | undefined, next: Service): Rival[] =>
  writtenBy(next)
    .filter((mount) => stackOf(next) !== "" && !writes(before, mount))
    .flatMap((mount) => {
      const copies = volumesBy(tx, volumeKey.name(mount.source));
      const near = copies.filter(({ nodeId }) => matchesPlacement(tx.get("node", nodeId)!, next.spec!.task!.placement));
      if (copies.length > 0 && near.length === 0) return [];
      const owners = near.flatMap(({ owners }) => owners.flatMap(({ service }) => tx.serviceByName(service) ?? []));
      return [...tx.servicesOfStack(stackOf(next)), ...owners]
        .filter((other) => other.id !== next.id && writes(other, mount))
        .map((other) => ({ other, mount }));
    });

const filesOf = ({ kind, hostPath, source }: DataMount): string => (kind === "bind" ? hostPath : `volume ${source}`);

/**
 * For a rival that may be in the same file or not. A new service with its image may be the same one under another name. One that
 * exists already has run beside it, so only the same program counts. The label has no prefix, so that one file serves all previews.
 */
const refuseTwin = ({ other, mount }: Rival, before: Service | undefined, next: Service): void => {
  const [old, name] = [objectName(other), objectName(next)];
  const identityOf = before === undefined ? repositoryOf : programOf;
  const isTwin = wantsDataOf(next.spec, old) || identityOf(other) === identityOf(next);
  if (!isTwin || isSharedVolume(mount) || wantsDataOf(next.spec, name)) return;
  const reason = `${old} has the same image as ${name}, and both would write to ${filesOf(mount)}`;
  const label = `${DATA_OF_LABEL}=${name.replace(`${stackOf(next)}_`, "")}`;
  const renamed =
    stackOf(other) === stackOf(next)
      ? `it was renamed, add --prune, or remove ${old}`
      : `the stack was renamed, remove ${old} first`;
  throw fieldError(
    "conflict",
    "services",
    reason,
    `If ${renamed}. To run both, give ${name} the deploy label ${label}`,
  );
};

/**
 * For the services of a release. Throws `conflict`.
 * @param before the state without the deployment
 * @param isRollback its specs are fixed, so they can't confirm anything
 */
export const refuseNewWriters = (
  before: ReadTx,
  tx: ReadTx,
  deployed: readonly Service[],
  isRollback: boolean,
): void => {
  const ids = new Set(deployed.map(({ id }) => id));
  for (const next of deployed)
    for (const { other, mount } of rivalsOf(tx, before.get("service", next.id), next)) {
      if (stackOf(other) !== stackOf(next)) {
        if (!isRollback) refuseTwin({ other, mount }, before.get("service", next.id), next);
      } else if (!ids.has(other.id)) {
        const reason = `${objectName(other)} is not in this release, but stays, so it and ${objectName(next)} would both write to ${filesOf(mount)}`;
        throw fieldError("conflict", "services", reason, ADD_PRUNE);
      }
    }
};

/**
 * For a service that is created or updated by itself. Throws `conflict`.
 * @param deployedWith the ids of the services that the same deployment has created
 */
export const refuseNewTwin = (
  tx: ReadTx,
  before: Service | undefined,
  next: Service,
  deployedWith: readonly string[] = [],
): void => {
  const isReleased = ({ id }: Service): boolean =>
    tx.releasesOf(stackOf(next))[0]?.services.some((each) => each.serviceId === id && each.isDeployed) ?? false;
  const isInFile = (other: Service): boolean =>
    stackOf(other) === stackOf(next) && (deployedWith.includes(other.id) || (isReleased(other) && isReleased(next)));
  for (const rival of rivalsOf(tx, before, next)) if (!isInFile(rival.other)) refuseTwin(rival, before, next);
};
