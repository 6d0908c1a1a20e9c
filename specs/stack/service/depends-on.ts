// Reads `depends_on` of a service. The managers create its first tasks when the conditions are met.
import type { Dependency } from "#proto/gen/types.ts";
import { DEPENDENCY } from "#specs/stack/keys.ts";
import { addIssue, entries, fields, flag, isNothing, items, oneOf, text, type Value } from "#specs/stack/reader.ts";

/** A dependency with the key of the other service in the file. */
export type KeyedDependency = Omit<Dependency, "service"> & { readonly key: string; readonly at: Value };

type Condition = Pick<Dependency, "completed" | "started">;

export const STARTED: Condition = { completed: false, started: true };
const CONDITIONS: Readonly<Record<string, Condition>> = {
  service_started: STARTED,
  // A task runs only if it is healthy.
  service_healthy: { completed: false },
  service_completed_successfully: { completed: true },
};

const settingsOf = (at: Value): Omit<Dependency, "service"> => {
  const { condition, required, restart } = fields(at, DEPENDENCY);
  if (flag(restart)) at.found.ignored.add("restart of depends_on");
  return {
    ...oneOf(condition, CONDITIONS, STARTED),
    optional: !isNothing(required) && !flag(required),
  };
};

/** Reads a list of services, or a mapping with conditions. */
export const dependsOn = (value: Value | undefined): KeyedDependency[] =>
  value?.node.kind === "mapping"
    ? entries(value).map(([key, at]) => ({ key, at, ...settingsOf(at) }))
    : items(value).map((at) => ({ key: text(at), at, ...STARTED, optional: false }));

/** Chains are followed recursively. */
export const MAX_CHAIN = 200;

/** Adds an issue for services that depend on each other, and for dependencies that are not in the file. */
export const checkDependencies = (dependencies: ReadonlyMap<string, readonly KeyedDependency[]>): void => {
  const checked = new Set<string>();
  const check = (service: string, path: readonly string[]): void => {
    if (checked.has(service)) return;
    for (const { key, at, optional } of dependencies.get(service) ?? []) {
      const circle = path.slice(path.indexOf(key));
      if (path.includes(key))
        addIssue(
          at,
          `the services wait for each other: ${[...circle, key].join(", ")}`,
          "Remove one of the dependencies",
        );
      else if (path.length > MAX_CHAIN)
        addIssue(at, `more than ${MAX_CHAIN} services wait one for the next`, "Use a shorter chain");
      else if (dependencies.has(key)) check(key, [...path, key]);
      else if (!optional)
        addIssue(
          at,
          `service "${key}" is not part of the stack`,
          "Correct the name, select its profile with --profile, or write required: false",
        );
    }
    checked.add(service);
  };
  for (const service of dependencies.keys()) check(service, [service]);
};
