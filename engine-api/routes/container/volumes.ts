// Creates and removes volumes, also those without a name, and finds those that a container has from others.

import { TswarmError } from "#base/errors.ts";
import type { Api } from "#engine-api/http/route.ts";
import { findContainer } from "#engine-api/routes/container/find-container.ts";
import type { Fields } from "#engine-api/translate/fields.ts";
import type { ContainerSpec } from "#proto/gen/types.ts";
import { containerId } from "#proto/model/container-id.ts";
import { keepersOf, mountsFrom, parseVolumesFrom } from "#proto/model/container-volumes.ts";

/** Adds the mounts of the containers in `VolumesFrom`, such as "db:ro". */
export const addVolumesFrom = async (api: Api, container: ContainerSpec, body: Fields): Promise<void> => {
  for (const text of body.object("HostConfig").texts("VolumesFrom")) {
    const { ref, readOnly } = parseVolumesFrom(text, "VolumesFrom");
    const { task } = await findContainer(api, ref);
    container.mounts.push(...mountsFrom(task, readOnly, container.mounts, "VolumesFrom"));
  }
};

/** Removes a volume unless it is gone, or a container has begun to use it. Returns whether it was removed. */
export const removeUnused = async (api: Api, name: string): Promise<boolean> => {
  try {
    await api.local.removeVolume({ name, node: "" });
    return true;
  } catch (error) {
    if (error instanceof TswarmError && ["conflict", "not_found"].includes(error.code)) return false;
    throw error;
  }
};

/** Creates the volumes that a new container names. As in Docker, clients can inspect them before its start. */
export const createNamedVolumes = async (api: Api, { mounts }: ContainerSpec): Promise<void> => {
  for (const { type, source, anonymous, driverOpts, labels } of mounts) {
    if (type !== "volume" || anonymous) continue;
    await api.local.createVolume({ node: "", name: source, driverOpts, labels }).catch((error) => {
      // A container can mount an existing volume with other options.
      if (TswarmError.from(error).code !== "name_conflict") throw error;
    });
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

/** Removes volumes that no running container uses. */
export const removeVolumes = async (api: Api, names: readonly string[]): Promise<void> => {
  for (const name of names) await removeUnused(api, name);
};
