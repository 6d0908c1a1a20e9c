// The volumes that a service of a stack uses, but does not create.

import type { Problem } from "#base/errors.ts";
import type { Mount } from "#proto/gen/types.ts";
import { isLocalVolume } from "#proto/model/data.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";

/** For a mount of a stack file. tsctl and Docker give all other volumes the stack's label, unless their names are templates. */
export const isExternal = (mount: Mount): boolean =>
  isLocalVolume(mount) && !Object.hasOwn(mount.labels, STACK_LABEL) && !mount.source.includes("{{");

export const missingExternal = (name: string): Problem => ({
  reason: `no node has the external volume ${name}`,
  remedy: `Correct its name (see tsctl volume ls), or begin with an empty one: tsctl volume create ${name}`,
});
