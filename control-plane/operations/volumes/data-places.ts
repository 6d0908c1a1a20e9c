// Which files a service has at the paths of its mounts, before and after a change.

import { volumeKey, volumesBy } from "#control-plane/state/node-volumes.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { DataPlace, Mount, RemovedService, Service, ServiceSpec, VolumeRecord } from "#proto/gen/types.ts";
import { type DataMount, dataOfService, isDataBind, isInMemory, isInside, isWritable } from "#proto/model/data.ts";
import { objectName } from "#proto/model/object-names.ts";
import { isGlobal } from "#proto/model/service.ts";
import { mayBeVolume, withServiceName } from "./stack-volumes.ts";

/** A service before the change. It may have had another name, or may have been removed. */
export type Former = Pick<RemovedService, "name" | "isGlobal" | "places" | "imageVolumes">;

export const fieldOf = ({ task }: ServiceSpec, { target }: Pick<Mount, "target">): string => {
  const index = task!.container!.mounts.findIndex((mount) => mount.target === target);
  return index < 0 ? "task.container.mounts" : `task.container.mounts[${index}]`;
};

export const asPlace = ({ source, target, hostPath, subpath, driverOpts }: Omit<DataMount, "kind">): DataPlace => ({
  source,
  target,
  hostPath,
  subpath,
  device: driverOpts.device ?? "",
});

/** The data of a service, with the bind mounts that are a part of another one's volume. */
const mountsWithData = (service: Service): DataMount[] => {
  const data = dataOfService(service);
  const parts = service.spec!.task!.container!.mounts.filter(isDataBind).flatMap((mount) => {
    const outer = data.find(({ kind, hostPath }) => kind === "bind" && isInside(mount.source, hostPath));
    if (outer === undefined || data.some(({ target }) => target === mount.target)) return [];
    return { ...mount, kind: outer.kind, source: outer.source, hostPath: mount.source };
  });
  return [...data, ...parts].map((mount) => withServiceName(mount, objectName(service)));
};

export const placesOf = (service: Service): DataPlace[] => mountsWithData(service).map(asPlace);

/** The writable mounts whose files are on a server. */
export const sharedPlacesOf = (service: Service): DataPlace[] => {
  const local = placesOf(service);
  const keepsFiles = (mount: Mount): boolean =>
    isDataBind(mount) || (mount.type === "volume" && mount.source !== "" && !isInMemory(mount.driverOpts));
  return service
    .spec!.task!.container!.mounts.filter((mount) => keepsFiles(mount) && isWritable(mount))
    .filter((mount) => !local.some(({ target }) => target === mount.target))
    .map((mount) => asPlace({ ...mount, hostPath: mount.type === "bind" ? mount.source : "" }));
};

export const asFormer = (service: Service): Former => ({
  name: objectName(service),
  isGlobal: isGlobal(service.spec),
  imageVolumes: service.data?.imageVolumes ?? [],
  places: mountsWithData(service).filter(isWritable).map(asPlace),
});

/** The volumes of all replicas for a place. Those of a global service have no owners, but one name. */
export const copiesOf = (tx: ReadTx, former: Former, { source }: DataPlace): VolumeRecord[] =>
  former.isGlobal
    ? volumesBy(tx, volumeKey.name(source))
    : volumesBy(tx, volumeKey.owner(former.name)).filter(({ name }) => mayBeVolume(source, name));

const partsOf = (path: string): string[] => path.split("/").filter((part) => part !== "");

/** Whether both show the same files at the deeper one of their targets. */
export const showSameFiles = (place: DataPlace, next: DataPlace): boolean => {
  const [outer, inner] = isInside(next.target, place.target) ? [place, next] : [next, place];
  if (!isInside(inner.target, outer.target)) return false;
  const isOnHost = place.hostPath !== "" && next.hostPath !== "";
  // A mount without options gets the device of its volume. Only the node can tell whether a first device has the files.
  const isOtherDevice = place.device !== "" && next.device !== "" && place.device !== next.device;
  const isSameVolume = place.source === next.source && !isOtherDevice;
  const rootOf = ({ hostPath, subpath }: DataPlace): string[] => partsOf(`${isOnHost ? hostPath : ""}/${subpath}`);
  const below = partsOf(inner.target).slice(partsOf(outer.target).length);
  const isSamePath = [...rootOf(outer), ...below].join("/") === rootOf(inner).join("/");
  return (isOnHost || isSameVolume) && isSamePath;
};

/** The deepest of these places that contains the path. */
export const placeAround = (path: string, places: readonly DataPlace[]): DataPlace | undefined =>
  places.filter(({ target }) => isInside(path, target)).sort((a, b) => b.target.length - a.target.length)[0];

/** Whether the path of a place keeps its files, or those of a subfolder if no mount contains it any more. */
export const isInView = (place: DataPlace, next: readonly DataPlace[]): boolean => {
  const around = placeAround(place.target, next);
  return (around ? [around] : next).some((each) => showSameFiles(place, each));
};

/** A new mount of the volume that `former` has had at this place. */
export const successorOf = (place: DataPlace, former: Former, next: readonly DataPlace[]): DataPlace | undefined =>
  next.find((each) => each.source === place.source && !isInView(each, former.places));
