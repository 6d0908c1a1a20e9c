// The disk usage of a node in Docker's JSON.
import { type ImageSummary, imageSummary } from "#engine-api/translate/image/images.ts";
import type { Image } from "#proto/gen/node.ts";
import type { Task } from "#proto/gen/types.ts";
import { imageSharing, imageSizes } from "#proto/model/image.ts";

/** Images with the number of their containers, and the size of the layers that they share with others. */
export const imageUsage = (images: readonly Image[], tasks: readonly Task[], version: number): ImageSummary[] =>
  imageSharing(images, tasks).map(({ image, sharedBytes, containers }) => ({
    ...imageSummary(image, version),
    SharedSize: sharedBytes,
    Containers: containers,
  }));

/** Returns a function for the sizes of a container. @param written the bytes that containers have written, by task id */
export const containerSizes = (images: readonly Image[], written: Readonly<Record<string, number>>) => {
  const sizes = imageSizes(images);
  return ({ id, spec }: Task) => {
    const SizeRw = written[id] ?? 0;
    return { SizeRw, SizeRootFs: SizeRw + (sizes.get(spec?.container?.imageDigest ?? "") ?? 0) };
  };
};
