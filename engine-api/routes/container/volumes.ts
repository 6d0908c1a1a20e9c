// Creates the volumes of containers, also those without a name, and finds the containers that keep a volume.

import { ignoring } from "#client/errors.ts";
import type { Api } from "#engine-api/http/route.ts";
import { type CreateVolumeRequest, NodeChoice, type Volume } from "#proto/gen/control.ts";
import type { ContainerSpec } from "#proto/gen/types.ts";
import { containerId } from "#proto/model/container-id.ts";
import { keepersOf } from "#proto/model/container-volumes.ts";
import { isVolumeName } from "#specs/container/mount-text.ts";

/** Whether this node lacks one of these volumes. Only the managers know whether another node has it. */
export const lacksVolume = async ({ local }: Api, names: readonly string[]): Promise<boolean> => {
  if (names.length === 0) return false;
  const { volumes } = await local.listVolumes({ filters: [{ key: "name", values: [...names] }], size: false });
  return names.some((wanted) => !volumes.some(({ name }) => name === wanted));
};

/** Creates a volume on this node. Throws `conflict` if that would be a second one of its name. */
export const createOwnVolume = async (api: Api, request: CreateVolumeRequest): Promise<Volume> => {
  const isNew = isVolumeName(request.name) && (await lacksVolume(api, [request.name]));
  if (!isNew) return (await api.local.createVolume(request)).volume!;
  const { nodeId: node } = await api.local.info({});
  return (await api.control.createVolume({ ...request, node, nodeChoice: NodeChoice.NODE_IMPLIED })).volume!;
};

/** Creates the volumes that a new container names. As in Docker, clients can inspect them before its start. */
export const createNamedVolumes = async (api: Api, { mounts }: ContainerSpec): Promise<void> => {
  for (const { type, source, anonymous, driverOpts, labels } of mounts) {
    if (type !== "volume" || anonymous) continue;
    // A container can mount an existing volume with other options.
    await api.local.createVolume({ node: "", name: source, driverOpts, labels }).catch(ignoring("name_conflict"));
  }
};

/**
 * Creates the volumes without a name, as Docker does: they outlive the container, and others can use them. Returns their new
 * names.
 */
export const nameVolumes = async (api: Api, container: ContainerSpec): Promise<string[]> => {
  const names: string[] = [];
  for (const mount of container.mounts) {
    if (mount.type !== "volume" || mount.source !== "") continue;
    const { volume } = await api.local.createVolume({
      node: "",
      name: "",
      driverOpts: mount.driverOpts,
      labels: mount.labels,
    });
    mount.source = volume!.name;
    mount.anonymous = true;
    names.push(mount.source);
  }
  return names;
};

/** Returns a function that finds the ids of the containers that keep a volume. As in Docker, stopped ones do. */
export const readVolumeUsers = async ({ local }: Api): Promise<(volume: string) => string[]> => {
  const { tasks } = await local.listContainers({ ref: "" });
  return (volume) => keepersOf(volume, tasks).map(({ id }) => containerId(id));
};
