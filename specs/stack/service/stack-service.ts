import type { ServiceSpec } from "#proto/gen/types.ts";
import type { Placed } from "#specs/settings/setting.ts";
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
