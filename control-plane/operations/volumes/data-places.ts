// Which files a service has at the paths of its mounts, before and after a change.

import { volumeKey, volumesBy } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import {
  DataPlace,
  type Mount,
  type RemovedService,
  type Service,
  type ServiceSpec,
  TaskState,
  type VolumeRecord,
} from "#proto/gen/types.ts";
import {
  boundPath,
  type DataMount,
  dataOfService,
  isDataBind,
  isInMemory,
  isInside,
  isUnnamed,
} from "#proto/model/data.ts";
import { objectName } from "#proto/model/object-names.ts";
import { isGlobal } from "#proto/model/service.ts";
import { mayBeVolume, withServiceName } from "./stack-volumes.ts";

/** A service before the change. It may have had another name, or may have been removed. */
export type Former = Pick<RemovedService, "name" | "isGlobal" | "places" | "imageVolumes">;

const partsOf = (path: string): string[] => path.split("/").filter((part) => part !== "" && part !== ".");

const plainPath = (path: string): string => `/${partsOf(path).join("/")}`;

export const fieldOf = ({ task }: ServiceSpec, { target }: Pick<Mount, "target">): string => {
  const index = task!.container!.mounts.findIndex((mount) => plainPath(mount.target) === plainPath(target));
  return index < 0 ? "task.container.mounts" : `task.container.mounts[${index}]`;
};

/** What a mount shows. "local": data on a node. "shared": data on a server. "none": a tmpfs, which opts out of data. */
export type Place = DataPlace & {
  readonly holds: "local" | "shared" | "none" | "other";
  readonly isUnnamed: boolean;
} & Pick<Mount, "labels" | "readOnly">;

const contentOf = (mount: Mount): Place["holds"] => {
  if (mount.type === "tmpfs" || isInMemory(mount.driverOpts)) return "none";
  return isDataBind(mount) || (mount.type === "volume" && mount.source !== "") ? "shared" : "other";
};

/** @param volume the one that has the mount's files, if they are data on a node */
const asPlace = (mount: Mount, volume: DataMount | undefined): Place => {
  const hostPath = mount.type === "bind" ? mount.source : boundPath(mount.driverOpts);
  const holds = volume ? "local" : contentOf(mount);
  return {
    source: (volume ?? mount).source,
    target: plainPath(mount.target),
    hostPath: hostPath && plainPath(hostPath),
    subpath: partsOf(mount.subpath).join("/"),
    device: mount.driverOpts.device ?? "",
    isShared: holds === "shared",
    holds,
    isUnnamed: volume !== undefined && isUnnamed(volume),
    labels: mount.labels,
    readOnly: mount.readOnly,
  };
};

/** All mounts of a service, with those for the volumes of its image. */
export const placesOf = (service: Service): Place[] => {
  const data = dataOfService(service).map((mount) => withServiceName(mount, objectName(service)));
  const volumeOf = (mount: Mount): DataMount | undefined =>
    data.find(({ target }) => target === mount.target) ??
    data.find(({ kind, hostPath }) => kind === "bind" && isDataBind(mount) && isInside(mount.source, hostPath));
  const mounts = [...service.spec!.task!.container!.mounts, ...data.filter(({ kind }) => kind === "image")];
  return mounts.map((mount) => asPlace(mount, volumeOf(mount)));
};

const keepsWrites = ({ holds, readOnly }: Place): boolean => !readOnly && (holds === "local" || holds === "shared");

/** The volumes of all replicas for a place. Those of a global service have no owners, but one name. */
export const copiesOf = (
  tx: ReadTx,
  former: Pick<Former, "name" | "isGlobal">,
  { source }: DataPlace,
): VolumeRecord[] =>
  former.isGlobal
    ? volumesBy(tx, volumeKey.name(source))
    : volumesBy(tx, volumeKey.owner(former.name)).filter(({ name }) => mayBeVolume(source, name));

/** The mounts that the service only reads, as they would be if it wrote there. */
const readPlacesOf = (service: Service): Place[] => {
  const { task } = service.spec!;
  const read = task!.container!.mounts.filter(({ readOnly }) => readOnly);
  const container = { ...task!.container!, mounts: read.map((mount) => ({ ...mount, readOnly: false })) };
  const data = { name: service.data?.name ?? "", imageVolumes: [] };
  return placesOf({ ...service, data, spec: { ...service.spec!, task: { ...task!, container } } });
};

