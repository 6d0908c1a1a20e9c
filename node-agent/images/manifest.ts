// Reads the manifests and indexes of registries (manifest.md and image-index.md of the image-spec). skopeo puts their digests into
// URLs unchecked (CVE-2024-3727), and ignores their sizes. So it only gets images that have passed here. Pure.
import { fieldError } from "#base/errors.ts";
import { asArray, asObject, asString } from "./image-config.ts";
import { isDigest } from "./reference.ts";

/** The configuration of an image, or one of its layers. */
export type ListedBlob = { readonly digest: string; readonly size: number };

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

/** Variants that all processors of their architecture can run. */
const BASIC_VARIANTS = ["", "v1", "v8"];

/**
 * Returns the digest that an index has for an architecture, or undefined if `manifest` is not an index. Throws `not_found` if it has
 * none, and `invalid`.
 * @param image the name for errors
 */
export const digestFor = (image: string, manifest: Buffer, architecture: string): string | undefined => {
  const { manifests } = parse(image, manifest);
  if (!Array.isArray(manifests)) return undefined;
  const entries = manifests.map(asObject).map((entry) => ({ entry, platform: asObject(entry.platform) }));
  const linux = entries.filter(({ platform }) => platform.os === "linux");
  const matching = linux.filter(({ platform }) => platform.architecture === architecture);
  const found =
    matching.find(({ platform }) => BASIC_VARIANTS.includes(asString(platform.variant))) ??
    matching[0] ??
    entries.find(({ platform }) => platform.architecture === undefined);
  if (found !== undefined) return digestIn(image, found.entry);
  const others = [...new Set(linux.map(({ platform }) => asString(platform.architecture)))].join(", ").slice(0, 200);
  const remedy = others === "" ? "Choose an image for Linux" : `Choose one of ${others}`;
  throw fieldError("not_found", "platform", `${image} has no image for ${architecture}`, remedy);
};

/**
 * Returns the blobs that a manifest lists. Throws `invalid` if it is not that of an image which the registry has completely.
 * @param image the name for errors
 */
export const listedBlobs = (image: string, manifest: Buffer): ListedBlob[] => {
  const { schemaVersion, manifests, config, layers } = parse(image, manifest);
  if (schemaVersion === 1) throw wrong(image, "its manifest has the obsolete schema 1");
  if (Array.isArray(manifests)) throw wrong(image, "its index lists another index instead of an image");
  return [config, ...asArray(layers)].map((descriptor) => {
    const digest = digestIn(image, descriptor);
    const { size, urls } = asObject(descriptor);
    if (typeof size !== "number" || !Number.isSafeInteger(size) || size < 0)
      throw wrong(image, `its manifest has no valid size for ${digest}`);
    if (asArray(urls).length > 0) throw wrong(image, `its layer ${digest} is not in the registry, but at another URL`);
    return { digest, size };
  });
};
