// Walks through the indexes of an image in a registry: to the manifest for a platform, or to all its platforms.
import { fieldError } from "#base/errors.ts";
import type { Platform } from "#proto/gen/types.ts";
import { parseJsonObject } from "./image-config.ts";
import { type IndexEntry, indexEntries, type ListedBlob, listedBlobs } from "./manifest.ts";
import { bestFirst, canRun, type ImagePlatform, platformIn, platformText } from "./platform.ts";

/** Indexes can list each other in numbers that grow exponentially. */
export const MAX_MANIFESTS = 32;

export type RemoteImage = {
  /** For errors. */
  readonly name: string;
  readonly digest: string;
  read(kind: "manifests" | "blobs", digest: string): Promise<Buffer>;
};

export type ChosenImage = {
  /** Of the manifest. */
  readonly digest: string;
  /** The indexes that lead to the manifest, outermost first. */
  readonly indexes: readonly Buffer[];
  readonly manifest: Buffer;
  readonly config: Buffer;
  readonly layers: readonly ListedBlob[];
  readonly platform: ImagePlatform;
};

/** Yields the images below those entries of each index that `select` returns. */
const walk = (
  { name, digest: top, read }: RemoteImage,
  select: (entries: readonly IndexEntry[]) => readonly IndexEntry[],
): AsyncGenerator<ChosenImage> => {
  let count = 0;
  async function* visit({ digest, platform }: IndexEntry, indexes: readonly Buffer[]): AsyncGenerator<ChosenImage> {
    if (++count > MAX_MANIFESTS)
      throw fieldError(
        "invalid",
        "image",
        `${name} has more than ${MAX_MANIFESTS} nested manifests`,
        "Push it with one index",
      );
    const manifest = await read("manifests", digest);
    const entries = indexEntries(name, manifest);
    if (entries !== undefined) {
      for (const entry of select(entries)) yield* visit(entry, [...indexes, manifest]);
      return;
    }
    const [listedConfig, ...layers] = listedBlobs(name, manifest);
    const config = await read("blobs", listedConfig!.digest);
    // The index takes precedence, because cross-builds often leave the builder's architecture in the configuration.
    const actual = platform.architecture === "" ? platformIn(parseJsonObject(config, listedConfig!.digest)) : platform;
    yield { digest, indexes, manifest, config, layers, platform: actual };
  }
  return visit({ digest: top, platform: platformIn({}) }, []);
};

/**
 * Throws `not_found` if an index has no image for the platform, and `unsupported` if the only image is for another one.
 * @param mustRun false: an image without an index may be for any architecture
 */
export const chooseImage = async (image: RemoteImage, wanted: ImagePlatform, mustRun = true): Promise<ChosenImage> => {
  const offered: ImagePlatform[] = [];
  const select = (entries: readonly IndexEntry[]): readonly IndexEntry[] => {
    for (const { platform } of entries) offered.push(platform);
    return bestFirst(entries, wanted);
  };
  for await (const found of walk(image, select)) {
    if (canRun(wanted.architecture, found.platform)) return found;
    offered.push(found.platform);
    if (found.indexes.length > 0) continue;
    if (!mustRun && found.platform.os === "linux") return found;
    const actual = platformText(found.platform);
    const remedy =
      found.platform.os === "linux"
        ? `Choose another image, or pull it with --platform ${actual}`
        : "Choose an image for Linux";
    throw fieldError(
      "unsupported",
      "architecture",
      `${image.name} is for ${actual}, not for ${platformText(wanted)}`,
      remedy,
    );
  }
  const linux = offered.filter(({ os, architecture }) => os === "linux" && architecture !== "");
  const others = [...new Set(linux.map(platformText))].join(", ").slice(0, 200);
  const remedy = others === "" ? "Choose an image for Linux" : `Choose one of ${others}`;
  throw fieldError("not_found", "platform", `${image.name} has no image for ${platformText(wanted)}`, remedy);
};

/** Returns the platforms of an image, without variants. Empty if it does not name them all. */
export const platformsOf = async (image: RemoteImage): Promise<Platform[]> => {
  const found = new Map<string, Platform>();
  const add = ({ os, architecture }: ImagePlatform): void =>
    void found.set(`${os}/${architecture}`, { os, architecture });
  const select = (entries: readonly IndexEntry[]): readonly IndexEntry[] => {
    for (const { platform } of entries) if (platform.architecture !== "") add(platform);
    return entries.filter(({ platform }) => platform.architecture === "");
  };
  for await (const { platform } of walk(image, select)) {
    if (platform.architecture === "") return [];
    add(platform);
  }
  return found.size > MAX_MANIFESTS ? [] : [...found.values()];
};
