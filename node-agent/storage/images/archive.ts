// Reads the images of a spooled archive. It is either a docker archive (manifest.json, from `docker save`) or an OCI
// layout (index.json, see image-layout.md of the image-spec). Archives of Docker 25 and later are both. Then the OCI
// layout is used, because only that has the original manifests.
import { readFile } from "node:fs/promises";
import { posix } from "node:path";
import { fieldError } from "#base/errors.ts";
import { layerType } from "#node-agent/storage/images/layers/layer-type.ts";
import { checkImageConfig } from "./check-config.ts";
import {
  asArray,
  asObject,
  asString,
  type ImageConfigFile,
  parseImageConfig,
  parseJson,
  parseJsonObject,
  REMEDY,
} from "./image-config.ts";
import { blobName, digestOf, ociManifest } from "./oci.ts";
import { ANY_ARCHITECTURE, bestFirst, canRun, platformIn } from "./platform.ts";
import { assignableName, isDigest } from "./reference.ts";
import type { SpooledArchive, SpooledFile } from "./spool.ts";

type ArchivedIndex = { readonly digest: string; readonly bytes: Uint8Array };

export type ArchivedImage = {
  /** The digest of the manifest. */
  readonly digest: string;
  /** The index that lists the image among those for other platforms, and then the indexes that list that one. */
  readonly indexes?: readonly ArchivedIndex[];
  readonly manifest: Uint8Array;
  readonly configDigest: string;
  readonly configBytes: Uint8Array;
  readonly config: ImageConfigFile;
  readonly names: readonly string[];
  /** Lowest layer first. `path` is the file with the layer's archive, and `digest` the archive's digest. */
  readonly layers: readonly { readonly diffId: string; readonly path: string; readonly digest: string }[];
};

type Files = Pick<SpooledArchive, "get"> & {
  /** Reads a manifest, an index or a configuration. `where` is its field in errors. */
  read(file: SpooledFile, where: string): Promise<Uint8Array>;
};

const MAX_INDEX_DEPTH = 32;
const MAX_JSON_BYTES = 8 << 20;
/** An index can list one image a hundred thousand times. */
const MAX_TOTAL_BYTES = 32 << 20;

/**
 * Returns the archive's images for an architecture such as "amd64". Throws `invalid` when the archive is damaged or has
 * none, and `unsupported` when its image is for another architecture.
 */
export const readArchive = async (
  files: Pick<SpooledArchive, "get">,
  architecture: string,
): Promise<readonly ArchivedImage[]> => {
  const archive = { get: (name: string) => files.get(name), read: createReader() };
  const layout = archive.get("index.json");
  const docker = archive.get("manifest.json");
  if (layout !== undefined) return readLayout(archive, layout, architecture);
  if (docker !== undefined) return readDockerArchive(archive, docker, architecture);
  throw fieldError(
    "invalid",
    "archive",
    "it is not an image archive: it has neither index.json nor manifest.json",
    REMEDY,
  );
};

const readDockerArchive = async (archive: Files, file: SpooledFile, architecture: string) => {
  const images: ArchivedImage[] = [];
  for (const item of asArray(parseJson(await archive.read(file, "manifest.json"), "manifest.json")).map(asObject)) {
    const configFile = requireEntry(archive, asString(item.Config));
    const configBytes = await archive.read(configFile, "config");
    const config = readConfig(configBytes, "config", architecture);
    const layers = asArray(item.Layers).map((name) => requireEntry(archive, asString(name)));
    // A docker archive has no OCI manifest, so create one. It depends only on the archive's content, which gives the
    // image the same digest on every node.
    const archives = layers.map(({ path, digest, size }) => ({ mediaType: layerType(path), digest, size }));
    const manifest = Buffer.from(JSON.stringify(ociManifest(configFile, archives)));
    images.push({
      digest: digestOf(manifest),
      manifest,
      configDigest: configFile.digest,
      configBytes,
      config,
      names: namesOf(asArray(item.RepoTags)),
      layers: pairLayers(config, layers),
    });
  }
  if (images.length === 0) throw fieldError("invalid", "manifest.json", "it lists no images", REMEDY);
  return images;
};

