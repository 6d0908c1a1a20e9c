// Refuses a change of mounts after which a replica would find other files where it has its data.

import { fieldError, type Issue, issueOf } from "#base/errors.ts";
import { hasOneCopy } from "#control-plane/scheduler/volumes.ts";
import { volumeKey, volumesBy } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { DataPlace, Node, Service, VolumeRecord } from "#proto/gen/types.ts";
import { isInside, withPaths } from "#proto/model/data.ts";
import { nodeNameOr } from "#proto/model/object-names.ts";
import { isGlobal } from "#proto/model/service.ts";
import { SHIPPED_CHOSEN_LABEL, SHIPPED_LABEL } from "#proto/model/shipped-files.ts";
import { matchesPlacement } from "#specs/constraint.ts";
import { type Change, changesOf, copiesOf, type Former, fieldOf, type Place, placesOf } from "./data-places.ts";

export const nodeOf = (tx: ReadTx, { nodeId }: VolumeRecord): string => nodeNameOr(tx.get("node", nodeId), nodeId);

const slotIn = ({ owners }: VolumeRecord, { name }: Former): number | undefined =>
  owners.find(({ service }) => service === name)?.slot;

/** A label of a service: the mounts, separated by commas, whose files its program no longer needs at their targets. */
const FORMER_MOUNTS_LABEL = "tswarm.former-mounts";

const textOf = ({ source, target, hostPath, device, subpath }: DataPlace): string =>
  `${hostPath || device || source}${subpath && `/${subpath}`}:${target}`;

const labelText = (place: DataPlace): string =>
  `give the service the deploy label ${FORMER_MOUNTS_LABEL}=${textOf(place)}`;

/** `left` has the files of `place`, where the service would mount `volume`. */
type Covering = {
  readonly former: Former;
  readonly place: DataPlace;
  readonly left: VolumeRecord;
  readonly mount: Place;
  readonly volume: string;
};

const stopText = ({ name, isGlobal }: Former): string => `If ${name} runs, ${isGlobal ? "remove it" : "scale it to 0"}`;

const cloneText = (tx: ReadTx, { left, volume }: Covering): string =>
  `tsctl volume clone --from ${nodeOf(tx, left)} --node ${nodeOf(tx, left)} ${left.name} ${volume}`;

const emptyIssue = (tx: ReadTx, field: string, covering: Covering): Issue => {
  const { former, place, left, mount, volume } = covering;
  // A shipped folder would not send its files to a volume that exists.
  const create =
    SHIPPED_LABEL in mount.labels
      ? "give the mount x-ship: copy, or x-ship: volume for none of this machine's files"
      : `tsctl volume create --node ${nodeOf(tx, left)} ${volume}`;
  const what = mount.hostPath || volume;
  if (!isInside(place.target, mount.target)) {
    const reason = `${what} would hide any files that ${mount.target} has in volume ${left.name}`;
    return issueOf(field, reason, `If there are any, copy them to the new mount first. To go on: ${create}`);
  }
  const clone = `${stopText(former)}. Run ${cloneText(tx, covering)}`;
  const keep = isInside(mount.target, place.target) ? clone : `${clone}. Then mount it at ${place.target}`;
  const reason = `the files of ${place.target} are in volume ${left.name}, and ${what} would begin without them`;
  return issueOf(field, reason, `${keep}. To go on without them: ${create}`);
};

const outdatedIssue = (field: string, { former, place, left }: Covering, earlier: VolumeRecord): Issue => {
  const reason = `${former.name} has used volume ${left.name} after ${earlier.name}, so ${place.target} would lack its latest writes`;
  return issueOf(field, reason, `Keep the present mount. To go on with the earlier files, ${labelText(place)}`);
};

/** The files stay where they are, but the record of their former volume no longer keeps the replica there. */
const untiedIssue = (tx: ReadTx, field: string, { former, place, left, volume }: Covering): Issue => {
  const reason = `${place.hostPath} would belong to volume ${volume}, so ${former.name} could start on a node without its files`;
  return issueOf(field, reason, `To keep it there: tsctl volume create --node ${nodeOf(tx, left)} ${volume}`);
};

