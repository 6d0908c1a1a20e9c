// Volumes without a name, and those that a container has from others.
import { TswarmError } from "#base/errors.ts";
import type { Api } from "#engine-api/http/route.ts";
import { findContainer } from "#engine-api/routes/find-container.ts";
import { dockerState } from "#engine-api/translate/container-state.ts";
import type { Fields } from "#engine-api/translate/fields.ts";
import type { ContainerSpec } from "#proto/gen/types.ts";
import { containerId } from "#specs/container-id.ts";
import { mountsFrom, parseVolumesFrom } from "#specs/container-volumes.ts";
import { isAutoRemoved } from "#specs/standalone-container.ts";

/** Adds the mounts of the containers in `VolumesFrom`, such as "db:ro". */
export const addVolumesFrom = async (api: Api, container: ContainerSpec, body: Fields): Promise<void> => {
  for (const text of body.object("HostConfig").texts("VolumesFrom")) {
    const { ref, readOnly } = parseVolumesFrom(text, "VolumesFrom");
    const { task } = await findContainer(api, ref);
    container.mounts.push(...mountsFrom(task, readOnly, container.mounts, "VolumesFrom"));
  }
};

/**
 * Creates the volumes without a name, as Docker does: they outlive the container, and others can use them. Returns their new
 * names.
 */
export const nameVolumes = async ({ local }: Api, container: ContainerSpec): Promise<string[]> => {
  const names: string[] = [];
  for (const mount of container.mounts) {
    if (mount.type !== "volume" || mount.source !== "") continue;
    const { volume } = await local.createVolume({
      node: "",
      name: "",
      driverOpts: mount.driverOpts,
      labels: mount.labels,
    });
    mount.source = volume!.name;
    names.push(volume!.name);
  }
  return names;
};

/**
 * The ids of the standalone containers that refer to each volume. The node only protects the volumes of containers that run. In
 * Docker, those of stopped containers are in use too, so that a prune does not remove their files.
 */
export const readVolumeUsers = async ({ local }: Api): Promise<ReadonlyMap<string, readonly string[]>> => {
  const { tasks } = await local.listContainers({ ref: "" });
  const users = new Map<string, string[]>();
  for (const task of tasks) {
    const isLeaving = isAutoRemoved(task) && dockerState(task) === "exited";
    if (task.serviceId !== "" || isLeaving) continue;
    for (const { type, source } of task.spec?.container?.mounts ?? [])
      if (type === "volume") users.set(source, [...(users.get(source) ?? []), containerId(task.id)]);
  }
  return users;
};

/** Removes volumes that no running container uses. */
export const removeVolumes = async ({ local }: Api, names: readonly string[]): Promise<void> => {
  for (const name of names)
    try {
      await local.removeVolume({ name, node: "" });
    } catch (error) {
      if (!(error instanceof TswarmError) || !["conflict", "not_found"].includes(error.code)) throw error;
    }
};
