// Gives a new container what it has from others: volumes, links and namespaces.
import { undefinedIfMissing } from "#base/errors.ts";
import type { Mount, Task, TaskSpec } from "#proto/gen/types.ts";
import { mountsFrom, parseVolumesFrom } from "#proto/model/container-volumes.ts";
import { namespaceOwners, withNamespaceOwners } from "#proto/model/shared-namespaces.ts";
import { parseLinks } from "#specs/container/links.ts";

/** A setting as the user has named and written it. */
type Setting = { readonly field: string; readonly values: readonly string[] };

type Settings = Readonly<Record<"volumesFrom" | "links", Setting>> & {
  /** Whether a mount only asks for some volume at its path, as `-v /data` does. That of another container then takes its place. */
  readonly isBarePath: (mount: Mount) => boolean;
};

/** Completes the spec, and replaces its references by those that the managers know. @param find throws `not_found` */
export const resolveOtherContainers = async (
  spec: TaskSpec,
  { volumesFrom, links, isBarePath }: Settings,
  find: (field: string, ref: string) => Promise<Task>,
): Promise<void> => {
  const { mounts } = spec.container!;
  const own = mounts.filter((mount) => !isBarePath(mount));
  const taken: Mount[] = [];
  // Of several containers with the same path, the last one counts.
  for (const text of volumesFrom.values.toReversed()) {
    const { ref, readOnly } = parseVolumesFrom(text, volumesFrom.field);
    const source = await find(volumesFrom.field, ref);
    // A volume without a name can't be shared, so the container keeps its own there.
    const nameless =
      source.spec?.container?.mounts.filter((mount) => mount.type === "volume" && mount.source === "") ?? [];
    const kept = mounts.filter(({ target }) => nameless.some((other) => other.target === target));
    taken.unshift(...mountsFrom(source, readOnly, [...own, ...kept, ...taken], volumesFrom.field));
  }
  spec.container!.mounts = [
    ...mounts.filter(({ target }) => !taken.some((other) => other.target === target)),
    ...taken,
  ];
  for (const [alias, ref] of Object.entries(parseLinks(links.values))) {
    const network = spec.networks[0]!;
    const found = find(links.field, ref);
    // On other networks than the default one, a link is a name in the DNS that works as soon as the container exists.
    network.links[alias] = (await (network.target === "bridge" ? found : undefinedIfMissing(found)))?.name ?? ref;
  }
  const ids = new Map<string, string>();
  for (const { field, ref } of namespaceOwners(spec)) ids.set(ref, (await find(field, ref)).id);
  const { networks, container } = withNamespaceOwners(spec, ids);
  spec.networks = networks;
  Object.assign(spec.container!, container);
};
