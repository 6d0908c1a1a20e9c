// Decides on a digest that a client has put into a spec: that of its build, of an earlier release, or one that it has overlooked.
import { fieldError } from "#base/errors.ts";
import { canonicalName, isOnAnyNode } from "#control-plane/state/node-images.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { PullPolicy } from "#proto/gen/types.ts";
import { isLocalImage } from "#proto/model/image.ts";
import { type UsedImage, withoutDigest } from "#proto/model/used-images.ts";
import { having, isLoadedName, isOffLimits, type RegistryAnswers } from "./images.ts";
import { taggedAs } from "./tags/read.ts";
import { keptImages } from "./tags/uses.ts";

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
  const isLocal = isLocalImage(image) || (tagged ? !tagged.inRegistry : isLoadedName(tx, name, stack));
  // The registry has given it to this stack before.
  const wasGiven = underName.some((use) => use.stack === stack) && !(isLocal && isOffLimits(name, limits));
  if (!wasGiven && isOffLimits(`${name}@${digest}`, limits)) {
    const { reason, remedy } = limits!.refusal(`${name}@${digest}`);
    throw fieldError("forbidden", field, reason, remedy);
  }
  if (exists || (!isLocal && pullPolicy !== PullPolicy.PULL_NEVER)) return digest;
  throw fieldError("not_found", field, `no node has the image ${name}@${digest}`, "Build or load it again");
};
