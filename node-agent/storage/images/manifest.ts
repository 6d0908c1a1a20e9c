// Reads the manifests and indexes of registries (manifest.md and image-index.md of the image-spec). Pure.
import { fieldError } from "#base/errors.ts";
import { asArray, asObject, asString } from "./image-config.ts";
import { type ImagePlatform, platformIn } from "./platform.ts";
import { isDigest } from "./reference.ts";

/** The configuration of an image, or one of its layers. `isForeign`: the registry need not have it. */
export type ListedBlob = { readonly digest: string; readonly size: number; readonly isForeign: boolean };

export type IndexEntry = { readonly digest: string; readonly platform: ImagePlatform };

const wrong = (image: string, reason: string): Error =>
  fieldError("invalid", "image", `${image}: ${reason}`, "Check the name, or push the image again");

const parse = (image: string, manifest: Buffer) => {
  try {
    return asObject(JSON.parse(manifest.toString()));
  } catch {
    throw wrong(image, "the registry has sent a manifest that is not JSON");
  }
};

const digestIn = (image: string, descriptor: unknown): string => {
  const digest = asString(asObject(descriptor).digest);
  if (isDigest(digest)) return digest;
  throw wrong(image, `its manifest has ${JSON.stringify(digest.slice(0, 80))} instead of a sha256 digest`);
};

const IMAGE_CONFIG = /\.(container\.image|image\.config)\.v1/;

/** Whether an entry of an index is an attestation, a signature or a similar attachment. */
const isAttachment = ({ platform, annotations, artifactType }: Readonly<Record<string, unknown>>): boolean =>
  asObject(platform).os === "unknown" ||
  asObject(annotations)["vnd.docker.reference.type"] !== undefined ||
  (asString(artifactType) !== "" && !IMAGE_CONFIG.test(asString(artifactType)));

/**
 * Returns the images and indexes that an index lists, or undefined if `manifest` is not an index. Throws `invalid`.
 * @param image the name for errors
 */
export const indexEntries = (image: string, manifest: Buffer): IndexEntry[] | undefined => {
  const { manifests } = parse(image, manifest);
  if (!Array.isArray(manifests)) return undefined;
  return manifests
    .map(asObject)
    .filter((entry) => !isAttachment(entry))
    .map((entry) => ({ digest: digestIn(image, entry), platform: platformIn(entry.platform) }));
};

/**
 * Returns the blobs that a manifest lists, the configuration first. Throws `invalid` if it is not that of an image.
 * @param image the name for errors
 */
export const listedBlobs = (image: string, manifest: Buffer): ListedBlob[] => {
  const { config, layers } = parse(image, manifest);
  const type = asString(asObject(config).mediaType);
  // Old images have a general type, such as application/octet-stream.
  if (type.includes("vnd.") && !IMAGE_CONFIG.test(type))
    throw wrong(image, `it is not a container image, but ${JSON.stringify(type.slice(0, 80))}`);
  return [config, ...asArray(layers)].map((descriptor) => {
    const digest = digestIn(image, descriptor);
    const { size, urls } = asObject(descriptor);
    if (typeof size !== "number" || !Number.isSafeInteger(size) || size < 0)
      throw wrong(image, `its manifest has no valid size for ${digest}`);
    return { digest, size, isForeign: asArray(urls).length > 0 };
  });
};
