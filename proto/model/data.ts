// Data is whatever a replica can write that should outlive its container (docs/design/volume-records.md). Each kind of it is a
// volume with a name, so that all kinds have the same records, and are placed, moved, saved and given up in the same way.

import {
  Mount,
  type ReplicaData,
  type Service,
  type ServiceSpec,
  type Task,
  type TaskStatus,
} from "#proto/gen/types.ts";
import { isAutoRemoved } from "#proto/model/container.ts";
import { STACK_LABEL, specName } from "#proto/model/object-names.ts";
import { isGlobal, isJob } from "#proto/model/service.ts";

/** A mount whose files are on one node. Its `source` is the name of their volume. */
export type DataMount = Mount & {
  readonly kind: "named" | "anonymous" | "image" | "bind";
  /** The folder or file of the node that has the files. Empty unless it is a bind mount, or a volume with the option `bind`. */
  readonly hostPath: string;
};

const SCRATCH = /^\/(tmp|run|var\/(tmp|run|lock|cache|log))(\/|$)|\.sock$/;

/** Each node has its own of these, although files often mount them without `ro`. A single volume of Docker is data. */
const OF_HOST =
  /^\/(dev|proc|sys|lib\/modules|usr\/(s?bin|share\/zoneinfo)|var\/lib\/(docker(?!\/volumes\/[^/])|containerd|dbus)|etc\/(localtime|timezone|hostname|hosts|resolv\.conf|machine-id|os-release|passwd|group|ssl\/certs))(\/|$)|^\/$/;

const NETWORK_TYPE =
  /^(nfs|cifs|smb|ceph|glusterfs|9p|afs|lustre|virtiofs|beegfs|gfs2|ocfs2|fuse\.(sshfs|glusterfs|ceph|s3fs|rclone|juicefs|mfs|gcsfuse|seaweedfs))/;

/** Whether all nodes that mount a filesystem of this type see the same files. Unknown types count as local. */
export const isNetworkType = (type: string): boolean => NETWORK_TYPE.test(type);

/** Whether this is one of the usual places for sockets, caches, logs and temporary files. */
export const isScratch = (path: string): boolean => SCRATCH.test(path);

/** A bind mount in which a task may keep data, on its node or on a server. */
export const isDataBind = ({ type, source, target, readOnly }: Mount): boolean =>
  type === "bind" && !readOnly && !OF_HOST.test(source) && !isScratch(source) && !isScratch(target);

export const isInMemory = ({ type = "" }: Mount["driverOpts"]): boolean => /^(tmp|ram)fs$/.test(type);

/** A volume with a name, whose files are on one node. Those of a server are on none, and those in memory end with their tasks. */
export const isLocalVolume = ({ type, source, driverOpts, sameOnAllNodes }: Mount): boolean =>
  type === "volume" &&
  source !== "" &&
  !sameOnAllNodes &&
  !isNetworkType(driverOpts.type ?? "") &&
  !isInMemory(driverOpts);

/** Leaves room for the prefixes of folders that belong to a volume. */
const MAX_DERIVED_NAME = 200;

/** Such as "bind.srv.db" for /srv/db. Templates stay, so that the name can be expanded instead of the path. */
export const derivedName = (prefix: string, path: string): string => {
  const encoded = (found: string): string => {
    if (found.startsWith("{{")) return found;
    return found.startsWith("/") ? "." : `_${found.codePointAt(0)!.toString(16)}`;
  };
  const name = prefix + path.replace(/\/+$/, "").replace(/\{\{.*?\}\}|\/+|[^\w.-]/gsu, encoded);
  return name.includes("{{") ? name : name.slice(0, MAX_DERIVED_NAME);
};

const BIND_PREFIX = "bind";

export const bindVolumeName = (path: string): string => derivedName(BIND_PREFIX, path);

export const isBindVolume = (name: string): boolean => name.startsWith(`${BIND_PREFIX}.`);

const OF_REPLICA = /^([^.]+)\.(\d+)\.[^.]/;

/** The name of the service to which a derived volume of a replica was given first. Undefined for other volumes. */
export const dataNameOf = (volume: string): string | undefined => OF_REPLICA.exec(volume)?.[1];

