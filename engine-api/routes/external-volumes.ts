// `docker stack deploy` sends each service by itself, and does not look for its external volumes.

import { fieldError } from "#base/errors.ts";
import type { Api } from "#engine-api/http/route.ts";
import { fieldsOf } from "#engine-api/translate/fields.ts";
import type { ServiceSpec } from "#proto/gen/types.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { isExternal, missingExternal } from "#specs/container/external-volumes.ts";

/** Throws `invalid` if a service of a stack gets an external volume that does not exist. @param body the spec as it was sent */
export const requireExternalVolumes = async (
  { control }: Pick<Api, "control">,
  body: Record<string, unknown>,
  spec: ServiceSpec,
  before?: ServiceSpec,
): Promise<void> => {
  if (!spec.annotations?.labels[STACK_LABEL]) return;
  const sent = fieldsOf(body).object("TaskTemplate").object("ContainerSpec").objects("Mounts");
  // A plain `--mount-add` has no options, and may create its volume.
  const ofFile = sent.filter((mount) => mount.has("VolumeOptions")).map((mount) => mount.text("Source"));
  const had = before?.task?.container?.mounts.map(({ source }) => source) ?? [];
  const names = (spec.task?.container?.mounts ?? [])
    .filter(isExternal)
    .map(({ source }) => source)
    .filter((name) => ofFile.includes(name) && !had.includes(name));
  if (names.length === 0) return;
  const { volumes } = await control.listVolumes({ filters: [{ key: "name", values: names }], size: false });
  const missing = names.find((wanted) => !volumes.some(({ name }) => name === wanted));
  if (missing === undefined) return;
  const { reason, remedy } = missingExternal(missing);
  throw fieldError("invalid", "Mounts", reason, remedy);
};
