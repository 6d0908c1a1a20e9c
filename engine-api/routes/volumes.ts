import { TswarmError } from "#base/errors.ts";
import { pruneVolumes } from "#client/remove-unused.ts";
import { limitFilter } from "#engine-api/http/limit-filter.ts";
import { type Filters, filtersOf, flagOf } from "#engine-api/http/query.ts";
import type { Api, Route } from "#engine-api/http/route.ts";
import { createOwnVolume, readVolumeUsers } from "#engine-api/routes/container/volumes.ts";
import { prefixedWith } from "#engine-api/translate/docker-words.ts";
import { pruneEvent } from "#engine-api/translate/events.ts";
import { filterByName } from "#engine-api/translate/name-filter.ts";
import { volumeFromDocker, volumeToDocker } from "#engine-api/translate/volumes.ts";
import type { Volume } from "#proto/gen/control.ts";
import { apiFilters, BOOLEANS, isTrue } from "#specs/filters.ts";

/** Before this version, a prune also removes volumes with a name. */
const ANONYMOUS_ONLY = 42;

const findVolume = async ({ local }: Api, name: string): Promise<Volume> => {
  const { volumes } = await local.listVolumes({ filters: [{ key: "name", values: [name] }], size: false });
  const found = volumes.find((volume) => volume.name === name);
  if (found === undefined) throw new TswarmError("not_found", `get ${name}: no such volume`);
  return found;
};

/** Lists volumes. Those of stopped containers are not dangling. */
const listVolumes = async (api: Api, filters: Filters, size: boolean) => {
  const others = new Map([...filters].filter(([name]) => !["dangling", "driver", "name"].includes(name)));
  const { volumes: all, warnings } = await api.local.listVolumes({ filters: apiFilters(others), size });
  const isLocal = filters.get("driver")?.includes("local") ?? true;
  const volumes = limitFilter(() => filterByName(isLocal ? all : [], filters.get("name"), ({ name }) => name));
  const [dangling] = filters.get("dangling") ?? [];
  if (dangling === undefined) return { volumes, warnings };
  if (!BOOLEANS.includes(dangling))
    throw new TswarmError("invalid", `invalid filter 'dangling=[${dangling}]': use true or false`);
  const usersOf = await readVolumeUsers(api);
  // A volume without a mount point is damaged or missing, and tasks may wait for it.
  const isDangling = ({ name, tasks, mountpoint }: Volume): boolean =>
    mountpoint !== "" && tasks.length === 0 && usersOf(name).length === 0;
  return { volumes: volumes.filter((volume) => isDangling(volume) === isTrue(dangling)), warnings };
};

export const volumeRoutes: readonly Route[] = [
  {
    method: "GET",
    path: "/volumes",
    async handle({ query }, api) {
      const { volumes, warnings } = await listVolumes(
        api,
        filtersOf(query, ["dangling", "driver", "label", "name"]),
        false,
      );
      return { body: { Volumes: volumes.map(volumeToDocker), Warnings: warnings.length > 0 ? warnings : null } };
    },
  },
  {
    method: "GET",
    path: "/volumes/{name}",
    handle: async ({ params }, api) => ({ body: volumeToDocker(await findVolume(api, params.name!)) }),
  },
  {
    method: "POST",
    path: "/volumes/create",
    async handle(call, api) {
      const request = volumeFromDocker(await call.body());
      const volume = await createOwnVolume(api, request).catch(prefixedWith(`create ${request.name}`));
      return { status: 201, body: volumeToDocker(volume) };
    },
  },
  {
    method: "DELETE",
    path: "/volumes/{name}",
    async handle({ params, query }, api) {
      const name = params.name!;
      try {
        const { tasks } = await findVolume(api, name);
        const usersOf = await readVolumeUsers(api);
        // Only containers have ids here. The others are tasks of services.
        const users = usersOf(name).length > 0 ? usersOf(name) : tasks;
        if (users.length > 0)
          throw new TswarmError("conflict", `remove ${name}: volume is in use - [${users.join(", ")}]`);
        await api.local.removeVolume({ name, node: "" });
      } catch (error) {
        if (!(flagOf(query, "force") && error instanceof TswarmError && error.code === "not_found")) throw error;
      }
      return {};
    },
  },
  {
    method: "POST",
    path: "/volumes/prune",
    async handle({ query, version }, api) {
      const { all, ...given } = Object.fromEntries(filtersOf(query, ["all", "label", "label!"]));
      const isForAll = version < ANONYMOUS_ONLY || ["1", "true"].includes(all?.[0] ?? "");
      const { volumes } = await listVolumes(api, new Map(Object.entries({ ...given, dangling: ["true"] })), true);
      const { removed, bytes: SpaceReclaimed } = await pruneVolumes(api.local, volumes, isForAll);
      api.events.add(pruneEvent("volume", SpaceReclaimed, Date.now()));
      return { body: { VolumesDeleted: removed.map(({ name }) => name), SpaceReclaimed } };
    },
  },
];
