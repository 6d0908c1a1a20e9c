// The images whose files a container uses: its own, and those that it mounts. Nodes get all of them in the same way.
import type { ContainerSpec } from "#proto/gen/types.ts";
import { registryOf } from "#proto/model/image.ts";

export type UsedImage = Pick<ContainerSpec, "image" | "imageDigest" | "pullPolicy" | "registryAuth">;

/** The image of each mount. Undefined for other mounts. */
export const mountedImages = (container: ContainerSpec): (UsedImage | undefined)[] =>
  container.mounts.map(({ type, source, imageDigest }) => {
    if (type !== "image") return undefined;
    const isSameRegistry = registryOf(source) === registryOf(container.image);
    const registryAuth = isSameRegistry ? container.registryAuth : undefined;
    return { image: source, imageDigest, pullPolicy: container.pullPolicy, registryAuth };
  });

/** The image of the container, followed by those of its mounts. */
export const usedImages = (container: ContainerSpec): UsedImage[] => [
  container,
  ...mountedImages(container).filter((image) => image !== undefined),
];

/**
 * Sets the digests of all images.
 * @param pin returns the digest. `field` is the place of the image in a task's spec, for errors
 */
export const withDigests = (
  container: ContainerSpec,
  pin: (image: UsedImage, field: string) => string,
): ContainerSpec => {
  const imageDigest = pin(container, "task.container.image");
  const mounted = mountedImages(container);
  const mounts = container.mounts.map((mount, i) => {
    const image = mounted[i];
    return image === undefined ? mount : { ...mount, imageDigest: pin(image, `task.container.mounts[${i}].source`) };
  });
  return { ...container, imageDigest, mounts };
};

type StoredImage = {
  readonly digest: string;
  readonly indexDigests: readonly string[];
  readonly names: readonly string[];
};

/** Whether a container may use this image of a node: by its pinned digest or, without one, by a name or the beginning of a digest. */
export const refersTo = (
  { image, imageDigest }: Pick<UsedImage, "image" | "imageDigest">,
  { digest, indexDigests, names }: StoredImage,
): boolean => {
  const digests = [digest, ...indexDigests];
  if (imageDigest !== "") return digests.includes(imageDigest);
  const prefix = /^(?:[^@]+@)?(?:sha256:)?([0-9a-f]{4,64})$/.exec(image)?.[1];
  if (prefix !== undefined && digests.some((other) => other.startsWith(`sha256:${prefix}`))) return true;
  const tagged = /:[^/]*$/.test(image) ? image : `${image}:latest`;
  // Nodes store names without what Docker Hub implies.
  return names.includes(tagged) || names.includes(tagged.replace(/^(?:(?:index\.)?docker\.io\/)?(?:library\/)?/, ""));
};

/** "web:1" for "web:1@sha256:…". */
export const withoutDigest = (image: string): string => image.split("@", 1)[0]!;

/** For comparisons. Docker's clients repeat the pinned digest in the name of the image, and tsctl does not. */
export const withPlainName = (container: ContainerSpec): ContainerSpec =>
  container.imageDigest === "" ? container : { ...container, image: withoutDigest(container.image) };
