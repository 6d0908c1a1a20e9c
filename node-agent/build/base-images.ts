// Finds the images that a Dockerfile is based on.
import { fieldError, TswarmError } from "#base/errors.ts";
import { withoutStoredCredentials } from "#base/registry-credentials.ts";
import { architectureOf } from "#node-agent/storage/images/platform.ts";
import { remoteReference } from "#node-agent/storage/images/reference.ts";
import type { Registry } from "#node-agent/storage/images/registry.ts";
import type { ClusterImages } from "#node-agent/storage/images/reports/cluster-images.ts";
import type { ImageStore } from "#node-agent/storage/images/store.ts";
import type { ImageSupply } from "#node-agent/storage/images/supply.ts";
import type { BuildStart } from "#proto/gen/node.ts";
import { PullPolicy } from "#proto/gen/types.ts";
import { isLocalImage, registryOf } from "#proto/model/image.ts";
import { isGrantedImage } from "#specs/grants.ts";
import type { BuildClient } from "./build-client.ts";

export type ImageSources = {
  readonly images: ImageStore;
  readonly registry: Pick<Registry, "pull" | "resolve">;
  readonly cluster: Pick<ClusterImages, "findBase"> & { readonly supplyImage: ImageSupply };
};

/** The registry must give the image to the deployer itself, even if the node has it. No name on the node changes. */
const pullForUser = async (
  { registry }: ImageSources,
  image: string,
  { platform, limits }: BuildStart,
  given: Buffer | undefined,
  signal: AbortSignal,
): Promise<string> => {
  const auth = withoutStoredCredentials(given);
  const digest = await registry.resolve(image, auth).catch((thrown) => {
    const { issues, message } = TswarmError.from(thrown);
    throw fieldError(
      "forbidden",
      "dockerfile",
      `user ${limits!.userName} may not use ${image} of the nodes, and no registry has given it to this user: ${issues[0]?.reason ?? message}`,
      `An admin can allow it: tsctl user update ${limits!.userName} --allow-image ${image.split("@", 1)[0]}`,
    );
  });
  const pinned = `${remoteReference(image)!.repository}@${digest}`;
  return (await registry.pull(pinned, "", { platform, auth, signal })).image.digest;
};

/** Returns the digest of a base image. Pulls it if it is not on this node, or if the user wants the newest version. */
export const findBase = async (
  sources: ImageSources,
  image: string,
  start: BuildStart,
  client: BuildClient,
  signal: AbortSignal,
): Promise<string> => {
  const { images, registry, cluster } = sources;
  // The store finds an image by its digest, whatever its name is.
  if (start.limits && (image.includes("@") || !isGrantedImage(start.limits.images, image)))
    return pullForUser(sources, image, start, await client.registryAuth(registryOf(image)), signal);
  const wanted = { image, architecture: architectureOf(start.platform), stack: start.stack ?? "" };
  const { digest = "", isForeign = false } = (await cluster.findBase(wanted)) ?? {};
  if (!isForeign && (!start.pull || isLocalImage(image))) {
    if (digest !== "" && images.resolve(digest) === undefined)
      await cluster.supplyImage({ image, imageDigest: digest, pullPolicy: PullPolicy.PULL_NEVER }, undefined, signal);
    const present = images.resolve(digest || image);
    // A build for another platform may have pulled it.
    const isOther = present?.pulled.length && images.identify(present.digest).architecture !== wanted.architecture;
    if (present !== undefined && !isOther) return present.digest;
  }
  const auth = await client.registryAuth(registryOf(image));
  const keepsLoaded = start.limits !== undefined || isForeign || digest !== "";
  return (await registry.pull(image, "", { platform: start.platform, auth, signal, keepsLoaded })).image.digest;
};
