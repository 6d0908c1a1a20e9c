// Limits what the builds of deployments leave in the cache. buildah records no uses, so this keeps a list of their results.
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { attempt } from "#base/attempt.ts";
import { sameData } from "#base/same-data.ts";

const CACHED_BUILDS = { perName: 5, total: 200 } as const;
/** Each removal starts buildah, and new builds wait for it. */
const REMOVED_AT_ONCE = 5;

/** `ids`: of the images of its stages in buildah's store */
type Build = { readonly name: string; readonly ids: readonly string[] };

export type CacheLimit = {
  add(build: Build): void;
  /** Removes the results of older builds. No build may be running. */
  trim(): Promise<void>;
};

/** The latest build of each name goes last: without it, unchanged source would become another image. `builds` has the latest first. */
const keptOf = (builds: readonly Build[]): Set<Build> => {
  const byName = [...Map.groupBy(builds, ({ name }) => name).values()];
  const latest = byName.map((own) => own[0]!);
  const earlier = byName.flatMap((own) => own.slice(1, CACHED_BUILDS.perName));
  return new Set([...latest, ...earlier].slice(0, CACHED_BUILDS.total));
};

export const openCacheLimit = (path: string, remove: (ids: readonly string[]) => Promise<void>): CacheLimit => {
  // If the list is lost, its results stay until the cache is pruned.
  let builds: readonly Build[] = attempt(() => JSON.parse(readFileSync(path, "utf8"))) ?? [];
  const save = (next: readonly Build[]): void => {
    builds = next;
    writeFileSync(`${path}.new`, JSON.stringify(next));
    renameSync(`${path}.new`, path);
  };
  return {
    add: (build) => save([build, ...builds.filter((other) => !sameData(other, build))]),
    async trim() {
      const kept = keptOf(builds);
      if (builds.length - kept.size < REMOVED_AT_ONCE) return;
      const needed = new Set([...kept].flatMap(({ ids }) => ids));
      await remove([...new Set(builds.flatMap(({ ids }) => ids))].filter((id) => !needed.has(id)));
      save(builds.filter((build) => kept.has(build)));
    },
  };
};
