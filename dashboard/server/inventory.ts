// Lists volumes, secrets, configs and images, without their contents, options and labels.

import { fieldError } from "#base/errors.ts";
import { naturalOrder } from "#base/text/natural-order.ts";
import type { Control } from "#client/connection.ts";
import type { Inventory, Item } from "#dashboard/model/answers.ts";
import type { ContainerSpec, ServiceSpec } from "#proto/gen/types.ts";
import { objectName } from "#proto/model/object-names.ts";
import { secretIdsOf } from "#proto/model/route.ts";

const ALL = { filters: [] };

type Read = (control: Control, signal: AbortSignal) => Promise<Inventory>;

/** Returns a function that names the services which refer to one of some ids. */
const readUsers = async (
  control: Control,
  signal: AbortSignal,
  idsIn: (container: ContainerSpec, spec: ServiceSpec) => string[],
): Promise<(...ids: string[]) => string[]> => {
  const { services } = await control.listServices(ALL, { signal });
  const uses = services.flatMap(({ service }) => {
    const container = service?.spec?.task?.container;
    return container ? idsIn(container, service.spec!).map((id) => ({ id, name: objectName(service) })) : [];
  });
  const byId = Map.groupBy(uses, ({ id }) => id);
  return (...ids) => [...new Set(ids.flatMap((id) => byId.get(id) ?? []).map(({ name }) => name))].sort(naturalOrder);
};

const readVolumes: Read = async (control, signal) => {
  const { volumes, warnings } = await control.listVolumes({ ...ALL, size: false }, { signal });
  const items = volumes.map(
    ({ name, nodeId, tasks, createdAt, lastBackup }): Item => ({
      id: `${nodeId}/${name}`,
      name,
      users: tasks,
      nodes: [nodeId],
      createdAt,
      ...(lastBackup && { savedAt: lastBackup.at }),
    }),
  );
  return { items, warnings };
};

const fileIds = ({ secrets, configs, registryAuth }: ContainerSpec, { routes }: ServiceSpec): string[] =>
  [...secrets, ...configs, registryAuth].flatMap((file) => file?.id ?? []).concat(routes.flatMap(secretIdsOf));

const readFiles =
  (secret: boolean): Read =>
  async (control, signal) => {
    const { files } = await control.listFiles({ ...ALL, secret }, { signal });
    const usersOf = await readUsers(control, signal, fileIds);
    const items = files.map(
      (file): Item => ({
        id: file.id,
        name: objectName(file),
        users: usersOf(file.id),
        createdAt: file.meta?.createdAt ?? 0,
      }),
    );
    return { items, warnings: [] };
  };

/** One item for each digest. So a name that means different images on two nodes is listed twice. */
const readImages: Read = async (control, signal) => {
  const { nodes } = await control.listNodes(ALL, { signal });
  const usersOf = await readUsers(control, signal, ({ imageDigest }) => [imageDigest]);
  const copies = nodes.flatMap(({ node }) => node?.description?.images.map((image) => ({ ...image, node })) ?? []);
  const items = [...Map.groupBy(copies, ({ digest }) => digest)].map(
    ([id, same]): Item => ({
      id,
      name: [...new Set(same.flatMap(({ names }) => names))].sort(naturalOrder).join(", ") || "<none>",
      users: usersOf(id, ...same.flatMap(({ indexDigests }) => indexDigests)),
      nodes: same.map(({ node }) => node.id),
      bytes: same[0]!.sizeBytes,
    }),
  );
  return { items, warnings: [] };
};

const READS: ReadonlyMap<string, Read> = new Map([
  ["volumes", readVolumes],
  ["secrets", readFiles(true)],
  ["configs", readFiles(false)],
  ["images", readImages],
]);

export const readInventory = async (control: Control, kind: string, signal: AbortSignal): Promise<Inventory> => {
  const read = READS.get(kind);
  if (read === undefined)
    throw fieldError("invalid", "kind", "there is no such list", `Use one of ${[...READS.keys()].join(", ")}`);
  const { items, warnings } = await read(control, signal);
  return { items: items.toSorted((a, b) => naturalOrder(a.name, b.name) || naturalOrder(a.id, b.id)), warnings };
};
