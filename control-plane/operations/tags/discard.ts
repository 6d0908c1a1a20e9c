// Gives up the images of a removed stack. upkeep.ts then lets the nodes remove them.
import type { Tx } from "#control-plane/state/types.ts";
import type { TaggedImage } from "#proto/gen/types.ts";
import { usedImages, withoutDigest } from "#proto/model/used-images.ts";
import { tagOf } from "./read.ts";
import { putTag } from "./record.ts";
import { keptImages } from "./uses.ts";

export type Discarded = {
  readonly images: { readonly name: string; readonly digest: string }[];
  /** The names of those that others use. */
  readonly kept: string[];
};

/** @param owns whether the caller may remove an image with this name */
export const discardImages = (tx: Tx, stack: string, owns: (name: string) => boolean): Discarded => {
  const ofContainers = tx.tasksOfService("").flatMap(({ spec }) => (spec?.container ? usedImages(spec.container) : []));
  const uses = [...keptImages(tx).filter((use) => use.stack !== stack), ...ofContainers];
  const usesByName = Map.groupBy(uses, ({ image }) => tagOf(tx, withoutDigest(image))?.id);
  const result: Discarded = { images: [], kept: [] };
  for (const { id: name, images } of [...tx.all("tag")]) {
    if (!images.some(({ stacks }) => stacks.includes(stack))) continue;
    const discard = (image: TaggedImage): TaggedImage => {
      if (!image.stacks.includes(stack)) return image;
      const stacks = image.stacks.filter((other) => other !== stack);
      const isUsed = usesByName.get(name)?.some(({ imageDigest }) => [image.digest, ""].includes(imageDigest));
      if (stacks.length > 0 || isUsed || !owns(name)) {
        result.kept.push(name);
        return stacks.length > 0 ? { ...image, stacks } : image;
      }
      result.images.push({ name, digest: image.digest });
      return { ...image, stacks, nodeIds: [], awaitedDeployments: 0, isDiscarded: true };
    };
    putTag(tx, name, images.map(discard));
  }
  return result;
};