/** The slot in the name of such a volume. */
export const slotOfVolume = (volume: string): number | undefined => {
  const slot = OF_REPLICA.exec(volume)?.[2];
  return slot === undefined ? undefined : Number(slot);
};

/** The tasks of a job end anyway, so they get no volumes of their own. They have no `prefix`. */
type Scope = { readonly prefix: string | undefined; readonly imageVolumes: readonly string[] };

/** The folder of the host that a volume with these driver options stands for, or "". */
export const boundPath = ({ o = "", device = "" }: Mount["driverOpts"]): string =>
  /(^|,)r?bind(,|$)/.test(o) ? device : "";

/** Whether the files of a volume are in a folder of its node. */
export const isMovable = ({ driverOpts }: Pick<Mount, "driverOpts">): boolean =>
  Object.keys(driverOpts).length === 0 || boundPath(driverOpts) !== "";

const asData = (mount: Mount, prefix: string | undefined): DataMount | undefined => {
  const { type, source, target, readOnly } = mount;
  if (isLocalVolume(mount)) return { ...mount, kind: "named", hostPath: boundPath(mount.driverOpts) };
  if (isDataBind(mount) && !mount.sameOnAllNodes)
    return { ...mount, source: bindVolumeName(source), kind: "bind", hostPath: source };
  if (type !== "volume" || source !== "" || readOnly || prefix === undefined || isScratch(target)) return undefined;
  const named = { ...mount, source: derivedName(prefix, target) };
  return isLocalVolume(named) ? { ...named, kind: "anonymous", hostPath: boundPath(mount.driverOpts) } : undefined;
};

/** Whether the path is this folder, or in it. */
export const isInside = (path: string, folder: string): boolean =>
  `${path}/`.startsWith(`${folder.replace(/\/$/, "")}/`);

/** The paths among an image's `VOLUME`s that no mount has or contains. Otherwise the volume would hide files of that mount. */
export const unmountedPaths = (paths: readonly string[], mounts: readonly Pick<Mount, "target">[]): string[] =>
  paths.filter((path) => !mounts.some(({ target }) => isInside(path, target)));

export const MOST_IMAGE_VOLUMES = 64;

/** Whether a replica can have a volume at this path of its image. */
export const isImageVolumePath = (path: string): boolean =>
  /^(\/[^/\0]+)+$/.test(path) && path.length <= 1_024 && !path.includes("{{") && !/\/\.\.?(\/|$)/.test(path);

/** Those of the paths that an image declares with VOLUME at which this task keeps data. */
export const declaredDataPaths = (task: Task, declared: readonly string[]): string[] => {
  if (declared.length === 0 || task.serviceTraits?.isJob || isAutoRemoved(task)) return [];
  return declared.filter((path) => isImageVolumePath(path) && !isScratch(path));
};

/** Those of them at which it needs a volume of its own. */
export const imageVolumesFor = (task: Task, declared: readonly string[]): string[] => {
  const { mounts = [], configs = [] } = task.spec?.container ?? {};
  return unmountedPaths(declaredDataPaths(task, declared), [...mounts, ...configs]);
};

/** The paths in this status at which the replica needs a volume that the managers have not given to it yet. */
export const lackedImageVolumes = (task: Task, status: TaskStatus | undefined): string[] => {
  if (task.serviceId === "" || status?.imageVolumes === undefined) return [];
  const given = task.serviceTraits?.data?.imageVolumes ?? [];
  return imageVolumesFor(task, status.imageVolumes.paths).filter((path) => !given.includes(path));
};

export const withPaths = (data: ReplicaData | undefined, paths: readonly string[]): ReplicaData => ({
  name: data?.name ?? "",
  imageVolumes: [...new Set([...(data?.imageVolumes ?? []), ...paths])],
});

/** The replica with volumes at these paths of its image too. */
export const withImagePaths = (task: Task, paths: readonly string[]): Task => {
  const traits = task.serviceTraits ?? { isJob: false, dependsOn: [] };
  return { ...task, serviceTraits: { ...traits, data: withPaths(task.serviceTraits?.data, paths) } };
};

const IMAGE_VOLUME = Mount.fromPartial({ type: "volume" });
const NONE: readonly DataMount[] = [];

