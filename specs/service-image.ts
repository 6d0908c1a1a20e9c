import type { Service } from "#proto/gen/types.ts";
import { withoutDigest } from "#proto/model/used-images.ts";
import { splitName } from "#specs/image-filters.ts";

/** The name of a service's image without its version. */
export const repositoryOf = ({ spec }: Service): string =>
  splitName(withoutDigest(spec!.task!.container!.image)).repository;
