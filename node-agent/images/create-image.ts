// Adds an image to the store that is made on this node: from the files of a container, or from an archive of files.
import { createHash } from "node:crypto";
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { layerType } from "#node-agent/images/layers/layer-type.ts";
import { writeLayer } from "#node-agent/images/layers/write-layer.ts";
import type { ImageSettings } from "./image-settings.ts";
import { indexText } from "./layout.ts";
import { requireName } from "./reference.ts";
import type { ImageStore } from "./store.ts";

type Blob = { readonly digest: string; readonly size: number };
type Manifest = { readonly layers: readonly (Blob & { readonly mediaType: string })[]; readonly config: Blob };
type Configuration = {
  readonly architecture?: string;
  readonly os?: string;
  readonly rootfs?: { readonly diff_ids: readonly string[] };
  readonly history?: readonly object[];
};

export type NewImage = {
  /** Empty for none. */
  readonly name: string;
  /** The digest of an image of the store, whose layers the new one has too. */
  readonly parent?: string;
  /** The uncompressed archive of the new layer. */
  readonly layer: AsyncIterable<Uint8Array>;
  readonly settings: ImageSettings;
  /** Such as "arm64". */
  readonly architecture: string;
  readonly author: string;
  readonly comment: string;
  /** Shown by `tsctl image history`. */
  readonly createdBy: string;
};

/**
 * Returns the digest of the new image. Throws `not_found` if the data of the parent is incomplete, `invalid` if the layer is
 * unsafe, and errors of its source.
 */
export const createImage = async (
  images: Pick<ImageStore, "receive">,
  image: NewImage,
  signal?: AbortSignal,
): Promise<string> => {
  const names = image.name === "" ? [] : [requireName("image", image.name)];
  const created = new Date().toISOString();
  const added = await images.receive(
    { digest: "", names, isPulled: false },
    async ({ layout, blobs }) => {
      const pathOf = (digest: string): string => join(blobs, "sha256", digest.slice("sha256:".length));
      const read = <T>(digest: string): T => JSON.parse(readFileSync(pathOf(digest), "utf8"));
      // A blob must be complete when it gets its name.
      const part = join(layout, "part");
      const write = (value: object): Blob => {
        const bytes = Buffer.from(JSON.stringify(value));
        const digest = `sha256:${createHash("sha256").update(bytes).digest("hex")}`;
        writeFileSync(part, bytes);
        renameSync(part, pathOf(digest));
        return { digest, size: bytes.length };
      };

      const parent = image.parent === undefined ? undefined : read<Manifest>(image.parent);
      const before = parent === undefined ? {} : read<Configuration>(parent.config.digest);
      const layer = await writeLayer(image.layer, { layout, blobs }, signal);
      const { author, comment } = image;
      const config = write({
        ...{ created, author, comment, architecture: image.architecture, os: "linux" },
        ...(image.parent !== undefined && { parent: image.parent }),
        config: image.settings,
        rootfs: { type: "layers", diff_ids: [...(before.rootfs?.diff_ids ?? []), layer.digest] },
        history: [...(before.history ?? []), { created, author, comment, created_by: image.createdBy }],
      });
      const manifest = {
        schemaVersion: 2,
        mediaType: "application/vnd.oci.image.manifest.v1+json",
        config: { mediaType: "application/vnd.oci.image.config.v1+json", ...config },
        layers: [...(parent?.layers ?? []).map((old) => ({ ...old, mediaType: layerType(pathOf(old.digest)) })), layer],
      };
      writeFileSync(join(layout, "index.json"), indexText([{ mediaType: manifest.mediaType, ...write(manifest) }]));
    },
    { architecture: image.architecture, signal },
  );
  return added.digest;
};
