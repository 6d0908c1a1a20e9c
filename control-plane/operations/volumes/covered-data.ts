// Refuses a change of mounts after which a replica would find other files where it has its data.

import { fieldError, type TswarmError } from "#base/errors.ts";
import { hasOneCopy } from "#control-plane/scheduler/volumes.ts";
import { volumeKey, volumesBy } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { DataPlace, Service, VolumeRecord } from "#proto/gen/types.ts";
import { type DataMount, dataOfService, isInside, isUnnamed, isWritable, withPaths } from "#proto/model/data.ts";
import { nodeNameOr, objectName } from "#proto/model/object-names.ts";
import { isGlobal } from "#proto/model/service.ts";
import { SHIPPED_CHOSEN_LABEL, SHIPPED_LABEL } from "#proto/model/shipped-files.ts";
import { matchesPlacement } from "#specs/constraint.ts";
import {
  asPlace,
  copiesOf,
  type Former,
  fieldOf,
  isInView,
  placeAround,
  placesOf,
  showSameFiles,
  successorOf,
} from "./data-places.ts";
import { withServiceName } from "./stack-volumes.ts";

export const nodeOf = (tx: ReadTx, { nodeId }: VolumeRecord): string => nodeNameOr(tx.get("node", nodeId), nodeId);

export const removal = (tx: ReadTx, volume: VolumeRecord): string =>
  `tsctl volume rm --force --node ${nodeOf(tx, volume)} ${volume.name}`;

const slotIn = ({ owners }: VolumeRecord, { name }: Former): number | undefined =>
  owners.find(({ service }) => service === name)?.slot;

/** The places whose files a new mount hides, or whose volumes it replaces. */
const coveredBy = (mount: DataMount, former: Former, next: readonly DataPlace[]): DataPlace[] => {
  const below = former.places.filter(({ target }) => isInside(target, mount.target));
  // A volume without a name inside another mount is meant to hide files, such as node_modules.
  if (below.length > 0 || isUnnamed(mount) || !isWritable(mount))
    return below.filter((place) => !isInView(place, next) && successorOf(place, former, next) === undefined);
  const around = placeAround(mount.target, former.places);
  return around ? [around] : [];
};

/** `left` has the files of `place`, where the service would mount `volume`. */
type Covering = {
  readonly former: Former;
  readonly place: DataPlace;
  readonly left: VolumeRecord;
  readonly mount: DataMount;
  readonly volume: string;
};

const stopText = ({ name, isGlobal }: Former): string => `If ${name} runs, ${isGlobal ? "remove it" : "scale it to 0"}`;

const cloneText = (tx: ReadTx, { left, volume }: Covering): string =>
  `tsctl volume clone --from ${nodeOf(tx, left)} --node ${nodeOf(tx, left)} ${left.name} ${volume}`;

const emptyError = (tx: ReadTx, field: string, covering: Covering): TswarmError => {
  const { former, place, left, mount, volume } = covering;
  // A shipped folder would not send its files to a volume that exists.
  const create =
    SHIPPED_LABEL in mount.labels
      ? "give the mount x-ship: copy, or x-ship: volume for none of this machine's files"
      : `tsctl volume create --node ${nodeOf(tx, left)} ${volume}`;
  const what = mount.hostPath || volume;
  if (!isInside(place.target, mount.target)) {
    const reason = `${what} would hide any files that ${mount.target} has in volume ${left.name}`;
    return fieldError(
      "conflict",
      field,
      reason,
      `If there are any, copy them to the new mount first. To go on: ${create}`,
    );
  }
  const clone = `${stopText(former)}. Run ${cloneText(tx, covering)}`;
  const keep = isInside(mount.target, place.target) ? clone : `${clone}. Then mount it at ${place.target}`;
  const reason = `the files of ${place.target} are in volume ${left.name}, and ${what} would begin without them`;
  return fieldError("conflict", field, reason, `${keep}. To go on without them: ${create}`);
};

const outdatedError = (tx: ReadTx, field: string, covering: Covering, earlier: VolumeRecord): TswarmError => {
  const { former, place, left } = covering;
  const reason = `${former.name} has used volume ${left.name} after ${earlier.name}, so ${place.target} would lack its latest writes`;
  const withLater = `${removal(tx, earlier)} && ${cloneText(tx, covering)}`;
  const remedy = `${stopText(former)}. To go on with the later files: ${withLater}. With the earlier ones: ${removal(tx, left)}`;
  return fieldError("conflict", field, reason, remedy);
};

const checkCovering = (tx: ReadTx, service: Service, covering: Covering): void => {
  const { former, place, left, mount, volume } = covering;
  const isOnEachNode = volume === mount.source && !hasOneCopy(service);
  const isInReach = ({ nodeId }: VolumeRecord): boolean =>
    isOnEachNode ? nodeId === left.nodeId : matchesPlacement(tx.get("node", nodeId)!, service.spec!.task!.placement);
  const copies = volumesBy(tx, volumeKey.name(volume)).filter(isInReach);
  const field = former.isGlobal === isGlobal(service.spec) ? fieldOf(service.spec!, mount) : "serviceMode";
  if (copies.length === 0 && !(SHIPPED_CHOSEN_LABEL in mount.labels)) throw emptyError(tx, field, covering);
  // A user has provided a volume that the service has never written. Nothing records that of a global service.
  const isOutdated = (copy: VolumeRecord): boolean =>
    (former.isGlobal || slotIn(copy, former) !== undefined) && copy.usedAt < left.usedAt;
  const isSamePath = isInside(place.target, mount.target) && isInside(mount.target, place.target);
  if (isSamePath && copies.length > 0 && copies.every(isOutdated)) throw outdatedError(tx, field, covering, copies[0]!);
};

const SLOT = /\{\{\s*\.Task\.Slot\s*\}\}/g;

/** Throws `conflict`. Another mode gives the volumes without a name other names, so it counts as a change of mounts. */
export const refuseCovering = (tx: ReadTx, former: Former, service: Service): void => {
  const withImage = { ...service, data: withPaths(service.data, former.imageVolumes) };
  const data = dataOfService(withImage).map((mount) => withServiceName(mount, objectName(service)));
  const next = placesOf(withImage);
  for (const mount of data.filter(({ source }) => !former.places.some((place) => place.source === source)))
    for (const place of coveredBy(mount, former, next).filter((each) => !showSameFiles(each, asPlace(mount))))
      for (const left of copiesOf(tx, former, place)) {
        const slot = slotIn(left, former) ?? 1;
        const volume = mount.source.replace(SLOT, String(slot));
        if (!volume.includes("{{")) checkCovering(tx, service, { former, place, left, mount, volume });
      }
};