/** A spec may not show what an earlier one has done, so the records of the volumes count too. */
export const asFormer = (tx: ReadTx, service: Service): Former => {
  const owner = { name: objectName(service), isGlobal: isGlobal(service.spec) };
  const wasWritten = (place: Place): boolean => !owner.isGlobal && copiesOf(tx, owner, place).length > 0;
  const places = [...placesOf(service).filter(keepsWrites), ...readPlacesOf(service).filter(wasWritten)];
  const tasks = places.some(({ isShared }) => isShared) ? tx.tasksOfService(service.id) : [];
  // Nothing records a server's files. But one with which no task could start may be mistyped.
  const hasFailed =
    tasks.length > 0 && !tasks.some(({ status }) => status?.startedAt || status?.state === TaskState.TASK_RUNNING);
  // Only its node knows the device that a volume has kept, so the volume's name stands for it.
  const deviceOf = (place: Place): string =>
    place.device || (copiesOf(tx, owner, place).some(({ hasOptions }) => hasOptions) ? place.source : "");
  return {
    ...owner,
    imageVolumes: service.data?.imageVolumes ?? [],
    places: places
      .filter(({ isShared }) => !(isShared && hasFailed))
      .map((place) => DataPlace.fromPartial({ ...place, device: deviceOf(place) })),
  };
};

/** Whether both show the same files at the deeper one of their targets. */
const showSameFiles = (place: DataPlace, next: DataPlace): boolean => {
  const [outer, inner] = isInside(next.target, place.target) ? [place, next] : [next, place];
  if (!isInside(inner.target, outer.target)) return false;
  const isOnHost = place.hostPath !== "" && next.hostPath !== "";
  // A mount without options gets the device of its volume. Whether a first local device has the files, only its node can tell.
  const isOtherDevice = next.device !== "" && next.device !== place.device && (place.device !== "" || next.isShared);
  const isSameVolume = place.source === next.source && !isOtherDevice;
  const rootOf = ({ hostPath, subpath }: DataPlace): string[] => partsOf(`${isOnHost ? hostPath : ""}/${subpath}`);
  const below = partsOf(inner.target).slice(partsOf(outer.target).length);
  const isSamePath = [...rootOf(outer), ...below].join("/") === rootOf(inner).join("/");
  return (isOnHost || isSameVolume) && isSamePath;
};

/** The deepest of these places that contains the path. */
const placeAround = <P extends DataPlace>(path: string, places: readonly P[]): P | undefined =>
  places.filter(({ target }) => isInside(path, target)).sort((a, b) => b.target.length - a.target.length)[0];

/**
 * The replica has had data in `place`, and gets `next` instead.
 * "replaced": by a volume that is new to the service. "renamed": the same folder of the host is now in such a volume.
 */
export type Change = {
  readonly place: DataPlace;
  readonly next: Place;
  readonly kind: "replaced" | "renamed" | "other";
};

/** Compares what a replica finds at the target of each mount before and after a change. */
export function* changesOf(former: readonly DataPlace[], places: readonly Place[]): Iterable<Change> {
  const isKept = (place: DataPlace, among: readonly DataPlace[]): boolean => {
    const around = placeAround(place.target, among);
    return around !== undefined && showSameFiles(place, around);
  };
  const isNewVolume = ({ holds, source }: Place): boolean =>
    holds === "local" && !former.some((each) => each.source === source);
  const added = places.filter((next) => !former.some((place) => showSameFiles(place, next)));
  for (const place of former) {
    const moved = isKept(place, places) ? undefined : added.find(({ source }) => source === place.source);
    // A volume without a name in a mount that stays is meant to hide files, such as node_modules.
    const hidesFiles = (next: Place): boolean => keepsWrites(next) && !(next.isUnnamed && isKept(place, places));
    const inner = places.filter((next) => placeAround(next.target, former) === place && hidesFiles(next));
    if (moved !== undefined) yield { place, next: moved, kind: "other" };
    else
      for (const next of new Set([placeAround(place.target, places) ?? [], inner].flat())) {
        const isProvided = isNewVolume(next) && !place.isShared;
        if (showSameFiles(place, next)) {
          if (isProvided) yield { place, next, kind: "renamed" };
        } else if (next.holds !== "none") yield { place, next, kind: isProvided ? "replaced" : "other" };
      }
  }
}
