// A stack file doesn't say that a service was renamed. So a new service counts as the successor of one that is no longer in the
// file if it would use the same data in the same place.

import { fieldError } from "#base/errors.ts";
import { someOf } from "#base/text/some-of.ts";
import { coveringOf, refuseCovering } from "#control-plane/operations/volumes/covered-data.ts";
import { carryData, dataOfRemoved, type Orphan, orphansOf } from "#control-plane/operations/volumes/data-names.ts";
import { asFormer, type Former } from "#control-plane/operations/volumes/data-places.ts";
import {
  fingerprintOf,
  programOf,
  removedFrom,
  removedWith,
  volumesByDataName,
} from "#control-plane/operations/volumes/removed-services.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import type { RemovedService, ReplicaData, Service } from "#proto/gen/types.ts";
import {
  DATA_OF_LABEL,
  type DataMount,
  dataNameOfService,
  dataOfService,
  isUnnamed,
  isWritable,
  wantsDataOf,
} from "#proto/model/data.ts";
import { objectName, stackOf } from "#proto/model/object-names.ts";
import { isJob } from "#proto/model/service.ts";
import { repositoryOf } from "#specs/service-image.ts";
import { ADD_PRUNE, refuseNewTwin, refuseNewWriters } from "./second-writers.ts";

/** Docker's client creates the services of a deployment within this time after it has pruned the stack. */
const SAME_DEPLOYMENT_MS = 60_000;

/** Whether the service's label has decided which volumes it has: its own, or those of a removed service. */
const hasChosen = (tx: ReadTx, next: Service): boolean => {
  const former = removedWith(tx, stackOf(next), dataNameOfService(next));
  return wantsDataOf(next.spec, objectName(next)) || (former !== undefined && wantsDataOf(next.spec, former.name));
};

const replicaDataOf = (service: Service): ReplicaData => ({
  name: dataNameOfService(service),
  imageVolumes: service.data?.imageVolumes ?? [],
});

const carry = (tx: Tx, former: string, data: ReplicaData, { id }: Service): Service => {
  const next = tx.get("service", id)!;
  const heir = { ...next, data: carryData(tx, former, data, next.spec!) };
  tx.put("service", heir);
  return heir;
};

/** The data of `former` that `next` means too. Without a name for it, the label or else the image must say so. */
const commonData = (tx: ReadTx, former: Service, next: Service): DataMount | undefined => {
  const written = dataOfService({ spec: next.spec, data: replicaDataOf(former) }).filter(isWritable);
  const same = dataOfService(former).filter(
    (mount) =>
      isWritable(mount) && written.some(({ source, target }) => source === mount.source && target === mount.target),
  );
  const isNamed = (mount: DataMount): boolean => !isUnnamed(mount) && !mount.source.includes(".Service.");
  const hasSameImage = repositoryOf(former) === repositoryOf(next);
  const isSuccessor = wantsDataOf(next.spec, objectName(former)) || (hasSameImage && !hasChosen(tx, next));
  return same.find(isNamed) ?? (isSuccessor ? dataOfService(former).find(isUnnamed) : undefined);
};

type Rename = { readonly former: Service; readonly next: Service; readonly mount: DataMount };

/** Common named data says more about two services than a common image. */
const possibleRenames = (tx: ReadTx, left: readonly Service[], added: readonly Service[]): Rename[] => {
  const pairs = left.flatMap((former) =>
    added.flatMap((next) => {
      const mount = commonData(tx, former, next);
      return mount === undefined ? [] : { former, next, mount };
    }),
  );
  const byName = new Set(pairs.flatMap(({ former, next, mount }) => (isUnnamed(mount) ? [] : [former, next])));
  return pairs.filter(({ former, next, mount }) => !isUnnamed(mount) || !(byName.has(former) || byName.has(next)));
};

const refuseLeftBehind = (former: Service, next: Service, mount: DataMount): never => {
  const reason = `${objectName(former)} is not in this release, but stays, so ${objectName(next)} would begin without its files in ${mount.target}`;
  throw fieldError("conflict", "services", reason, ADD_PRUNE);
};

