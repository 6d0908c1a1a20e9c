import { TswarmError } from "#base/errors.ts";
import type { Route } from "#engine-api/http/route.ts";
import { readSurroundings } from "#engine-api/routes/container/find-container.ts";
import { containerSummary } from "#engine-api/translate/container/summary.ts";
import { containerSizes, imageUsage } from "#engine-api/translate/disk-usage.ts";
import { volumeToDocker } from "#engine-api/translate/volumes.ts";
import { imageBytes } from "#proto/model/image.ts";

/** All results of builds together. */
const buildCache = (Size: number): object[] => {
  const description = { ID: "tswarm", Type: "regular", Description: "results of builds", InUse: false, Shared: false };
  return Size > 0 ? [{ ...description, Size, UsageCount: 0 }] : [];
};

/** The fields of the answer, by the values of the parameter `type`. */
const PARTS = new Map([
  ["container", "Containers"],
  ["image", "Images"],
  ["volume", "Volumes"],
  ["build-cache", "BuildCache"],
]);

/** Null for each field that the client has not asked for. Without types, it gets all. */
const omittedParts = (types: readonly string[]): Record<string, null> => {
  const unknown = types.find((type) => !PARTS.has(type));
  if (unknown !== undefined)
    throw new TswarmError("invalid", `unknown object type: ${unknown}. Use ${[...PARTS.keys()].join(", ")}.`);
  const omitted = [...PARTS].filter(([type]) => types.length > 0 && !types.includes(type));
  return Object.fromEntries(omitted.map(([, field]) => [field, null]));
};

export const diskUsageRoutes: readonly Route[] = [
  {
    method: "GET",
    path: "/system/df",
    async handle({ query, version }, api) {
      const omitted = omittedParts(query.getAll("type"));
      const { tasks, networks } = await api.local.listContainers({ ref: "" });
      const [{ images }, { volumes }, { containers, buildCacheBytes }, surroundings] = await Promise.all([
        api.local.listImages({}),
        api.local.listVolumes({ filters: [], size: true }),
        api.local.diskUsage({}),
        readSurroundings(api, tasks, networks),
      ]);
      const sizesOf = containerSizes(images, containers);
      return {
        body: {
          LayersSize: imageBytes(images),
          Images: imageUsage(images, tasks, version),
          Containers: tasks.map((task) => ({ ...containerSummary(task, surroundings), ...sizesOf(task) })),
          Volumes: volumes.map((volume) => ({
            ...volumeToDocker(volume),
            UsageData: { Size: volume.sizeBytes ?? -1, RefCount: volume.tasks.length },
          })),
          BuildCache: buildCache(buildCacheBytes),
          BuilderSize: buildCacheBytes,
          ...omitted,
        },
      };
    },
  },
];
