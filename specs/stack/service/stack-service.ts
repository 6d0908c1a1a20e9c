import type { Mount, ServiceSpec } from "#proto/gen/types.ts";
import type { Placed } from "#specs/settings/setting.ts";
import { withValue } from "#specs/settings/spec-path.ts";
import type { Value } from "#specs/stack/reader.ts";

export type StackService = {
  readonly spec: ServiceSpec;
  /** The place of the service in the file. */
  readonly at: Value;
  /** The items of lists in the spec with their places in the file, by field. */
  readonly lists: ReadonlyMap<string, readonly Placed<unknown>[]>;
  /** The file says how to build the image. */
  readonly isBuilt: boolean;
};

export const MOUNTS = "task.container.mounts";

export const mountsOf = ({ lists }: StackService): readonly Placed<Mount>[] =>
  (lists.get(MOUNTS) ?? []) as readonly Placed<Mount>[];

export const withList = (service: StackService, field: string, list: readonly Placed<unknown>[]): StackService => {
  const spec = withValue(
    service.spec,
    field,
    list.map(({ item }) => item),
  );
  return { ...service, spec, lists: new Map(service.lists).set(field, list) };
};