/** The volume of a folder of the host has the files of bind mounts below it too. */
const isPartOf = (inner: DataMount, outer: DataMount): boolean =>
  inner.kind === "bind" &&
  outer.kind === "bind" &&
  inner.source !== outer.source &&
  isInside(inner.hostPath, outer.hostPath);

const dataIn = (mounts: readonly Mount[], { prefix, imageVolumes }: Scope): readonly DataMount[] => {
  const all = mounts.flatMap((mount) => asData(mount, prefix) ?? []);
  const own = all.filter((mount) => !all.some((outer) => isPartOf(mount, outer)));
  if (prefix === undefined) return own;
  const ofImage = (target: string): DataMount => {
    return { ...IMAGE_VOLUME, target, source: derivedName(prefix, target), kind: "image", hostPath: "" };
  };
  return [...own, ...unmountedPaths(imageVolumes, mounts).map(ofImage)];
};

/** A node has only one task of a global service, whose slot may change. */
export const GLOBAL_SLOT = 0;

/** The data of a task. Until it has a node, the names may have templates. A standalone container has only its named volumes. */
export const dataOf = (task: Task): readonly DataMount[] => {
  const mounts = (task.expanded ?? task.spec?.container)?.mounts ?? [];
  const { name, imageVolumes = [] } = task.serviceTraits?.data ?? {};
  if (mounts.length + imageVolumes.length === 0) return NONE;
  if (task.serviceId === "") return dataIn(mounts.filter(isLocalVolume), { prefix: undefined, imageVolumes });
  const slot = task.fixedNodeId === "" ? task.slot : GLOBAL_SLOT;
  const prefix = task.serviceTraits?.isJob ? undefined : `${name || task.serviceName}.${slot}`;
  return dataIn(mounts, { prefix, imageVolumes: unmountedPaths(imageVolumes, task.spec?.container?.configs ?? []) });
};

type ServiceData = Pick<Service, "spec"> & { readonly data?: ReplicaData | undefined };

/** A label of a new service: the name of the removed one whose volumes without a name it gets, or its own name for none. */
export const DATA_OF_LABEL = "tswarm.data-of";

/** Whether the spec's label names this service, with or without the prefix of its stack. */
export const wantsDataOf = (spec: ServiceSpec | undefined, service: string): boolean => {
  const { [DATA_OF_LABEL]: label, [STACK_LABEL]: stack = "" } = spec?.annotations?.labels ?? {};
  return label !== undefined && [label, `${stack}_${label}`].includes(service);
};

/** The names of the service's volumes without a name in its spec begin with this one. */
export const dataNameOfService = ({ spec, data }: ServiceData): string => data?.name || specName(spec);

/** The data of a service's next tasks. The names may have templates. */
export const dataOfService = ({ spec, data }: ServiceData): readonly DataMount[] => {
  const mounts = spec?.task?.container?.mounts ?? [];
  const imageVolumes = unmountedPaths(data?.imageVolumes ?? [], spec?.task?.container?.configs ?? []);
  if (mounts.length + imageVolumes.length === 0) return NONE;
  const slot = isGlobal(spec) ? GLOBAL_SLOT : "{{.Task.Slot}}";
  return dataIn(mounts, {
    prefix: isJob(spec) ? undefined : `${dataNameOfService({ spec, data })}.${slot}`,
    imageVolumes,
  });
};

/** Whether the spec has no name for the volume. */
export const isUnnamed = ({ kind }: DataMount): boolean => kind === "anonymous" || kind === "image";

export const isWritable = ({ readOnly }: Mount): boolean => !readOnly;

/** The names of the volumes of a task that has a node. */
export const volumesOn = (task: Task): string[] => dataOf(task).map(({ source }) => source);

/** The names of a service's volumes, in which templates are not expanded. */
export const volumesOfService = (service: ServiceData): string[] => dataOfService(service).map(({ source }) => source);

/** The names of the volumes to which a task can write. */
export const writtenVolumes = (task: Task): string[] =>
  dataOf(task)
    .filter(isWritable)
    .map(({ source }) => source);

/** The names of the volumes to which a service's tasks can write. */
export const writtenByService = (service: ServiceData): string[] =>
  dataOfService(service)
    .filter(isWritable)
    .map(({ source }) => source);
