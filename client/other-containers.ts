// Gives a new container what it has from others: volumes, links and namespaces.
import { undefinedIfMissing } from "#base/errors.ts";
import type { Task, TaskSpec } from "#proto/gen/types.ts";
import { mountsFrom, parseVolumesFrom } from "#proto/model/container-volumes.ts";
import { namespaceOwners, withNamespaceOwners } from "#proto/model/shared-namespaces.ts";
import { parseLinks } from "#specs/container/links.ts";

/** A setting as the user has named and written it. */
type Setting = { readonly field: string; readonly values: readonly string[] };

/** Completes the spec, and replaces its references by those that the managers know. @param find throws `not_found` */
export const resolveOtherContainers = async (
  spec: TaskSpec,
  { volumesFrom, links }: Readonly<Record<"volumesFrom" | "links", Setting>>,
  find: (field: string, ref: string) => Promise<Task>,
): Promise<void> => {
  const { mounts } = spec.container!;
  for (const text of volumesFrom.values) {
    const { ref, readOnly } = parseVolumesFrom(text, volumesFrom.field);
    mounts.push(...mountsFrom(await find(volumesFrom.field, ref), readOnly, mounts, volumesFrom.field));
  }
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
