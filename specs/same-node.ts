// A bridge network connects only the tasks on one node, and only these can share a volume. A label on the network or the mount
// asks the scheduler to keep the services there.
import type { Mount, NetworkSpec, ServiceSpec, TaskSpec } from "#proto/gen/types.ts";
import { isLocalVolume } from "#proto/model/data.ts";
import { isGlobal } from "#proto/model/service.ts";
import { hostPorts } from "#specs/network/ports.ts";

export const SAME_NODE_LABEL = "tswarm.same-node";

export const keepsTogether = (spec: NetworkSpec | undefined): boolean =>
  spec?.annotations?.labels[SAME_NODE_LABEL] === "true";

export const isSharedVolume = (mount: Mount): boolean =>
  isLocalVolume(mount) && mount.labels[SAME_NODE_LABEL] === "true";

/** The names of the volumes of which all replicas must get the same copy. */
export const sharedVolumes = (spec: TaskSpec | undefined): string[] =>
  (spec?.container?.mounts ?? []).filter(isSharedVolume).map(({ source }) => source);

/** Whether all tasks of the service may run on one node. Others are placed as if their networks had no label. */
export const fitsOneNode = (spec: ServiceSpec): boolean => {
  const hasFixedPort = hostPorts(spec.ports).some(({ published }) => published !== 0);
  const most = hasFixedPort ? 1 : spec.task?.placement?.maxReplicasPerNode || Number.POSITIVE_INFINITY;
  return !isGlobal(spec) && spec.replicas <= most;
};
