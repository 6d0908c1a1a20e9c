// The containers of this node.

import { readFileSync } from "node:fs";
import { hostname } from "node:os";
import { attempt } from "#base/attempt.ts";
import { undefinedIfMissing } from "#base/errors.ts";
import { limitFilter } from "#engine-api/http/limit-filter.ts";
import { filtersOf, flagOf, integerOf } from "#engine-api/http/query.ts";
import type { Api, Call, Route } from "#engine-api/http/route.ts";
import { execIdsOf } from "#engine-api/routes/container/exec.ts";
import { findContainer, readSurroundings } from "#engine-api/routes/container/find-container.ts";
import { createSummaryCache } from "#engine-api/routes/container/summary-cache.ts";
import { CONTAINER_FILTERS, filterContainers, isListed, newestFirst } from "#engine-api/translate/container/filters.ts";
import { containerInspect } from "#engine-api/translate/container/inspect.ts";
import { orNull } from "#engine-api/translate/container/parts.ts";
import { containerSummary, linkNames } from "#engine-api/translate/container/summary.ts";
import { containerSizes } from "#engine-api/translate/disk-usage.ts";
import { isBuiltOn } from "#engine-api/translate/image/ancestry.ts";
import type { ImageConfiguration } from "#engine-api/translate/image/config.ts";
import type { Task } from "#proto/gen/types.ts";
import { defaultHostname } from "#proto/model/container-id.ts";

/** For each image that the filter `ancestor` names, the digests of itself and of the containers' images that are built on it. */
const readFamilies = async ({ local }: Api, refs: readonly string[], tasks: readonly Task[]) => {
  const families = new Map<string, readonly string[]>();
  if (refs.length === 0) return families;
  const read = async (ref: string) => {
    const image = await undefinedIfMissing(local.inspectImage({ ref }));
    return image && { digest: image.digest, configuration: JSON.parse(image.config) as ImageConfiguration };
  };
  const digests = new Set(tasks.map(({ spec }) => spec!.container!.imageDigest));
  const used = (await Promise.all([...digests].map(read))).filter((image) => image !== undefined);
  for (const ref of refs) {
    const base = await read(ref);
    if (base === undefined) continue;
    const built = used.filter(({ configuration }) => isBuiltOn(configuration, base.configuration));
    families.set(ref, [base.digest, ...built.map(({ digest }) => digest)]);
  }
  return families;
};

const readSizes = async ({ local }: Api) => {
  const [{ images }, { containers }] = await Promise.all([local.listImages({}), local.diskUsage({})]);
  return containerSizes(images, containers);
};

const encodeSummaries = createSummaryCache();

const listContainers = async ({ query }: Call, api: Api) => {
  const filters = filtersOf(query, CONTAINER_FILTERS);
  const limit = integerOf(query, "limit") ?? 0;
  const { tasks, networks } = await api.local.listContainers({ ref: "" });
  const references = [...(filters.get("before") ?? []), ...(filters.get("since") ?? [])];
  const [families, surroundings, others] = await Promise.all([
    readFamilies(api, filters.get("ancestor") ?? [], tasks),
    readSurroundings(api, tasks, networks),
    Promise.all(references.map(async (ref) => [ref, (await findContainer(api, ref)).task] as const)),
  ]);
  const byRef = new Map(others);
  const isAll = flagOf(query, "all") || limit > 0;
  const context = {
    networks: surroundings.networks,
    images: surroundings.images,
    familyOf: (image: string) => families.get(image),
    find: (ref: string) => byRef.get(ref)!,
  };
  const found = limitFilter(() => filterContainers(tasks, filters, context))
    .filter((task) => isAll || isListed(task, filters))
    .sort(newestFirst);
  const selected = limit > 0 ? found.slice(0, limit) : found;
  const names = linkNames(tasks, surroundings.networks);
  if (!flagOf(query, "size")) return { json: encodeSummaries(selected, surroundings, names) };
  const sizeOf = await readSizes(api);
  return {
    body: selected.map((task) => ({ ...containerSummary(task, surroundings, names.get(task.name)), ...sizeOf(task) })),
  };
};

/** The hostname of a container that has it from its node, or from the container whose network it uses. */
const sharedHostname = async (
  api: Api,
  { spec, networkOwner }: Task,
  networkMode: string,
): Promise<string | undefined> => {
  if (spec!.container!.hostname !== "") return undefined;
  if (networkMode === "host") return hostname();
  if (networkOwner === "") return undefined;
  const owner = await undefinedIfMissing(findContainer(api, networkOwner));
  return owner ? owner.task.spec!.container!.hostname || defaultHostname(owner.task) : undefined;
};

/** "" without AppArmor or without the process. */
const profileOfProcess = (pid: number): string =>
  attempt(() => readFileSync(`/proc/${pid}/attr/apparmor/current`, "utf8"))?.replace(/( \(\w+\))?\n$/, "") ?? "";

const inspectContainer = async ({ params, query }: Call, api: Api) => {
  const { task, networks, paths, healthLog } = await findContainer(api, params.id!);
  const sizeOf = flagOf(query, "size") ? await readSizes(api) : () => ({});
  const details = containerInspect(task, await readSurroundings(api, [task], networks), paths, healthLog);
  const Config = {
    ...details.Config,
    Hostname: (await sharedHostname(api, task, details.HostConfig.NetworkMode)) ?? details.Config.Hostname,
  };
  return {
    body: {
      ...details,
      Config,
      AppArmorProfile: profileOfProcess(details.State.Pid),
      ExecIDs: details.State.Running ? orNull(execIdsOf(task.id)) : null,
      ...sizeOf(task),
    },
  };
};

export const containerRoutes: readonly Route[] = [
  { method: "GET", path: "/containers/json", handle: listContainers },
  { method: "GET", path: "/containers/{id}/json", handle: inspectContainer },
];
