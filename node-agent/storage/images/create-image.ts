// Adds an image to the store that is made on this node: from the files of a container, or from an archive of files.
import { layerType } from "#node-agent/storage/images/layers/layer-type.ts";
import { writeLayer } from "#node-agent/storage/images/layers/write-layer.ts";
import type { ImageSettings } from "./image-settings.ts";
import { blobFile, type ReceivingFolders, readJson, setManifest, writeJsonBlob } from "./layout.ts";
import { type Manifest, ociManifest } from "./oci.ts";
import { requireName } from "./reference.ts";
import type { ImageStore } from "./store.ts";

type Configuration = {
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
  const write = async (folders: ReceivingFolders): Promise<void> => {
    const read = <T>(digest: string): T => readJson(blobFile(folders, digest));
    const parent = image.parent === undefined ? undefined : read<Manifest>(image.parent);
    const before = parent === undefined ? {} : read<Configuration>(parent.config.digest);
    const layer = await writeLayer(image.layer, folders, signal);
    const { author, comment } = image;
    const config = writeJsonBlob(folders, {
      ...{ created, author, comment, architecture: image.architecture, os: "linux" },
      ...(image.parent !== undefined && { parent: image.parent }),
      config: image.settings,
      rootfs: { type: "layers", diff_ids: [...(before.rootfs?.diff_ids ?? []), layer.digest] },
      history: [...(before.history ?? []), { created, author, comment, created_by: image.createdBy }],
    });
    const lower = (parent?.layers ?? []).map((old) => ({
      ...old,
      mediaType: layerType(blobFile(folders, old.digest)),
    }));
    setManifest(folders, ociManifest(config, [...lower, layer]));
  };
  const wanted = { digest: "", names, isPulled: false };
  return (await images.receive(wanted, write, { architecture: image.architecture, signal })).digest;
};
