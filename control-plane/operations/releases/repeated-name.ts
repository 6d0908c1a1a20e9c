// Docker's clients repeat the name of a service's image in each update, so they can't say whether they want its present meaning.

import type { ReadTx } from "#control-plane/state/types.ts";
import type { Service, ServiceSpec } from "#proto/gen/types.ts";
import { familiarName } from "#proto/model/image.ts";
import { objectName, stackOf } from "#proto/model/object-names.ts";
import { tagOf } from "../tags/read.ts";

const repeatsName = ({ spec: before }: Service, spec: ServiceSpec | undefined): boolean =>
  familiarName(spec?.task?.container?.image ?? "") === familiarName(before!.task!.container!.image);

/** The spec with the image that the rollback of its stack has brought back. Undefined if the name should be looked up. */
export const withRestoredImage = (
  tx: ReadTx,
  service: Service,
  spec: ServiceSpec | undefined,
): ServiceSpec | undefined => {
  const [latest] = tx.releasesOf(stackOf(service));
  if (!latest?.rollbackTo || !repeatsName(service, spec)) return undefined;
  const { image, imageDigest } = service.spec!.task!.container!;
  const { revisionId = "" } = latest.services.find(({ serviceId }) => serviceId === service.id) ?? {};
  const isRestored = tx.get("revision", revisionId)?.spec?.task?.container?.imageDigest === imageDigest;
  const [tagged] = tagOf(tx, image)?.images ?? [];
  const isTagWanted = tagged !== undefined && (tagged.at > latest.deployedAt || tagged.digest === imageDigest);
  if (!isRestored || isTagWanted || imageDigest === "") return undefined;
  return { ...spec!, task: { ...spec!.task!, container: { ...spec!.task!.container!, image, imageDigest } } };
};

/** @param isKept `withRestoredImage` has decided */
export const repeatedNameWarnings = (before: Service, after: Service, isKept: boolean): string[] => {
  const name = objectName(before);
  const { image, imageDigest } = before.spec!.task!.container!;
  if (isKept)
    return [
      `service ${name} keeps the image to which its stack was rolled back. For the latest one: tsctl service update --image ${image} ${name}`,
    ];
  const isOther = imageDigest !== "" && after.spec!.task!.container!.imageDigest !== imageDigest;
  return isOther && repeatsName(before, after.spec)
    ? [`service ${name} gets another image, because ${image} has changed`]
    : [];
};