const issueOfVolume = (tx: ReadTx, service: Service, covering: Covering, hasSameFiles: boolean): Issue | undefined => {
  const { former, place, left, mount, volume } = covering;
  const isOnEachNode = volume === mount.source && !hasOneCopy(service);
  const isAllowed = (node: Node): boolean => matchesPlacement(node, service.spec!.task!.placement);
  const isInReach = ({ nodeId }: VolumeRecord): boolean =>
    isOnEachNode || hasSameFiles ? nodeId === left.nodeId : isAllowed(tx.get("node", nodeId)!);
  const copies = volumesBy(tx, volumeKey.name(volume)).filter(isInReach);
  const field = former.isGlobal === isGlobal(service.spec) ? fieldOf(service.spec!, mount) : "serviceMode";
  if (hasSameFiles) {
    const mayMove = Iterator.from(tx.all("node")).some((node) => node.id !== left.nodeId && isAllowed(node));
    if (copies.length === 0 && mayMove && !isGlobal(service.spec)) return untiedIssue(tx, field, covering);
    return undefined;
  }
  if (copies.length === 0 && !(SHIPPED_CHOSEN_LABEL in mount.labels)) return emptyIssue(tx, field, covering);
  // A user has provided a volume that the service has never written. Nothing records that of a global service.
  const isOutdated = (copy: VolumeRecord): boolean =>
    (former.isGlobal || slotIn(copy, former) !== undefined) && copy.usedAt < left.usedAt;
  const isSamePath = isInside(place.target, mount.target) && isInside(mount.target, place.target);
  return isSamePath && copies.length > 0 && copies.every(isOutdated)
    ? outdatedIssue(field, covering, copies[0]!)
    : undefined;
};

const SLOT = /\{\{\s*\.Task\.Slot\s*\}\}/g;

const unconfirmedIssue = (former: Former, service: Service, { place, next }: Change): Issue =>
  issueOf(
    fieldOf(service.spec!, next),
    `${former.name} has its data in ${textOf(place)}, and with ${textOf(next)} it would no longer find those files in ${place.target}`,
    `Keep the former mount. If the program will find its files, or needs none, ${labelText(place)}`,
  );

/**
 * Why the service can't follow `former`. A user confirms a new volume by providing it, and any other change by a label. Another
 * mode gives the volumes without a name other names, so it counts as a change of mounts.
 * @param isRollback its spec can't get a label, and its program has run with these mounts
 */
export const coveringOf = (tx: ReadTx, former: Former, service: Service, isRollback = false): Issue | undefined => {
  if (former.places.length === 0) return undefined;
  const label = `,${service.spec!.annotations!.labels[FORMER_MOUNTS_LABEL] ?? ""},`.replace(/\s*,\s*/g, ",");
  const places = placesOf({ ...service, data: withPaths(service.data, former.imageVolumes) });
  for (const change of changesOf(former.places, places)) {
    const { place, next: mount, kind } = change;
    const copies = label.includes(`,${textOf(place)},`) ? undefined : copiesOf(tx, former, place);
    if (copies === undefined || (copies.length === 0 && !place.isShared)) continue;
    if (kind === "other" && !isRollback) return unconfirmedIssue(former, service, change);
    for (const left of kind === "other" ? [] : copies) {
      const volume = mount.source.replace(SLOT, String(slotIn(left, former) ?? 1));
      const covering = { former, place, left, mount, volume };
      const issue = volume.includes("{{") ? undefined : issueOfVolume(tx, service, covering, kind === "renamed");
      if (issue !== undefined) return issue;
    }
  }
  return undefined;
};

/** Throws `conflict`. */
export const refuseCovering = (tx: ReadTx, former: Former, service: Service): void => {
  const issue = coveringOf(tx, former, service);
  if (issue !== undefined) throw fieldError("conflict", issue.field, issue.reason, issue.remedy);
};