const readLayout = async (archive: Files, file: SpooledFile, architecture: string) => {
  const images: ArchivedImage[] = [];
  const visit = async (
    index: Uint8Array,
    where: string,
    inherited: readonly string[],
    indexes: readonly ArchivedIndex[] = [],
  ): Promise<void> => {
    const entries = asArray(parseJsonObject(index, where).manifests)
      .map(asObject)
      .map((item) => ({ item, platform: platformIn(item.platform) }));
    // index.json lists several images. A nested index lists the platforms of one, of which the best is taken.
    const isNested = indexes.length > 0;
    const fitting = isNested
      ? bestFirst(entries, platformIn({ architecture }))
      : entries.filter(({ platform }) => platform.os === "linux" && ["", architecture].includes(platform.architecture));
    const before = images.length;
    for (const { item, platform } of fitting) {
      if (isNested && images.length > before) return;
      const names = [...inherited, ...annotatedNames(asObject(item.annotations))];
      const digest = asString(item.digest);
      // Archives only have the blobs of the platforms that were pulled.
      if (isNested && archive.get(blobName(digest)) === undefined) continue;
      const blob = requireBlob(archive, digest);
      const bytes = await archive.read(blob, digest);
      if (indexes.length < MAX_INDEX_DEPTH && Array.isArray(parseJsonObject(bytes, digest).manifests))
        await visit(bytes, digest, names, [{ digest, bytes }, ...indexes]);
      else {
        // Cross-builds often leave the builder's architecture in the configuration.
        const required = isNested && platform.architecture !== "" ? ANY_ARCHITECTURE : architecture;
        images.push({ ...(await readManifest(archive, digest, bytes, names, required)), indexes });
      }
    }
  };
  await visit(await archive.read(file, "index.json"), "index.json", []);
  if (images.length === 0) {
    throw fieldError(
      "invalid",
      "index.json",
      `it has no image for ${architecture}`,
      "Save the image for this architecture",
    );
  }
  return images;
};

const readManifest = async (
  archive: Files,
  digest: string,
  manifest: Uint8Array,
  names: readonly string[],
  architecture: string,
): Promise<ArchivedImage> => {
  const parsed = parseJsonObject(manifest, digest);
  const configDigest = asString(asObject(parsed.config).digest);
  const configBytes = await archive.read(requireBlob(archive, configDigest), configDigest);
  const config = readConfig(configBytes, configDigest, architecture);
  const layers = asArray(parsed.layers).map((layer) => requireBlob(archive, asString(asObject(layer).digest)));
  return { digest, manifest, configDigest, configBytes, config, names, layers: pairLayers(config, layers) };
};

const pairLayers = (config: ImageConfigFile, files: readonly SpooledFile[]) => {
  if (files.length !== config.diffIds.length) {
    const reason = `the image has ${files.length} layers, but its configuration lists ${config.diffIds.length}`;
    throw fieldError("invalid", "layers", reason, REMEDY);
  }
  return files.map((file, i) => ({ diffId: config.diffIds[i]!, path: file.path, digest: file.digest }));
};

const requireEntry = (archive: Files, name: string): SpooledFile => {
  const file = archive.get(posix.normalize(name));
  if (file !== undefined) return file;
  throw fieldError("invalid", "archive", `it refers to the file "${name}", which is missing`, REMEDY);
};

const requireBlob = (archive: Files, digest: string): SpooledFile => {
  if (!isDigest(digest)) throw fieldError("invalid", "archive", `"${digest}" is not a sha256 digest`, REMEDY);
  const file = requireEntry(archive, blobName(digest));
  if (file.digest === digest) return file;
  throw fieldError(
    "invalid",
    digest,
    `its content has the digest ${file.digest}`,
    "The archive is damaged: copy or save it again",
  );
};

const readConfig = (bytes: Uint8Array, where: string, architecture: string): ImageConfigFile => {
  checkImageConfig(bytes, where);
  const config = parseImageConfig(bytes, where);
  if (canRun(architecture, platformIn({ architecture: config.architecture }))) return config;
  const reason = `the image is for ${config.architecture}, not for ${architecture}`;
  throw fieldError("unsupported", "architecture", reason, `Load the image's ${architecture} variant`);
};

/**
 * Returns the image names in a descriptor's annotations. containerd and Docker write the full name into their own
 * annotation. Other tools write the full name or only a tag into ref.name. A tag alone is ignored.
 */
const annotatedNames = (annotations: Readonly<Record<string, unknown>>): readonly string[] => {
  const fullName = asString(annotations["io.containerd.image.name"]);
  const ref = asString(annotations["org.opencontainers.image.ref.name"]);
  return namesOf([fullName, /[:/]/.test(ref) ? ref : ""]);
};

const namesOf = (texts: readonly unknown[]): readonly string[] => [
  ...new Set(texts.map((text) => assignableName(asString(text))).filter((name) => name !== undefined)),
];

const createReader = (): Files["read"] => {
  let total = 0;
  return async ({ path, size }, where) => {
    if (size > MAX_JSON_BYTES)
      throw fieldError("invalid", where, `it has ${size} bytes, the limit is ${MAX_JSON_BYTES}`, REMEDY);
    total += size;
    if (total <= MAX_TOTAL_BYTES) return readFile(path);
    const reason = `its manifests and configurations have more than ${MAX_TOTAL_BYTES} bytes in total`;
    throw fieldError("invalid", "archive", reason, "Save fewer images at once");
  };
};
