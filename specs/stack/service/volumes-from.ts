// Reads `volumes_from` of a service. Its containers get the volumes and bind mounts of another service in the file, as if
// both had them in `volumes`.
import type { Mount } from "#proto/gen/types.ts";
import { sharedMounts, splitVolumesFrom } from "#proto/model/container-volumes.ts";
import type { Placed } from "#specs/settings/setting.ts";
import { addIssue, text, textOrItems, type Value, valueAt } from "#specs/stack/reader.ts";
import { MOUNTS, mountsOf, type StackService, withList } from "#specs/stack/service/stack-service.ts";

/** `key`: the other service in the file. */
export type VolumesFrom = { readonly key: string; readonly readOnly: boolean; readonly at: Value };

/** Reads entries such as "db" and "db:ro". */
export const volumesFrom = (service: Value): VolumesFrom[] =>
  textOrItems(valueAt(service, "volumes_from")).flatMap((at) => {
    const written = text(at);
    const source = splitVolumesFrom(written);
    if (written.startsWith("container:"))
      addIssue(
        at,
        "a stack can't use the volumes of a single container, which may be on another node",
        "Name a service of this file, or add the container's volumes to volumes",
      );
    else if (source !== undefined) return [{ key: source.ref, readOnly: source.readOnly, at }];
    else addIssue(at, `"${written}" is not a service`, 'Write it like "db", or "db:ro" for read-only files');
    return [];
  });

/** The mounts of a list with one per target. Later ones win. */
const byTarget = (mounts: readonly Placed<Mount>[]): Placed<Mount>[] => [
  ...new Map(mounts.map((mount) => [mount.item.target, mount])).values(),
];

/**
 * Adds the mounts of other services. These may have some from others in turn.
 * @param services by their keys in the file. No service may use itself, see `checkDependencies`
 */
export const withVolumesFrom = (services: ReadonlyMap<string, StackService>): StackService[] => {
  const finished = new Map<string, StackService>();
  const finish = (key: string, service: StackService): StackService => {
    const known = finished.get(key);
    if (known !== undefined) return known;
    const own = mountsOf(service);
    const ownMounts = own.map(({ item }) => item);
    const taken = volumesFrom(service.at).flatMap(({ key: other, readOnly, at }) => {
      const source = services.get(other);
      // The service also has it in `depends_on`, with `required: false`.
      if (source === undefined) addIssue(at, `service "${other}" is not part of the stack`, "Add it, or remove this");
      const theirs = source === undefined ? [] : finish(other, source).spec.task!.container!.mounts;
      at.found.budget.spend("values", theirs.length, at.path);
      return sharedMounts(theirs, readOnly, ownMounts).map((item) => {
        if (item.source === "")
          addIssue(
            at,
            `the volume of ${other} at ${item.target} has no name, so each of its tasks has another one`,
            `Name it in ${other}, such as data:${item.target}, and add the name to the volumes of the file`,
          );
        return { item, at };
      });
    });
    const result = withList(service, MOUNTS, [...byTarget(taken), ...own]);
    finished.set(key, result);
    return result;
  };
  return [...services].map(([key, service]) => finish(key, service));
};
