// A release also has the passwords of its time in its variables, but a database keeps the present one in its files.

import { fieldError } from "#base/errors.ts";
import { someOf } from "#base/text/some-of.ts";
import type { Mount, Release, Service, ServiceSpec } from "#proto/gen/types.ts";
import { writtenByService } from "#proto/model/data.ts";
import { specName } from "#proto/model/object-names.ts";
import { stableSpecOf } from "#proto/model/revision.ts";

/** The present spec with the images of a kept one, also those that it mounts at the same targets. */
export const withImagesOf = (service: Service, kept: ServiceSpec): ServiceSpec => {
  // A candidate that has not passed its migrations must not start.
  const present = (service.waitsFor !== "" && stableSpecOf(service)) || service.spec!;
  const { image, imageDigest, mounts } = kept.task!.container!;
  const withImage = (mount: Mount): Mount => {
    const former = mounts.find(
      ({ type, target }) => type === "image" && mount.type === "image" && target === mount.target,
    );
    return former ? { ...mount, source: former.source, imageDigest: former.imageDigest } : mount;
  };
  const container = present.task!.container!;
  const platforms = kept.task!.placement?.platforms ?? [];
  const placement = present.task!.placement && { ...present.task!.placement, platforms };
  return {
    ...present,
    task: {
      ...present.task!,
      placement,
      container: { ...container, image, imageDigest, mounts: container.mounts.map(withImage) },
    },
  };
};

/** Throws `conflict` if one of these specs would change variables of a service with data. */
export const refuseOtherVariables = (
  { number }: Release,
  specs: readonly ServiceSpec[],
  byName: ReadonlyMap<string, Service>,
): void => {
  const changes = specs.flatMap((spec) => {
    const present = byName.get(specName(spec));
    if (present === undefined || writtenByService(present).length === 0) return [];
    const [before, after] = [present.spec!.task!.container!.env, spec.task!.container!.env];
    const names = Object.keys({ ...before, ...after }).filter((name) => before[name] !== after[name]);
    return names.map((name) => `variable ${name} of ${specName(spec)}`);
  });
  if (changes.length === 0) return;
  const reason = `release ${number} has another value for ${someOf(changes)}, and the data may need the present one`;
  const remedy =
    "To keep all present settings, add --images-only. To bring these variables back too, add --all-settings";
  throw fieldError("conflict", "rollback", reason, remedy);
};
