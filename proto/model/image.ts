// Questions about images.

import type { Image } from "#proto/gen/node.ts";
import type { NodeImage, Task } from "#proto/gen/types.ts";

/** The host in the name of an image. As in Docker, the first part is one if it can't be a part of a name on Docker Hub. */
export const registryOf = (image: string): string => {
  const [host = "", ...path] = image.split("/");
  return path.length > 0 && (/[.:]/.test(host) || host === "localhost") ? host : "docker.io";
};

/**
 * Whether an image only exists on nodes that it was loaded on. Names without a registry mean Docker Hub, so images that
 * are not from a registry have the prefix "localhost/". A registry on the host itself has a port: "localhost:5000/web".
 */
export const isLocalImage = (image: string): boolean => image.startsWith("localhost/");

/** The disk space of the files of these images. They share layers. */
export const imageBytes = (images: readonly Pick<Image, "layerSizes">[]): number => {
  const layers = new Map(
    images.flatMap(({ layerSizes }) => layerSizes).map(({ digest, sizeBytes }) => [digest, sizeBytes]),
  );
  return [...layers.values()].reduce((sum, size) => sum + size, 0);
};

/** The disk space of images by digest, also by those of indexes that list them. */
export const imageSizes = (
  images: readonly Pick<Image, "digest" | "indexDigests" | "sizeBytes">[],
): ReadonlyMap<string, number> =>
  new Map(
    images.flatMap(({ digest, indexDigests, sizeBytes }) =>
      [digest, ...indexDigests].map((key) => [key, sizeBytes] as const),
    ),
  );

/** For each image: the size of the layers that it shares with others, and the number of its containers. */
export const imageSharing = (images: readonly Image[], tasks: readonly Task[]) => {
  const users = new Map<string, number>();
  for (const { digest } of images.flatMap(({ layerSizes }) => layerSizes))
    users.set(digest, (users.get(digest) ?? 0) + 1);
  return images.map((image) => {
    const shared = image.layerSizes.filter(({ digest }) => users.get(digest)! > 1);
    const digests = [image.digest, ...image.indexDigests];
    return {
      image,
      sharedBytes: shared.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0),
      containers: tasks.filter(({ spec }) => digests.includes(spec?.container?.imageDigest ?? "")).length,
    };
  });
};

/**
 * The digest that a service is pinned to. Of an image for several platforms, nodes have different parts, but the same
 * index.
 */
export const pinOf = ({ digest, indexDigests }: Pick<Image, "digest" | "indexDigests">): string =>
  indexDigests.at(-1) ?? digest;

/** The most images or names in one message between an agent and the leader. */
export const IMAGES_PER_CALL = 200;

export const inCalls = <T>(items: readonly T[]): T[][] => [
  ...Map.groupBy(items, (_, i) => Math.floor(i / IMAGES_PER_CALL)).values(),
];

/** About the size of an image in the report of a node. */
export const reportedBytes = ({ names, pulledNames, pushedNames, indexDigests }: NodeImage): number =>
  [...names, ...pulledNames, ...pushedNames, ...indexDigests].reduce((sum, { length }) => sum + length + 8, 170);

/** Half of what the managers keep of a description's images. */
const DESCRIBED_BYTES = 64 << 10;

/** Whether a description has room for these images. Such a list was not cut. */
export const fitInDescription = (images: readonly NodeImage[]): boolean =>
  images.reduce((sum, image) => sum + reportedBytes(image), 0) <= DESCRIBED_BYTES;

/** Removes what the names of Docker Hub imply. */
const withoutDockerHub = (name: string): string => {
  const path = name.replace(/^(?:index\.)?docker\.io\//, "");
  // Without the prefix, "docker.io/a.example/web" would be in another registry.
  if (path !== name && registryOf(path) !== "docker.io") return name;
  return path.replace(/^library\/(?=[^/]*$)/, "");
};

/** The form in which nodes store a name, and Docker's clients send it: with a tag or digest, and without "docker.io/library/". */
export const familiarName = (image: string): string =>
  withoutDockerHub(/:[^/]+$/.test(image) ? image : `${image}:latest`);

/** Whether the name has a registry's host or an account on Docker Hub, so that a user may push another image under it. */
export const namesRegistry = (image: string): boolean =>
  !isLocalImage(image) && !image.includes("@") && familiarName(image).includes("/");
