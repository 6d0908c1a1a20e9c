// What the services of a file say about each other: `depends_on`, `volumes_from`, `links`, `hostname` and `container_name`.

import type { Dependency } from "#proto/gen/types.ts";
import { ALIAS } from "#specs/network/attachments.ts";
import { items, text, type Value, valueAt } from "#specs/stack/reader.ts";
import { checkDependencies, dependsOn, type KeyedDependency, STARTED } from "#specs/stack/service/depends-on.ts";
import { volumesFrom } from "#specs/stack/service/volumes-from.ts";

export type Relations = {
  readonly dependsOn: readonly Dependency[];
  /** Another service waits until this one has completed. Unless the file says otherwise, it is not started again. */
  readonly isAwaited: boolean;
  /** More names of the service in DNS. */
  readonly aliases: readonly string[];
};

/** The services with their keys in the file. */
type Services = readonly (readonly [string, Value])[];

/**
 * The names in DNS besides the keys in the file. A link such as "db:mysql" names the service db also mysql. Docker Swarm
 * has none of them, but programs that were written for Compose use these names.
 */
const aliasesIn = (services: Services): ReadonlyMap<string, readonly [string, string][]> => {
  const named = services.map(([key, service]): [string, string] => [key, text(valueAt(service, "container_name"))]);
  // A template is no alias, because it may differ between tasks.
  const hostnames = services
    .map(([key, service]): [string, string] => [key, text(valueAt(service, "hostname"))])
    .filter(([, hostname]) => ALIAS.test(hostname));
  const linked = services.flatMap(([, service]) =>
    items(valueAt(service, "links")).map((link): [string, string] => {
      const [key = "", alias = ""] = text(link).split(":");
      return [key, alias];
    }),
  );
  return Map.groupBy(
    [...named, ...linked, ...hostnames].filter(([, alias]) => alias !== ""),
    ([key]) => key,
  );
};

/**
 * The services that must run before this one. As in Compose, it also waits for those whose volumes it uses, so that their
 * images fill the volumes.
 */
const dependenciesOf = (service: Value): KeyedDependency[] => {
  const written = dependsOn(valueAt(service, "depends_on"));
  const others = volumesFrom(service).filter(({ key }) => !written.some((dependency) => dependency.key === key));
  return [...written, ...others.map(({ key, at }) => ({ key, at, ...STARTED, optional: false }))];
};

/** The relations of each service, by its key in the file. */
export const relationsOf = (services: Services, stack: string): ReadonlyMap<string, Relations> => {
  const aliases = aliasesIn(services);
  const dependencies = new Map(services.map(([key, service]) => [key, dependenciesOf(service)]));
  checkDependencies(dependencies);
  const all = [...dependencies.values()].flat();
  const awaited = new Set(all.filter(({ completed }) => completed).map(({ key }) => key));
  return new Map(
    [...dependencies].map(([service, found]) => [
      service,
      {
        // Optional dependencies may be missing in the file.
        dependsOn: found
          .filter(({ key }) => dependencies.has(key))
          .map(({ key, at: _, ...settings }) => ({ service: `${stack}_${key}`, ...settings })),
        isAwaited: awaited.has(service),
        aliases: (aliases.get(service) ?? []).map(([, alias]) => alias),
      },
    ]),
  );
};
