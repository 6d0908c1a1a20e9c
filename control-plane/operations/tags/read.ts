// What the recorded tags say about the name of an image. See docs/design/image-tags.md.
import { matchesWildcard } from "#base/text/wildcard.ts";
import { canonicalName, imagesOn } from "#control-plane/state/node-images.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { ImageTag, Node, TaggedImage } from "#proto/gen/types.ts";
import { isLocalImage, pinOf } from "#proto/model/image.ts";

/** "web" and "localhost/web" stand for each other, unless both are recorded. A reference with a digest has no tag. */
export const tagOf = (tx: ReadTx, image: string): ImageTag | undefined => {
  if (image.includes("@")) return undefined;
  const name = canonicalName(image);
  const ids = isLocalImage(image) ? [`localhost/${name}`, name] : [name, `localhost/${name}`];
  const tags = ids.flatMap((id) => tx.get("tag", id) ?? []);
  return tags.find(({ images }) => images.some(isCurrent)) ?? tags[0];
};

export const isCurrent = ({ isSuperseded, nodeIds }: TaggedImage): boolean => !isSuperseded && nodeIds.length > 0;

/** A name that means this image now. */
export const currentNameOf = (tx: ReadTx, digest: string): string | undefined =>
  Iterator.from(tx.all("tag")).find(({ images }) => images.some((one) => one.digest === digest && isCurrent(one)))?.id;

/** The record of an image that has or had this name. */
export const taggedAs = (tx: ReadTx, image: string, digest: string): TaggedImage | undefined =>
  tagOf(tx, image)?.images.find((tagged) => tagged.digest === digest);

/** Whether a deployer's image would stand in for that of a registry outside of its stacks. */
export const isForeign = ({ byDeployer, deployerStacks }: TaggedImage, image: string, stack: string): boolean =>
  byDeployer && !isLocalImage(image) && (stack === "" || !deployerStacks.some((own) => matchesWildcard(own, stack)));

/** What the name means in this stack: one image for each architecture, the latest first. */
export const currentImages = (tx: ReadTx, image: string, stack: string): TaggedImage[] =>
  tagOf(tx, image)?.images.filter((tagged) => isCurrent(tagged) && !isForeign(tagged, image, stack)) ?? [];

/** The latest of these images that one of the nodes can run, or else the latest. */
export const latestFor = (images: readonly TaggedImage[], nodes: () => Iterable<Node>): TaggedImage | undefined => {
  if (images.length < 2) return images[0];
  const architectures = new Set([...nodes()].map(({ description }) => description?.arch));
  return images.find(({ architecture }) => architectures.has(architecture)) ?? images[0];
};

/** The records of the images that have this name on the node. */
export const taggedOn = (tx: ReadTx, image: string, node: Node): TaggedImage[] =>
  imagesOn(tx, node, canonicalName(image)).flatMap((own) => taggedAs(tx, image, pinOf(own)) ?? []);

/** The image that has superseded the one which the node has received under this name. Its own builds have no successor. */
export const successorOn = (tx: ReadTx, image: string, node: Node): TaggedImage | undefined => {
  const old = taggedOn(tx, image, node).find(({ isSuperseded, nodeIds }) => isSuperseded && !nodeIds.includes(node.id));
  if (old === undefined) return undefined;
  return tagOf(tx, image)!.images.find(
    (next) =>
      isCurrent(next) &&
      !next.inRegistry &&
      next.architecture === old.architecture &&
      (old.byDeployer || !isForeign(next, image, "")),
  );
};
