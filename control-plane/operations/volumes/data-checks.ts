// Refuses changes of a service after which a replica would start without its data, or with that of another one.

import { fieldError } from "#base/errors.ts";
import { isOnServer } from "#control-plane/scheduler/host-paths.ts";
import { volumeKey, volumesBy } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type Service, ServiceMode, UpdateState, type VolumeRecord } from "#proto/gen/types.ts";
import { type DataMount, dataNameOf, dataNameOfService, volumesOfService } from "#proto/model/data.ts";
import { objectName, stackOf } from "#proto/model/object-names.ts";
import { SHIPPED_LABEL } from "#proto/model/shipped-files.ts";
import { isLive, isRunning } from "#proto/model/task.ts";
import { mostReplicas, sharingRemedy, undecidedData } from "#specs/replica-data.ts";
import { coveringOf, nodeOf, refuseCovering } from "./covered-data.ts";
import { asFormer, fieldOf } from "./data-places.ts";
import { removedWith } from "./removed-services.ts";
import { mayBeVolume } from "./stack-volumes.ts";

/** Replicas that have their copies already keep them, so only further replicas and new mounts must choose. */
const refuseUndecided = (tx: ReadTx, before: Service | undefined, service: Service): void => {
  const spec = service.spec!;
  const grows = before === undefined || mostReplicas(spec) > mostReplicas(before.spec!);
  const known = grows ? [] : undecidedData(before.spec!).map(({ source }) => source);
  const isShared = (mount: DataMount): boolean => Iterator.from(tx.all("node")).some((node) => isOnServer(node, mount));
  const mount = undecidedData(spec).find((each) => !known.includes(each.source) && !isShared(each));
  if (mount === undefined) return;
  const what = mount.kind === "bind" ? mount.hostPath : (mount.labels[SHIPPED_LABEL] ?? `volume ${mount.source}`);
  const reason = `the replicas of ${objectName(service)} write to ${what}, and nothing says whether they should share it`;
  throw fieldError("conflict", fieldOf(spec, mount), reason, sharingRemedy(mount));
};

const removal = (tx: ReadTx, volume: VolumeRecord): string =>
  `tsctl volume rm --force --node ${nodeOf(tx, volume)} ${volume.name}`;

/** Replicas that are stopped together may need this long to end. */
const SAME_STOP_MS = 300_000;

/** Scaling down can keep a high slot. If the service later starts from nothing, only the user knows whose files count. */
const refuseOutdated = (tx: ReadTx, service: Service): void => {
  const { spec } = service;
  const name = objectName(service);
  const owned = volumesBy(tx, volumeKey.owner(name)).filter(({ usedAt }) => usedAt > 0);
  if (owned.length < 2 || spec!.serviceMode !== ServiceMode.REPLICATED) return;
  if (tx.tasksOfService(service.id).some(isLive)) return;
  const slotOf = ({ owners }: VolumeRecord): number => owners.find((owner) => owner.service === name)!.slot;
  const sources = volumesOfService(service);
  /** The same for the copies that replicas have of one mount. Undefined if the service no longer mounts it. */
  const mountOf = ({ name: volume }: VolumeRecord): string | undefined =>
    dataNameOf(volume) ? volume.replace(/\.\d+\./, ".") : sources.find((source) => mayBeVolume(source, volume));
  for (const [mount, copies] of Map.groupBy(owned, mountOf)) {
    const [newest] = copies.sort((a, b) => b.usedAt - a.usedAt) as [VolumeRecord];
    const chosen = copies.find((copy) => slotOf(copy) <= spec!.replicas);
    if (mount === undefined || chosen === undefined || newest.usedAt - chosen.usedAt <= SAME_STOP_MS) continue;
    const clone = chosen.name === newest.name ? "" : ` && tsctl volume clone ${newest.name} ${chosen.name}`;
    throw fieldError(
      "conflict",
      "replicas",
      `${name}.${slotOf(chosen)} would start with volume ${chosen.name} on ${nodeOf(tx, chosen)}, but ${name}.${slotOf(newest)} has used ${newest.name} on ${nodeOf(tx, newest)} later`,
      `To go on with the later files: ${removal(tx, chosen)}${clone}. With the earlier ones: ${removal(tx, newest)}. To keep both, start ${slotOf(newest)} replicas`,
    );
  }
};

/** Throws `conflict`. @param before undefined for a new service */
export const checkData = (tx: ReadTx, before: Service | undefined, service: Service): void => {
  refuseUndecided(tx, before, service);
  const former = before ? asFormer(tx, before) : removedWith(tx, stackOf(service), dataNameOfService(service));
  if (former !== undefined) refuseCovering(tx, former, service);
  refuseOutdated(tx, service);
};

/** The part of `checkData` for a rollback. An update that does not get its tasks running can always be undone. */
export const checkRollbackData = (tx: ReadTx, before: Service, service: Service): void => {
  const state = before.updateStatus?.state;
  const runs = tx.tasksOfService(before.id).some((task) => isRunning(task) && task.specVersion === before.specVersion);
  const hasFailed = state === UpdateState.UPDATE_PAUSED || (state === UpdateState.UPDATE_UPDATING && !runs);
  const issue = hasFailed ? undefined : coveringOf(tx, asFormer(tx, before), service, true);
  // The usual remedies change the service, and a rollback would then undo that change instead.
  const remedy =
    "Make this change by an update or a deployment, which says how to keep the files or to go on without them";
  if (issue !== undefined) throw fieldError("conflict", issue.field, issue.reason, remedy);
};
