// OCI layouts (image-layout.md of the image-spec) that use the blobs of the image store.
import { createReadStream, readFileSync, renameSync, statSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { paddingFor, tarEnd, tarHeader } from "#base/node/tar/write-header.ts";
import { type Blob, blobName, type Descriptor, digestOf, hexOf, OCI_INDEX, OCI_MANIFEST } from "./oci.ts";
import { remoteReference } from "./reference.ts";
import type { SpooledArchive } from "./spool.ts";

/** Files on the disk of the store. `layout` is a new folder, `blobs` has a folder "sha256" with existing blobs. */
export type ReceivingFolders = { readonly layout: string; readonly blobs: string };
/** A descriptor for index.json. */
export type LayoutEntry = Descriptor & { readonly annotations?: Readonly<Record<string, string>> };

export const OCI_LAYOUT = '{"imageLayoutVersion":"1.0.0"}';

/** The text of the file index.json. */
const indexText = (manifests: readonly LayoutEntry[]): string =>
  JSON.stringify({ schemaVersion: 2, mediaType: OCI_INDEX, manifests });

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
    const size = statSync(path, { throwIfNoEntry: false })?.size;
    return size === undefined ? undefined : { path, digest: `sha256:${basename(name)}`, size };
  },
});

/** With a fixed time, the same images always give the same archive. */
const fileHeader = (name: string, size: number): Buffer =>
  tarHeader({ type: "file", name, size, mode: 0o644, uid: 0, gid: 0, mtime: new Date(0) });

const textEntry = (name: string, text: string): Buffer => {
  const bytes = Buffer.from(text);
  return Buffer.concat([fileHeader(name, bytes.length), bytes, paddingFor(bytes.length)]);
};

/** An image in manifest.json, the list that Docker before version 25 reads. `layers`: digests of blobs, lowest one first. */
export type DockerEntry = {
  readonly config: string;
  readonly names: readonly string[];
  readonly layers: readonly string[];
};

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
      tags.set(repository, { ...tags.get(repository), [tag]: hexOf(layers.at(-1) ?? "") });
  return JSON.stringify(Object.fromEntries(tags));
};

/** Yields a layout as a tar archive. `paths`: the files of its blobs. `images`: for older versions of Docker. */
export async function* layoutArchive(
  entries: readonly LayoutEntry[],
  paths: readonly string[],
  images?: readonly DockerEntry[],
): AsyncGenerator<Uint8Array> {
  if (images !== undefined) yield textEntry("manifest.json", dockerManifest(images));
  if (images?.some(({ names }) => names.length > 0)) yield textEntry("repositories", repositories(images));
  yield textEntry("oci-layout", OCI_LAYOUT);
  yield textEntry("index.json", indexText(entries));
  for (const path of paths) {
    const { size } = statSync(path);
    yield fileHeader(`blobs/sha256/${basename(path)}`, size);
    yield* createReadStream(path, { highWaterMark: 1 << 18 });
    yield paddingFor(size);
  }
  yield tarEnd();
}

export const readJson = <T>(path: string): T => JSON.parse(readFileSync(path, "utf8"));

/** The descriptor of a manifest or index that is stored at `path`. */
export const descriptorOf = (path: string): Descriptor => {
  const { mediaType, manifests } = readJson<{ mediaType?: string; manifests?: unknown }>(path);
  const type = mediaType ?? (manifests === undefined ? OCI_MANIFEST : OCI_INDEX);
  return { digest: `sha256:${basename(path)}`, mediaType: type, size: statSync(path).size };
};

export const blobFile = ({ blobs }: Pick<ReceivingFolders, "blobs">, digest: string): string =>
  join(blobs, "sha256", hexOf(digest));

/** The disk may be full. Then an existing blob stays whole, and there is no part of a new one. */
export const writeBlob = (folders: ReceivingFolders, bytes: Uint8Array, digest = digestOf(bytes)): Blob => {
  const part = join(folders.layout, "part");
  writeFileSync(part, bytes);
  renameSync(part, blobFile(folders, digest));
  return { digest, size: bytes.length };
};

export const writeJsonBlob = (folders: ReceivingFolders, value: object): Blob =>
  writeBlob(folders, Buffer.from(JSON.stringify(value)));

/** Makes a manifest or index among the blobs the only image of the layout. */
export const setLayoutImage = (folders: ReceivingFolders, digest: string): void =>
  writeFileSync(join(folders.layout, "index.json"), indexText([descriptorOf(blobFile(folders, digest))]));

/** The same for a new manifest. */
export const setManifest = (folders: ReceivingFolders, manifest: object): void =>
  setLayoutImage(folders, writeJsonBlob(folders, manifest).digest);
