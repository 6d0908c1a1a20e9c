// OCI layouts (image-layout.md of the image-spec) that use the blobs of the image store.
import { createReadStream, statSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { pipeline } from "node:stream/promises";
import { type Pack, pack } from "tar-stream";
import { remoteReference } from "./reference.ts";
import type { SpooledArchive } from "./spool.ts";

/** An image, or an index of images for several platforms. */
export type Descriptor = { readonly digest: string; readonly mediaType: string; readonly size: number };
/** A descriptor for index.json. */
export type LayoutEntry = Descriptor & { readonly annotations?: Readonly<Record<string, string>> };

export const OCI_LAYOUT = '{"imageLayoutVersion":"1.0.0"}';

/** The text of the file index.json. */
export const indexText = (manifests: readonly LayoutEntry[]): string =>
  JSON.stringify({ schemaVersion: 2, mediaType: "application/vnd.oci.image.index.v1+json", manifests });

/** As Docker writes them: the name with its registry for containerd, and the tag for other tools. */
const annotationsOf = (name: string): Record<string, string> => {
  const { registry, repository, tag } = remoteReference(name)!;
  const path = repository.includes("/") ? name : `library/${name}`;
  return {
    "io.containerd.image.name": name.startsWith(`${registry}/`) ? name : `${registry}/${path}`,
    "org.opencontainers.image.ref.name": tag,
  };
};

/** Entries for an image, one for each name. */
export const layoutEntries = (descriptor: Descriptor, names: readonly string[]): readonly LayoutEntry[] =>
  names.length === 0 ? [descriptor] : names.map((name) => ({ ...descriptor, annotations: annotationsOf(name) }));

/**
 * The files of a layout whose index.json is at `index`, and whose blobs are in the folder `blobs`. The files' names are
 * trusted to be their digests.
 */
export const layoutFiles = (index: string, blobs: string): Pick<SpooledArchive, "get"> => ({
  get(name) {
    if (name !== "index.json" && !name.startsWith("blobs/sha256/")) return undefined;
    const path = name === "index.json" ? index : join(blobs, basename(name));
    const sizeBytes = statSync(path, { throwIfNoEntry: false })?.size;
    return sizeBytes === undefined ? undefined : { path, digest: `sha256:${basename(name)}`, sizeBytes };
  },
});

/** With a fixed time, the same images always give the same archive. */
const mtime = new Date(0);

const addBlobs = async (archive: Pack, paths: readonly string[]): Promise<void> => {
  for (const path of paths) {
    const entry = archive.entry({ name: `blobs/sha256/${basename(path)}`, size: statSync(path).size, mtime });
    await pipeline(createReadStream(path, { highWaterMark: 1 << 18 }), entry);
  }
  archive.finalize();
};

/** An image in manifest.json, the list that Docker before version 25 reads. `layers`: digests of blobs, lowest one first. */
export type DockerEntry = {
  readonly config: string;
  readonly names: readonly string[];
  readonly layers: readonly string[];
};

const blobName = (digest: string): string => `blobs/sha256/${digest.slice("sha256:".length)}`;

/** An image has one entry with all its names. */
const dockerManifest = (images: readonly DockerEntry[]): string =>
  JSON.stringify(
    [...Map.groupBy(images, ({ config }) => config)].map(([config, same]) => ({
      Config: blobName(config),
      RepoTags: [...new Set(same.flatMap(({ names }) => names))],
      Layers: same[0]!.layers.map(blobName),
    })),
  );

/** The oldest list of names, which Docker still writes: the top layer for each repository and tag. */
const repositories = (images: readonly DockerEntry[]): string => {
  const tags = new Map<string, Record<string, string>>();
  for (const { names, layers } of images)
    for (const { repository, tag } of names.map((name) => remoteReference(name)!))
      tags.set(repository, { ...tags.get(repository), [tag]: layers.at(-1)?.slice("sha256:".length) ?? "" });
  return JSON.stringify(Object.fromEntries(tags));
};

/** Yields a layout as a tar archive. `paths`: the files of its blobs. `images`: for older versions of Docker. */
export async function* layoutArchive(
  entries: readonly LayoutEntry[],
  paths: readonly string[],
  images?: readonly DockerEntry[],
): AsyncGenerator<Uint8Array> {
  const archive = pack();
  if (images !== undefined) archive.entry({ name: "manifest.json", mtime }, dockerManifest(images));
  if (images?.some(({ names }) => names.length > 0))
    archive.entry({ name: "repositories", mtime }, repositories(images));
  archive.entry({ name: "oci-layout", mtime }, OCI_LAYOUT);
  archive.entry({ name: "index.json", mtime }, indexText(entries));
  addBlobs(archive, paths).catch((error) => archive.destroy(error));
  yield* archive as AsyncIterable<Uint8Array>;
}

/** The descriptor of a manifest or index that is stored at `path`. */
export const descriptorOf = async (path: string): Promise<Descriptor> => {
  const bytes = await readFile(path);
  const { mediaType, manifests } = JSON.parse(bytes.toString()) as { mediaType?: string; manifests?: unknown };
  const type = manifests === undefined ? "manifest" : "index";
  return {
    digest: `sha256:${basename(path)}`,
    mediaType: mediaType ?? `application/vnd.oci.image.${type}.v1+json`,
    size: bytes.length,
  };
};
