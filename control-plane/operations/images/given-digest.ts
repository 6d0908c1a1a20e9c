// Decides on a digest that a client has put into a spec: that of its build, of an earlier release, or one that it has overlooked.
import { fieldError } from "#base/errors.ts";
import { taggedAs } from "#control-plane/operations/tags/read.ts";
import { keptImages } from "#control-plane/operations/tags/uses.ts";
import { canonicalName, isOnAnyNode } from "#control-plane/state/node-images.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { PullPolicy, type ServiceSpec } from "#proto/gen/types.ts";
import { isLocalImage } from "#proto/model/image.ts";
import { specName } from "#proto/model/object-names.ts";
import { type UsedImage, usedImages, withoutDigest } from "#proto/model/used-images.ts";
import { having, type ImageLimits, isLoadedName, isOffLimits, type RegistryAnswers } from "./images.ts";

/** `wasGiven`: the stack has had the image before, so its registry need not confirm that a deployer may have it. */
type Asker = { readonly limits: ImageLimits | undefined; readonly stack: string; readonly wasGiven: boolean };

const requireUsable = (
  tx: ReadTx,
  { image, imageDigest: digest, pullPolicy }: UsedImage,
  field: string,
  { limits, stack, wasGiven }: Asker,
): void => {
  const name = withoutDigest(image);
  const pinned = `${name}@${digest}`;
  const tagged = taggedAs(tx, name, digest);
  const isLocal = isLocalImage(name) || (tagged ? !tagged.inRegistry : isLoadedName(tx, name, stack));
  if (wasGiven ? isLocal && isOffLimits(name, limits) : isOffLimits(pinned, limits)) {
    const { reason, remedy } = limits!.refusal(pinned);
    throw fieldError("forbidden", field, reason, remedy);
  }
  if ((isLocal || pullPolicy === PullPolicy.PULL_NEVER) && !isOnAnyNode(tx, digest))
    throw fieldError(
      "not_found",
      field,
      `no node has the image ${pinned}`,
      "Load it on a node, or build and deploy its source again",
    );
};

/**
 * Returns the digest, or undefined if the client has changed the image of a spec and left the former one's digest in it.
 * Throws TswarmError: not_found, forbidden.
 */
export const checkGivenDigest = (
  tx: ReadTx,
  { image, imageDigest: digest, pullPolicy }: UsedImage,
  field: string,
  answers: RegistryAnswers,
): string | undefined => {
  const { limits, stack = "" } = answers;
  const [name = "", inName = digest] = image.split("@");
  if (inName !== digest) return undefined;
  if (answers.get(image) === digest) return digest;
  const tagged = taggedAs(tx, name, digest);
  const exists = isOnAnyNode(tx, digest);
  const hasName = tagged !== undefined || having(tx, image, digest).length > 0;
  if (hasName && exists && !isOffLimits(image, limits)) return digest;

  const uses = keptImages(tx).filter(({ imageDigest }) => imageDigest === digest);
  const underName = uses.filter((use) => canonicalName(withoutDigest(use.image)) === canonicalName(name));
  if (!hasName && uses.length > 0 && underName.length === 0) return undefined;
  const wasGiven = underName.some((use) => use.stack === stack);
  requireUsable(tx, { image, imageDigest: digest, pullPolicy }, field, { limits, stack, wasGiven });
  return digest;
};

/** Checks the images that the specs of an earlier release bring back. Throws like `checkGivenDigest`. */
export const checkRestoredImages = (
  tx: ReadTx,
  stack: string,
  specs: readonly ServiceSpec[],
  limits: ImageLimits | undefined,
): void => {
  for (const spec of specs) {
    const present = tx.serviceByName(specName(spec))?.spec?.task?.container;
    const digests = (present ? usedImages(present) : []).map(({ imageDigest }) => imageDigest);
    for (const used of usedImages(spec.task!.container!))
      if (used.imageDigest !== "" && !digests.includes(used.imageDigest))
        requireUsable(tx, used, `service ${specName(spec)}`, { limits, stack, wasGiven: true });
  }
};
