// Decides which images a service uses after a change, and on which platforms.

import { taggedAs } from "#control-plane/operations/tags/read.ts";
import { hasCopy } from "#control-plane/state/node-images.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { Placement, type Platform, type PlatformList, type Service, type ServiceSpec } from "#proto/gen/types.ts";
import { familiarName, isLocalImage } from "#proto/model/image.ts";
import { isSamePlatform } from "#proto/model/platforms.ts";
import { isGlobal } from "#proto/model/service.ts";
import { type UsedImage, usedImages, withDigests, withoutDigest } from "#proto/model/used-images.ts";
import { matchesPlatforms } from "#specs/constraint.ts";
import { splitName } from "#specs/image-filters.ts";
import { checkGivenDigest } from "./given-digest.ts";
import { isOffLimits, pinImage, type RegistryAnswers, registryRefusal } from "./images.ts";

/**
 * The digest that needs no lookup, if there is one. If registries should not be asked, an image that was not pinned stays so,
 * because pinning it would replace the tasks. Throws if the registry has failed, and the name does not have the digest.
 */
const keptDigest = (
  tx: ReadTx,
  wanted: UsedImage,
  field: string,
  before: Service | undefined,
  answers: RegistryAnswers,
): string | undefined => {
  const { image, imageDigest } = wanted;
  const container = before?.spec?.task?.container;
  const digests = (container === undefined ? [] : usedImages(container))
    .filter((known) => [known.image, withoutDigest(known.image)].map(familiarName).includes(familiarName(image)))
    .map((known) => known.imageDigest);
  if (imageDigest !== "")
    return digests.includes(imageDigest) ? imageDigest : checkGivenDigest(tx, wanted, field, answers);
  if (answers.unbuilt?.has(familiarName(image))) return digests[0] ?? "";
  const answer = answers.get(image);
  if (!(answer instanceof Error)) return answer === "" ? digests[0] : undefined;
  if (image.includes("@")) return digests[0];
  // `pinImage` names the missing grant.
  if (!digests[0] && isOffLimits(image, answers.limits)) return undefined;
  throw registryRefusal(tx, image, field, answer, Boolean(digests[0]));
};

const isSameSet = (a: readonly Platform[], b: readonly Platform[]): boolean =>
  [...a, ...b].every((platform) => [a, b].every((list) => list.some((other) => isSamePlatform(platform, other))));

const platformsOf = (spec: ServiceSpec | undefined): Platform[] => spec?.task?.placement?.platforms ?? [];

/** Nodes also run images for the 32-bit predecessor of their architecture. */
const SUCCESSORS: ReadonlyMap<string, string> = new Map([
  ["386", "amd64"],
  ["arm", "arm64"],
]);

/** Without a registry, an image only gets to nodes with the architecture of one that has it. Empty if that excludes none. */
const platformsOfCopies = (tx: ReadTx, digest: string): Platform[] => {
  const nodes = Map.groupBy(tx.all("node"), ({ description }) => description?.arch ?? "");
  nodes.delete("");
  if (nodes.size < 2) return [];
  const served = [...nodes.keys()].filter((arch) => nodes.get(arch)!.some((node) => hasCopy(tx, node, digest)));
  return served.length < nodes.size ? served.sort().map((architecture) => ({ os: "linux", architecture })) : [];
};

/** Undefined if they are unknown. */
const platformsOfImage = (tx: ReadTx, spec: ServiceSpec, answers: RegistryAnswers): Platform[] | undefined => {
  const { image, imageDigest } = spec.task!.container!;
  const listed = answers.platforms?.get(image);
  if (listed === undefined) {
    const isBuilt = taggedAs(tx, image, imageDigest)?.inRegistry === false;
    if (!isLocalImage(image) && !answers.loaded?.has(image) && !isBuilt) return undefined;
    return platformsOfCopies(tx, imageDigest);
  }
  const successors = listed.map(({ os, architecture }) => ({
    os,
    architecture: SUCCESSORS.get(architecture) ?? architecture,
  }));
  const usable = [[...listed], successors].find((platforms) =>
    Iterator.from(tx.all("node")).some((node) => matchesPlatforms(node, platforms)),
  );
  // A global service would lose all its tasks at once. Without platforms, its update fails at the first pull.
  return usable ?? (isGlobal(spec) ? undefined : [...listed]);
};

/** The platforms that the service gets from its image. Undefined if the user has chosen them. */
const derivedPlatforms = (
  tx: ReadTx,
  spec: ServiceSpec,
  before: Service | undefined,
  answers: RegistryAnswers,
): Platform[] | undefined => {
  const { image, imageDigest } = spec.task!.container!;
  const former = before?.spec?.task?.container;
  const sent = platformsOf(spec);
  const present = platformsOf(before?.spec);
  const wasDerived = before?.imagePlatforms.some(({ items }) => isSameSet(items, present)) ?? false;
  // Docker's clients add the digest and the platforms themselves.
  if (sent.length > 0 && image.includes("@") && isSameSet(sent, answers.platforms?.get(image) ?? [])) return sent;
  if (sent.length > 0 && !(wasDerived && isSameSet(sent, present))) return undefined;
  if (former?.imageDigest === imageDigest && withoutDigest(former.image) === withoutDigest(image)) {
    const hasClientNotAsked = former.image.includes("@") && answers.get(image) === "";
    return wasDerived || hasClientNotAsked ? present : [];
  }
  const [repository, formerRepository] = [image, former?.image ?? ""].map(
    (name) => splitName(withoutDigest(name)).repository,
  );
  return platformsOfImage(tx, spec, answers) ?? (wasDerived && repository === formerRepository ? present : []);
};

export type PinnedSpec = { readonly spec: ServiceSpec; readonly imagePlatforms: PlatformList[] };

/** Sets the digests and the platforms. Throws like `pinImage`. */
export const pinImages = (
  tx: ReadTx,
  given: ServiceSpec,
  before: Service | undefined,
  answers: RegistryAnswers = new Map(),
): PinnedSpec => {
  const container = withDigests(
    given.task!.container!,
    (used, field) =>
      keptDigest(tx, used, field, before, answers) ??
      pinImage(tx, used.image, field, answers, { placement: given.task!.placement }),
  );
  const former = before?.spec?.task?.container;
  const isKept = answers.get(container.image) === "" && former?.imageDigest === container.imageDigest;
  const derived = derivedPlatforms(tx, { ...given, task: { ...given.task!, container } }, before, answers);
  // Docker's clients leave out the digest if they don't ask the registry.
  const image = isKept && withoutDigest(former.image) === container.image ? former.image : container.image;
  const task = { ...given.task!, container: { ...container, image } };
  if (derived !== undefined && !isSameSet(derived, platformsOf(given)))
    task.placement = Placement.fromPartial({ ...task.placement, platforms: derived });
  const earlier = (before?.imagePlatforms ?? []).filter(
    ({ items }) =>
      !isSameSet(items, task.placement?.platforms ?? []) &&
      [before!.spec, before!.previousSpec].some((spec) => isSameSet(items, platformsOf(spec))),
  );
  return { spec: { ...given, task }, imagePlatforms: derived?.length ? [...earlier, { items: derived }] : earlier };
};