const refuseAmbiguous = (formers: readonly Service[], nexts: readonly Service[]): never => {
  const [olds, names] = [formers, nexts].map((services) => services.map(objectName).join(" or "));
  const reason = `${names} may be the new name of ${olds}, so it is unclear which service gets the data`;
  const remedy = `Give each new service the deploy label ${DATA_OF_LABEL} with its former name, or with its own to begin empty`;
  throw fieldError("conflict", "services", reason, remedy);
};

const toBeginEmpty = (next: Service): string =>
  `To begin empty, give it the deploy label ${DATA_OF_LABEL}=${objectName(next)}`;

const refuseOrphans = (orphans: readonly Orphan[], next: Service): never => {
  const left = someOf(orphans.map(({ removed, volume }) => `${removed.name} has left volume ${volume}`));
  const reason = `${left}, and ${objectName(next)} may be its new name, but would begin without those files`;
  const label = `${DATA_OF_LABEL}=${orphans[0]!.removed.name}`;
  const remedy = `If it was renamed, give it a deploy label such as ${label}. ${toBeginEmpty(next)}`;
  throw fieldError("conflict", "services", reason, remedy);
};

/** Whether the service has neither had another name or an earlier life, nor says that it should begin empty. */
const mayBeRenamed = (tx: ReadTx, next: Service): boolean => {
  const [stack, name] = [stackOf(next), dataNameOfService(next)];
  if (isJob(next.spec) || hasChosen(tx, next)) return false;
  return removedWith(tx, stack, name) === undefined && !volumesByDataName(tx, stack).has(name);
};

/**
 * For a new service whose image has left volumes in its stack. Throws `conflict`, unless they are surely its own.
 * @param isFormerName whether the removed service is this one under another name
 */
const followRemoved = (tx: Tx, next: Service, isFormerName: (removed: RemovedService) => boolean): void => {
  if (!mayBeRenamed(tx, next)) return;
  // A label that has found nothing may be mistyped, and may be meant for another image.
  const hasLabel = DATA_OF_LABEL in next.spec!.annotations!.labels;
  const mayBeMeant = ({ removed }: Orphan): boolean => hasLabel || removed.repository === repositoryOf(next);
  const orphans = orphansOf(tx, stackOf(next)).filter(mayBeMeant);
  if (orphans.length === 0) return;
  const [former, rival] = orphans.map(({ removed }) => removed).filter(isFormerName);
  if (former === undefined || rival !== undefined) refuseOrphans(orphans, next);
  else carry(tx, former.name, dataOfRemoved(former), next);
};

/** For a new service with the image of services that have left. Throws `conflict` unless its mounts could follow those of one. */
const refuseOtherMounts = (tx: ReadTx, formers: readonly Former[], next: Service): void => {
  const withData = formers.filter(({ places }) => places.length > 0);
  const issues = withData.map((former) => coveringOf(tx, former, next));
  const [issue] = issues;
  if (issue === undefined || issues.includes(undefined) || !mayBeRenamed(tx, next)) return;
  const otherwise = `If it is another service than ${withData[0]!.name}, give it the deploy label ${DATA_OF_LABEL}=${objectName(next)}`;
  throw fieldError("conflict", "services", issue.reason, `${issue.remedy}. ${otherwise}`);
};

/**
 * Gives each renamed service the volumes of its former name. Throws `conflict` if the former service stays, or if it is unclear.
 * @param before the state without the deployment
 * @param deployed the services of the release, as they were written
 * @param isRollback its specs are fixed, so they can't choose
 */
export const followRenames = (
  before: ReadTx,
  tx: Tx,
  stack: string,
  deployed: readonly Service[],
  isRollback = false,
): void => {
  const names = new Set(deployed.map(objectName));
  const left = before
    .servicesOfStack(stack)
    .filter((service) => !service.pendingDelete && !isJob(service.spec) && !names.has(objectName(service)))
    .map(({ id }) => tx.get("service", id)!);
  const added = deployed.filter((service) => before.serviceByName(objectName(service))?.pendingDelete ?? true);
  refuseNewWriters(before, tx, deployed, isRollback);
  const renames = possibleRenames(tx, left, added);
  // A label or an earlier life has given these their volumes already.
  const formerNames = new Set(left.map(dataNameOfService));
  const isDecided = (next: Service): boolean => hasChosen(tx, next) || formerNames.has(dataNameOfService(next));
  const chosen = new Set(added.filter(isDecided).map(dataNameOfService));
  const isOpen = (service: Service): boolean => !chosen.has(dataNameOfService(service));
  const mayPair = (former: Service, next: Service): boolean =>
    dataNameOfService(former) === dataNameOfService(next) || (isOpen(former) && isOpen(next));
  const carried = renames.filter(
    ({ former, next }) => former.pendingDelete && !isJob(next.spec) && mayPair(former, next),
  );
  for (const { former, next, mount } of renames)
    if (!former.pendingDelete && isUnnamed(mount)) refuseLeftBehind(former, next, mount);
  for (const { former, next } of carried) {
    const rivals = carried.filter((other) => other.former === former || other.next === next);
    if (rivals.length === 1) {
      const heir = carry(tx, objectName(former), replicaDataOf(former), next);
      if (!isRollback) refuseCovering(tx, asFormer(tx, former), heir);
    }
    // Named volumes are found by their names.
    else if (dataOfService(former).some(isUnnamed))
      refuseAmbiguous([...new Set(rivals.map((each) => each.former))], [...new Set(rivals.map((each) => each.next))]);
  }
  if (isRollback) return;
  const isPaired = ({ id }: Service): boolean => renames.some(({ former, next }) => former.id === id || next.id === id);
  for (const { id } of added) {
    followRemoved(tx, tx.get("service", id)!, () => false);
    const next = tx.get("service", id)!;
    const similar = left.filter(
      (former) => !isPaired(former) && !isPaired(next) && repositoryOf(former) === repositoryOf(next),
    );
    refuseOtherMounts(
      tx,
      similar.map((former) => asFormer(tx, former)),
      next,
    );
  }
};

/** Throws `conflict` if a service of an earlier deployment, which stays, may be the former name of the new one. */
const refuseTwin = (tx: ReadTx, former: Service, next: Service): void => {
  const mount = commonData(tx, former, next);
  if (mount === undefined || !isUnnamed(mount) || !mayBeRenamed(tx, next)) return;
  const reason = `${objectName(former)} has the same image, and ${objectName(next)} would begin without its files in ${mount.target}`;
  const remedy = `If it was renamed, add --prune, and give it the deploy label ${DATA_OF_LABEL}=${objectName(former)}. ${toBeginEmpty(next)}`;
  throw fieldError("conflict", "name", reason, remedy);
};

/** Whether a part of the stack is from before this time. Otherwise the whole stack was removed, and any service may return. */
const hasLastedSince = (tx: ReadTx, stack: string, time: number): boolean =>
  [...tx.servicesOfStack(stack), ...tx.all("network")].some(
    (part) => stackOf(part) === stack && !part.pendingDelete && (part.meta?.createdAt ?? time) < time,
  );

/**
 * For a service of a stack that is created by itself, as Docker's client does after it has pruned the stack. Nobody knows the
 * rest of its file, so it gets volumes only from a service with the same image, command and variables. Throws `conflict`.
 * @param deployedWith the ids of the services that the same deployment has created
 */
export const followSingleRename = (
  tx: Tx,
  { now }: WriteContext,
  next: Service,
  deployedWith: readonly string[],
): Service => {
  const stack = stackOf(next);
  if (stack === "" || isJob(next.spec)) return next;
  refuseNewTwin(tx, undefined, next, deployedWith);
  const others = tx
    .servicesOfStack(stack)
    .filter(
      ({ id, spec, pendingDelete }) => id !== next.id && !isJob(spec) && !pendingDelete && !deployedWith.includes(id),
    );
  for (const other of others) refuseTwin(tx, other, next);
  const isPruned = ({ at }: RemovedService): boolean => now - at <= SAME_DEPLOYMENT_MS && hasLastedSince(tx, stack, at);
  followRemoved(tx, next, (removed) => removed.fingerprint.equals(fingerprintOf(next)) && isPruned(removed));
  const heir = tx.get("service", next.id)!;
  const twins = others.filter((other) => programOf(other) === programOf(next));
  const pruned = removedFrom(tx, stack).filter(
    (removed) => removed.repository === repositoryOf(next) && isPruned(removed),
  );
  refuseOtherMounts(tx, [...twins.map((twin) => asFormer(tx, twin)), ...pruned], heir);
  return heir;
};
